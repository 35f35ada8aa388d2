import AMQP
import Messages
import Primitives
import QuorumQueue

/// A message on its way from a queue to the dead letter exchange, with the headers that tell its story as RabbitMQ's
/// do.
struct DeadLetter {
    /// The virtual host's name for the queue that is done with it.
    var queue: String
    var reason: DeathReason
    /// Seconds since 1970.
    var time: UInt64
    /// With the headers that it gets, for exchanges that look at them.
    private(set) var properties: BasicProperties
    /// The headers that the broker sets.
    private var story = FieldTable()
    /// The keys that it was published with, those of its `CC` header included.
    private let keys: [Bytes]
    /// Those of its `BCC` header.
    private let hiddenKeys: [Bytes]
    /// It came by a key that a queue had named.
    private let isRerouted: Bool
    /// Entries of `x-death`, which are tables unless a publisher sent them.
    private var deaths: [FieldValue]
    /// How many of them, from the first on, the broker saw itself.
    private(set) var ownDeaths: Int

    /// - Parameters:
    ///   - history: nil when the letter is not to tell how often it was given back.
    ///   - isMarked: queues know the broker's record of a message's deaths from what a publisher sent.
    /// - Throws: when what the queue holds is no message.
    init(
        _ envelope: MessageView, queue: String, reason: DeathReason, history: MessageHistory?, time: UInt64,
        isMarked: Bool
    ) throws(Refusal) {
        self.queue = queue
        self.reason = reason
        self.time = time
        properties = try BasicProperties(checking: envelope.properties)
        var keys = [Bytes(copying: envelope.routingKey)]
        hiddenKeys = envelope.furtherKeys?.hidden ?? []
        isRerouted = envelope.furtherKeys?.replaceCopies ?? false
        if !isRerouted { keys += properties.headers?["CC"]?.keys ?? [] }
        self.keys = keys
        deaths = []
        ownDeaths = 0
        if case .array(let known)? = properties.headers?["x-death"] { deaths = known }
        ownDeaths = isMarked ? min(envelope.deaths, deaths.count) : deaths.count
        record(exchange: String(decoding: envelope.exchange, as: UTF8.self))
        guard let history else { return }
        // Who rejects a message had it, and gave it back for the last time.
        let last = reason == .rejected ? 1 : 0
        for (name, count) in [
            ("x-acquired-count", Int(history.acquiredCount) + last),
            ("x-delivery-count", Int(history.deliveryCount) + last),
        ] where count > 0 { set(name, .int64(Int64(count))) }
    }

    /// Flags and list of the letter made from `envelope`: what the broker has nothing to say of is as the publisher
    /// sent it.
    func encodedProperties(from envelope: MessageView) -> Bytes {
        guard let scan = try? PropertyScan(envelope.properties) else { return properties.encoded() }
        var writer = ByteWriter()
        scan.write(envelope.properties, settingHeaders: story, intoDeadLetter: &writer)
        return writer.take()
    }

    /// The properties by which exchanges route the letter made from `envelope`.
    func routingProperties(of envelope: MessageView) -> BasicProperties {
        guard envelope.format != .amqp091, var converted = envelope.routingProperties else { return properties }
        var headers = converted.headers ?? FieldTable()
        for field in story.fields { headers[field.name] = field.value }
        converted.headers = headers
        return converted
    }

    private mutating func set(_ header: String, _ value: FieldValue) {
        if properties.headers == nil { properties.headers = FieldTable() }
        properties.headers?[header] = value
        story[header] = value
    }

    /// Notes this death: newest first, one entry for each queue and reason, which counts.
    private mutating func record(exchange: String) {
        var death = FieldTable()
        if let known = deaths.firstIndex(where: { $0.isDeath(in: queue) && $0.table?["reason"]?.text == reason.name }) {
            death = deaths.remove(at: known).table ?? FieldTable()
            if known < ownDeaths { ownDeaths -= 1 }
            death["count"] = .int64((death["count"]?.integer ?? 0) &+ 1)
        } else {
            death["count"] = .int64(1)
            death["reason"] = .string(reason.name)
            death["queue"] = .string(queue)
            death["time"] = .timestamp(time)
            death["exchange"] = .string(exchange)
            death["routing-keys"] = .array(keys.map { .longString($0) })
            if let expiration = properties.expiration { death["original-expiration"] = .string(expiration) }
        }
        deaths.insert(.table(death), at: 0)
        ownDeaths += 1
        set("x-death", .array(deaths))
        for (part, value) in [("exchange", exchange), ("queue", queue), ("reason", reason.name)] {
            let first = "x-first-death-\(part)"
            if properties.headers?[first] == nil { set(first, .string(value)) }
            set("x-last-death-\(part)", .string(value))
        }
        // Or it would expire again where it comes to rest.
        properties.expiration = nil
    }

    /// The keys to route it with: the one that the queue names, or its own.
    /// - Parameter override: the queue's `x-dead-letter-routing-key`.
    func routingKeys(override: Bytes?) -> [Bytes] { override.map { [$0] } ?? keys + hiddenKeys }

    /// What the next queue has to know to route it as `routingKeys` does; nil where its headers say it.
    func furtherKeys(override: Bytes?) -> FurtherKeys? {
        let replaceCopies = isRerouted || override != nil && properties.headers?["CC"] != nil
        let hidden = override == nil ? hiddenKeys : []
        return replaceCopies || !hidden.isEmpty ? FurtherKeys(hidden: hidden, replaceCopies: replaceCopies) : nil
    }

    /// Whether it would go round for ever: it was in that queue before, and no consumer has had it since.
    func isCycling(to target: String) -> Bool {
        let own = deaths.prefix(ownDeaths)
        guard !reason.isByConsumers, let last = own.firstIndex(where: { $0.isDeath(in: target) }) else { return false }
        let consumers = DeathReason.allCases.filter(\.isByConsumers).map(\.name)
        return own[...last].allSatisfy { death in !consumers.contains { $0 == death.table?["reason"]?.text } }
    }
}

extension DeathReason {
    /// In RabbitMQ's words.
    fileprivate var name: String {
        switch self {
        case .rejected: "rejected"
        case .expired: "expired"
        case .maxlen: "maxlen"
        case .deliveryLimit: "delivery_limit"
        }
    }

    /// Whether a consumer had the message before.
    fileprivate var isByConsumers: Bool {
        switch self {
        case .rejected, .deliveryLimit: true
        case .expired, .maxlen: false
        }
    }
}

extension FieldValue {
    /// The routing keys that a header `CC` or `BCC` names.
    var keys: [Bytes] {
        guard case .array(let values) = self else { return [] }
        return values.compactMap(\.longString)
    }

    /// Whether it is an entry of `x-death` that tells of this queue.
    fileprivate func isDeath(in queue: String) -> Bool {
        table?["queue"]?.text?.utf8.elementsEqual(queue.utf8) ?? false
    }
}

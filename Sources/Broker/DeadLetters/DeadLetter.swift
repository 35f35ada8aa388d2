import AMQP
import Gateway
import Messages
import Primitives
import QuorumQueue

/// A message that is sent to a dead-letter exchange, with the same death headers as in RabbitMQ.
struct DeadLetter {
    var queue: String
    var reason: DeathReason
    /// Seconds since 1970.
    var time: UInt64
    /// The properties including the death headers, for exchanges that route by headers.
    private(set) var properties: BasicProperties
    private(set) var brokerHeaders = FieldTable()
    /// The routing keys that the message was published with, including those of its `CC` header.
    private let keys: [Bytes]
    private let bccKeys: [Bytes]
    /// Whether an earlier queue's dead-letter routing key has replaced the `CC` keys.
    private let hasReplacedCCKeys: Bool
    /// Entries of `x-death`, which are tables unless a publisher sent them.
    private var deaths: [FieldValue]
    /// The number of leading entries of `deaths` that the broker wrote itself.
    private(set) var ownDeaths: Int

    /// - Parameter deliveryRecord: nil to set no delivery count headers.
    /// - Throws: if the stored properties are malformed.
    init(
        _ envelope: MessageView, queue: String, reason: DeathReason, deliveryRecord: DeliveryRecord?, time: UInt64
    ) throws(Refusal) {
        self.queue = queue
        self.reason = reason
        self.time = time
        properties = try BasicProperties(checking: envelope.properties)
        var keys = [Bytes(copying: envelope.routingKey)]
        bccKeys = envelope.extraRoutingKeys?.hidden ?? []
        hasReplacedCCKeys = envelope.extraRoutingKeys?.ignoresCCHeader ?? false
        if !hasReplacedCCKeys { keys += properties.headers?["CC"]?.keys ?? [] }
        self.keys = keys
        deaths = []
        ownDeaths = 0
        if case .array(let existing)? = properties.headers?["x-death"] { deaths = existing }
        ownDeaths = min(envelope.deaths, deaths.count)
        record(exchange: String(decoding: envelope.exchange, as: UTF8.self))
        guard let deliveryRecord else { return }
        // The delivery counts do not include the delivery that was rejected.
        let last: Int64 = reason == .rejected ? 1 : 0
        for (name, count) in envelope.countHeaders(deliveryRecord, adding: last) {
            set(name.description, .int64(count))
        }
    }

    func routingProperties(of envelope: MessageView) -> BasicProperties {
        guard envelope.format != .amqp091, var converted = envelope.routingProperties else { return properties }
        var headers = converted.headers ?? FieldTable()
        for field in brokerHeaders.fields { headers[field.name] = field.value }
        converted.headers = headers
        return converted
    }

    private mutating func set(_ header: String, _ value: FieldValue) {
        if properties.headers == nil { properties.headers = FieldTable() }
        properties.headers?[header] = value
        brokerHeaders[header] = value
    }

    /// Records this death in `x-death`, which has one entry with a count for each queue and reason, newest first.
    private mutating func record(exchange: String) {
        var death = FieldTable()
        if let existing = deaths.firstIndex(where: { $0.isDeath(in: queue) && $0.table?["reason"]?.text == reason.name }
        ) {
            death = deaths.remove(at: existing).table ?? FieldTable()
            if existing < ownDeaths { ownDeaths -= 1 }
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
        // Otherwise the message would expire again in the target queue.
        properties.expiration = nil
    }

    /// Returns `override`, the queue's `x-dead-letter-routing-key`, if it is set, or else the message's own keys.
    func routingKeys(override: Bytes?) -> [Bytes] { override.map { [$0] } ?? keys + bccKeys }

    /// The data that the target queue stores to reproduce `routingKeys` later; nil if the headers are sufficient.
    func extraKeys(override: Bytes?) -> ExtraRoutingKeys? {
        let ignoresCCHeader = hasReplacedCCKeys || override != nil && properties.headers?["CC"] != nil
        let hidden = override == nil ? bccKeys : []
        return ignoresCCHeader || !hidden.isEmpty
            ? ExtraRoutingKeys(hidden: hidden, ignoresCCHeader: ignoresCCHeader) : nil
    }

    /// Detects a dead-letter cycle: the message was in `target` before, and no consumer has had it since.
    func isCycling(to target: String) -> Bool {
        let brokerDeaths = deaths.prefix(ownDeaths)
        guard !reason.isByConsumers, let last = brokerDeaths.firstIndex(where: { $0.isDeath(in: target) }) else {
            return false
        }
        let consumerReasons = DeathReason.allCases.filter(\.isByConsumers).map(\.name)
        return brokerDeaths[...last].allSatisfy { death in
            !consumerReasons.contains { $0 == death.table?["reason"]?.text }
        }
    }
}

extension DeathReason {
    /// Whether the reason implies that a consumer received the message.
    fileprivate var isByConsumers: Bool {
        switch self {
        case .rejected, .deliveryLimit: true
        case .expired, .maxlen: false
        }
    }
}

import AMQP
import CCrypto
import Gateway
import STOMP
import Topology

/// The value of a `destination` header, with RabbitMQ's mapping to queues and exchanges.
enum Destination {
    /// `/queue/NAME` or `NAME`: a queue that is declared on first use.
    case queue(String)
    /// `/amq/queue/NAME` or `/reply-queue/NAME`: a queue that must exist.
    case existingQueue(String)
    /// `/topic/KEY` or `/exchange/NAME[/KEY]`: each subscription has a queue that is bound to the exchange.
    case exchange(String, key: String)

    static let temporaryPrefix = "/temp-queue/"

    init(_ frame: STOMPFrame, topicExchange: String) throws(STOMPFailure) {
        guard let header = frame["destination"] else {
            throw STOMPFailure("Missing destination", "'\(frame.command.name)' must include a 'destination' header")
        }
        let headerExcerpt = String(decoding: header.prefix(300), as: UTF8.self)
        let invalid = STOMPFailure(
            "Invalid destination",
            "'\(headerExcerpt)' is not a valid destination for \(frame.command.name). "
                + "Write a slash within a name as %2F."
        )
        let parts = header.split(separator: 47, omittingEmptySubsequences: false).map {
            String(validating: $0, as: UTF8.self)?.replacing("%2F", with: "/")
        }
        let names = parts.compactMap(\.self)
        guard names.count == parts.count, names.allSatisfy({ $0.utf8.count <= 255 }), !header.isEmpty else {
            throw invalid
        }
        guard names[0].isEmpty else {
            let name = names.joined(separator: "/")
            guard name.utf8.count <= 255 else { throw invalid }
            self = .queue(name)
            return
        }
        let isNamed = names.count > 2 && !names[2].isEmpty
        switch (names[1], names.count) {
        case ("queue", 3) where isNamed: self = .queue(names[2])
        case ("reply-queue", 3) where isNamed: self = .existingQueue(names[2])
        case ("amq", 4) where names[2] == "queue" && !names[3].isEmpty: self = .existingQueue(names[3])
        case ("topic", 3) where isNamed: self = .exchange(topicExchange, key: names[2])
        case ("exchange", 3) where isNamed: self = .exchange(names[2], key: "")
        case ("exchange", 4) where isNamed || frame.command == .send: self = .exchange(names[2], key: names[3])
        case ("queue", _), ("reply-queue", _), ("amq", _), ("topic", _), ("exchange", _), ("temp-queue", _):
            throw invalid
        default:
            throw STOMPFailure(
                "Unknown destination",
                "'\(headerExcerpt)' is not a valid destination. Valid destination types are: /temp-queue, /exchange, "
                    + "/topic, /queue, /amq/queue, /reply-queue/.")
        }
    }

    /// Where a SEND to the destination is published.
    var address: (exchange: String, key: String) {
        switch self {
        case .queue(let name), .existingQueue(let name): ("", name)
        case .exchange(let exchange, let key): (exchange, key)
        }
    }

    /// Returns the queue that a frame's headers ask for, or nil if the destination declares none.
    func queueRequest(_ frame: STOMPFrame, _ gateway: GatewayLoop) throws(STOMPFailure) -> QueueRequest? {
        if case .existingQueue = self { return nil }
        let arguments = try Destination.queueArguments(frame)
        let autoDelete = try frame.flag("auto-delete")
        let exclusive = try frame.flag("exclusive")
        guard case .exchange = self else {
            // On SEND, `persistent` is about the message.
            return QueueRequest(
                address.key, durable: try frame.flag("durable") ?? true, exclusive: exclusive ?? false,
                autoDelete: autoDelete ?? false, arguments: arguments)
        }
        let isDurable = try frame.isDurable
        let name = try subscriptionQueueName(frame, isDurable: isDurable)
        return QueueRequest(
            name ?? gateway.uniqueName("stomp-subscription-"), durable: isDurable,
            exclusive: exclusive ?? (name == nil),
            autoDelete: autoDelete ?? true, arguments: arguments)
    }

    /// Returns the name under which a subscription to an exchange finds its queue again, if it has one.
    func subscriptionQueueName(_ frame: STOMPFrame, isDurable: Bool) throws(STOMPFailure) -> String? {
        if let name = frame.string("x-queue-name"), !name.isEmpty {
            guard name.utf8.count <= 255 else { throw .invalid("x-queue-name", "at most 255 bytes long") }
            return name
        }
        guard isDurable else { return nil }
        guard let id = frame["id"] else { throw .missing("id", in: frame) }
        // RabbitMQ hashes Erlang's external form of the tuple {KEY, ID}. The name must be the same here, or a migrated
        // client would lose its backlog.
        var erlangTerm: [UInt8] = [0x83, 0x68, 0x02]
        for text in [Array(address.key.utf8), Array(id)] {
            erlangTerm +=
                text.isEmpty
                ? [0x6A] : [0x6B, UInt8(truncatingIfNeeded: text.count >> 8), UInt8(text.count & 255)] + text
        }
        var digest = [UInt8](repeating: 0, count: 16)
        guard EVP_Digest(erlangTerm, erlangTerm.count, &digest, nil, EVP_md5(), nil) == 1 else {
            throw STOMPFailure(.unsupported("this system's libcrypto has no MD5; name the queue with x-queue-name"))
        }
        return "stomp-subscription-" + Base64.encodeURLSafe(digest)
    }

    private static func queueArguments(_ frame: STOMPFrame) throws(STOMPFailure) -> FieldTable {
        var textArguments: [StaticString] = [
            "x-queue-type", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-overflow", "x-group-by",
            // In a SEND frame, `x-deduplication-header` and `x-cache-ttl` belong to the message.
            "x-message-deduplication", "x-deduplication-action", "x-cache-size",
        ]
        var numericArguments: [StaticString] = [
            "x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-priority",
            "x-group-concurrency", "x-group-max-length", "x-group-delivery-rate", "x-delivery-rate",
            "x-delivery-rate-interval", "x-delivery-burst", "x-max-unacknowledged",
        ]
        if frame.string("x-queue-type") == QueueType.stream.rawValue {
            textArguments.append("x-max-age")
            numericArguments += [
                "x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes", "x-initial-cluster-size",
                "x-stream-initial-offset",
            ]
        }
        var arguments = FieldTable()
        for name in textArguments { arguments["\(name)"] = frame.string(name).map { .string($0) } }
        for name in numericArguments { arguments["\(name)"] = try frame.number(name).map { .int64($0) } }
        return arguments
    }
}

extension STOMPFrame {
    var isDurable: Bool {
        get throws(STOMPFailure) {
            if try flag("durable") == true { return true }
            return try flag("persistent") == true
        }
    }
}

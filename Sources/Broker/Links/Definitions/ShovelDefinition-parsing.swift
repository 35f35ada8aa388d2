import AMQP
import Gateway
import Primitives
package import Topology

extension ShovelDefinition {
    private static let keys: Set = [
        "ack-mode", "reconnect-delay", "internal", "internal_owner",
        "src-protocol", "src-uri", "src-queue", "src-queue-args", "src-exchange", "src-exchange-key", "src-predeclared",
        "src-consumer-args", "src-consumer-name", "src-prefetch-count", "src-delete-after", "src-delete-after-duration",
        "dest-protocol", "dest-uri", "dest-queue", "dest-queue-args", "dest-exchange", "dest-exchange-key",
        "dest-predeclared", "dest-add-forward-headers", "dest-add-timestamp-header", "dest-publish-properties",
        "dest-deduplicate", "dest-keep-routing",
        "src-address", "dest-address", "dest-properties", "dest-application-properties", "dest-message-annotations",
        // The names that RabbitMQ used before 3.7.
        "prefetch-count", "delete-after", "add-forward-headers", "add-timestamp-header", "publish-properties",
    ]

    /// The keys of each end that belong to one protocol only.
    private static let protocolKeys: [String: (amqp091: [String], amqp10: [String])] = [
        "src": (["src-queue", "src-queue-args", "src-exchange", "src-exchange-key"], ["src-address"]),
        "dest": (
            [
                "dest-queue", "dest-queue-args", "dest-exchange", "dest-exchange-key", "dest-publish-properties",
                "publish-properties",
            ], ["dest-address", "dest-properties", "dest-application-properties", "dest-message-annotations"]
        ),
    ]

    /// Validates the value of a `shovel` parameter by RabbitMQ's rules.
    package init(_ value: TopologyValue) throws(InvalidDefinition) {
        let fields = try DefinitionFields(value, of: "the shovel's definition", keys: Self.keys)
        let from = try Self.end("src", fields)
        let to = try Self.end("dest", fields)
        self.init(
            sourceURIs: from.uris, source: try Self.source(fields, address: from.address), targetURIs: to.uris,
            target: try Self.target(fields, address: to.address))
        sourceProtocol = from.protocolName
        targetProtocol = to.protocolName
        try readSourceOptions(fields)
        try readTargetOptions(fields)
        try readLifetime(fields)
        guard !isEndlessLoop else {
            throw InvalidDefinition(
                "the shovel would publish each message to the same queue or exchange that it came from; give another "
                    + "destination, or set 'src-delete-after' to queue-length or a number")
        }
    }

    /// Reads the settings that both ends have. Only an AMQP 1.0 end has an address.
    private static func end(
        _ end: String, _ fields: DefinitionFields
    ) throws(InvalidDefinition) -> (protocolName: String, uris: [LinkURI], address: String?) {
        let name = try fields.choice("\(end)-protocol", among: ["amqp091", "amqp10", "local"]) ?? "amqp091"
        let isAMQP10 = name == "amqp10"
        let otherProtocolKeys = protocolKeys[end].map { isAMQP10 ? $0.amqp091 : $0.amqp10 } ?? []
        if let key = otherProtocolKeys.first(where: { !fields.isBlank($0) }) {
            throw InvalidDefinition("'\(key)' cannot be set if '\(end)-protocol' is \(name)")
        }
        let uris = try fields.uris("\(end)-uri", isAMQP10: isAMQP10)
        guard isAMQP10 else { return (name, uris, nil) }
        guard case .string(let address)? = fields["\(end)-address"], (1...2_048).contains(address.utf8.count) else {
            throw InvalidDefinition("'\(end)-address' is required for amqp10, as a string of at most 2048 bytes")
        }
        return (name, uris, address)
    }

    /// Forms send an empty name for the alternative that was not chosen.
    private static func source(_ fields: DefinitionFields, address: String?) throws(InvalidDefinition) -> Source {
        if let address { return .address(address) }
        let queue = try fields.name("src-queue") ?? ""
        let exchange = try fields.name("src-exchange") ?? ""
        let key = try fields.name("src-exchange-key") ?? ""
        guard queue.isEmpty != exchange.isEmpty else {
            throw InvalidDefinition("exactly one of 'src-queue' and 'src-exchange' is required")
        }
        return queue.isEmpty ? .exchange(exchange, key: key) : .queue(queue)
    }

    private static func target(_ fields: DefinitionFields, address: String?) throws(InvalidDefinition) -> Target {
        if let address { return .address(address) }
        let (exchange, key) = (try fields.name("dest-exchange"), try fields.name("dest-exchange-key"))
        guard let queue = try fields.name("dest-queue"), !queue.isEmpty else { return .exchange(exchange, key: key) }
        guard exchange?.isEmpty ?? true else {
            throw InvalidDefinition("only one of 'dest-queue' and 'dest-exchange' may be set")
        }
        return .queue(queue)
    }

    private mutating func readSourceOptions(_ fields: DefinitionFields) throws(InvalidDefinition) {
        sourceQueueArguments = try Self.queueArguments(fields, key: "src-queue-args")
        isSourcePredeclared = try fields.flag("src-predeclared") ?? false
        consumerArguments = try fields.arguments("src-consumer-args")
        consumerTag = try fields.name("src-consumer-name") ?? ""
        // RabbitMQ treats 0 as unlimited. Keep the default instead, because the prefetch bounds a link's memory.
        if let count = try fields.count(fields.key("src-prefetch-count", formerly: "prefetch-count")), count > 0 {
            prefetch = UInt16(clamping: count)
        }
    }

    private mutating func readTargetOptions(_ fields: DefinitionFields) throws(InvalidDefinition) {
        func key(_ name: String) -> String { fields.key("dest-" + name, formerly: name) }
        if case .address = target { sectionChanges = try SectionChanges(fields) }
        targetQueueArguments = try Self.queueArguments(fields, key: "dest-queue-args")
        isTargetPredeclared = try fields.flag("dest-predeclared") ?? false
        addsForwardHeaders = try fields.flag(key("add-forward-headers")) ?? false
        addsTimestampHeader = try fields.flag(key("add-timestamp-header")) ?? false
        asksForDeduplication = try fields.flag("dest-deduplicate") ?? false
        keepsRouting = try fields.flag("dest-keep-routing") ?? false
        if keepsRouting {
            guard case .queue = target, targetURIs.allSatisfy({ $0.host == nil && $0.user == nil }) else {
                throw InvalidDefinition("'dest-keep-routing' needs 'dest-queue', and a 'dest-uri' without host or user")
            }
        }
        let propertiesKey = key("publish-properties")
        if let value = fields[propertiesKey] { publishProperties = try Self.properties(value, key: propertiesKey) }
    }

    private mutating func readLifetime(_ fields: DefinitionFields) throws(InvalidDefinition) {
        if let delay = try fields.seconds("reconnect-delay") {
            reconnectDelay = delay.nanoseconds == 0 ? nil : max(delay, .milliseconds(100))
        }
        let acknowledgement = try fields.choice("ack-mode", among: ["on-confirm", "on-publish", "no-ack"])
        let key = fields.key("src-delete-after", formerly: "delete-after")
        switch fields[key] {
        case nil, .string("never")?: deleteAfter = .never
        case .string("queue-length")?:
            if case .address = source {
                throw InvalidDefinition("'\(key)' cannot be queue-length if 'src-protocol' is amqp10")
            }
            deleteAfter = .queueLength
        case let value?:
            guard let count = value.asCount else {
                throw InvalidDefinition("'\(key)' must be never, queue-length or a whole number, 0 or more")
            }
            guard acknowledgement != "no-ack" else {
                throw InvalidDefinition("'\(key)' cannot be a number if 'ack-mode' is no-ack")
            }
            deleteAfter = .count(count)
        }
        if let duration = try fields.seconds("src-delete-after-duration") {
            guard duration.nanoseconds > 0 else {
                throw InvalidDefinition("'src-delete-after-duration' must be more than 0")
            }
            deleteAfterDuration = max(duration, .seconds(60))
        }
        isInternal = try fields.flag("internal") ?? false
        if let owner = fields["internal_owner"] {
            _ = try DefinitionFields(owner, of: "'internal_owner'", keys: ["name", "kind", "virtual_host"])
        }
    }

    private static func queueArguments(_ fields: DefinitionFields, key: String) throws(InvalidDefinition) -> FieldTable
    {
        let arguments = try fields.arguments(key)
        if let name = arguments.invalidQueueArgument {
            throw InvalidDefinition("'\(key)' has an invalid value for '\(name)'")
        }
        return arguments
    }

    private static func properties(_ value: TopologyValue, key: String) throws(InvalidDefinition) -> BasicProperties {
        let fields = try DefinitionFields(
            value, of: "'\(key)'",
            keys: [
                "content_type", "content_encoding", "delivery_mode", "priority", "correlation_id", "reply_to",
                "expiration", "message_id", "timestamp", "type", "user_id", "app_id", "cluster_id",
            ])
        var properties = BasicProperties()
        properties.contentType = try fields.name("content_type")
        properties.contentEncoding = try fields.name("content_encoding")
        properties.correlationID = try fields.name("correlation_id")
        properties.replyTo = try fields.name("reply_to")
        properties.messageID = try fields.name("message_id")
        properties.type = try fields.name("type")
        properties.userID = try fields.name("user_id")
        properties.appID = try fields.name("app_id")
        properties.clusterID = try fields.name("cluster_id")
        properties.timestamp = try fields.count("timestamp")
        properties.expiration = try fields.count("expiration").map { String($0) }
        if let mode = try fields.count("delivery_mode") {
            guard mode == 1 || mode == 2 else { throw InvalidDefinition("'delivery_mode' must be 1 or 2") }
            properties.deliveryMode = UInt8(mode)
        }
        if let priority = try fields.count("priority") {
            guard priority <= 255 else { throw InvalidDefinition("'priority' must be at most 255") }
            properties.priority = UInt8(priority)
        }
        return properties
    }

    /// Whether the shovel would publish to its own source in this cluster forever.
    private var isEndlessLoop: Bool {
        guard deleteAfter == .never else { return false }
        switch (source, target) {
        case (_, .exchange(nil, key: nil)): break
        case (.exchange(let from, _), .exchange(let to?, key: nil)): if !from.hasSameBytes(as: to) { return false }
        case (_, .exchange(""?, key: let to?)): if source.queue?.hasSameBytes(as: to) != true { return false }
        default: guard let to = target.queue, source.queue?.hasSameBytes(as: to) == true else { return false }
        }
        return sourceURIs.contains { from in
            from.host == nil
                && targetURIs.contains { $0.host == nil && ($0.vhost ?? "/").hasSameBytes(as: from.vhost ?? "/") }
        }
    }
}

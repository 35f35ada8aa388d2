package import Primitives
package import Topology

package struct UpstreamDefinition: Hashable, Sendable {
    /// The keys that a member of an upstream set may override. The last four are accepted and have no effect.
    static let optionKeys: Set = [
        "prefetch-count", "reconnect-delay", "trust-user-id", "exchange", "max-hops", "expires", "message-ttl",
        "queue-type", "resource-cleanup-mode", "queue", "consumer-tag",
        "ack-mode", "bind-nowait", "channel-use-mode", "ha-policy",
    ]

    /// Not empty. A URI without a virtual host means the downstream's.
    package var uris: [LinkURI] = []
    /// At least 1.
    package var prefetch: UInt16 = 1_000
    package var reconnectDelay = Interval.seconds(5)
    package var trustsUserID = false
    /// The upstream exchange; nil if it has the downstream's name, like `queue`.
    package var exchange: String?
    package var maxHops: Int16 = 1
    /// The `x-expires` and `x-message-ttl` of the queue that an exchange link declares, in milliseconds.
    package var expires: Int64?
    package var messageTTL: Int64?
    package var queueType = "quorum"
    /// Whether that queue stays when the link is deleted.
    package var keepsQueue = false
    package var queue: String?
    package var consumerTag: String?

    /// Validates the value of a `federation-upstream` parameter by RabbitMQ's rules.
    package init(_ value: TopologyValue) throws(InvalidDefinition) {
        let fields = try DefinitionFields(value, of: "the upstream's definition", keys: Self.optionKeys.union(["uri"]))
        uris = try fields.uris("uri")
        try readOptions(fields)
    }

    fileprivate init() {}

    fileprivate mutating func readOptions(_ fields: DefinitionFields) throws(InvalidDefinition) {
        // Forms send an empty name for the default.
        func name(_ key: String) throws(InvalidDefinition) -> String? {
            try fields.name(key).flatMap { $0.isEmpty ? nil : $0 }
        }
        // RabbitMQ treats 0 as unlimited. Keep the default instead, because the prefetch bounds a link's memory.
        if let count = try fields.count("prefetch-count"), count > 0 { prefetch = UInt16(clamping: count) }
        if let delay = try fields.seconds("reconnect-delay") { reconnectDelay = max(delay, .milliseconds(100)) }
        trustsUserID = try fields.flag("trust-user-id") ?? trustsUserID
        exchange = try name("exchange") ?? exchange
        if let hops = try fields.count("max-hops") { maxHops = Int16(clamping: hops) }
        if let lifetime = try fields.count("expires") {
            guard lifetime > 0 else { throw InvalidDefinition("'expires' must be more than 0") }
            expires = Int64(clamping: lifetime)
        }
        if let lifetime = try fields.count("message-ttl") { messageTTL = Int64(clamping: lifetime) }
        queueType = try fields.choice("queue-type", among: ["classic", "quorum"]) ?? queueType
        if let mode = try fields.choice("resource-cleanup-mode", among: ["default", "never"]) {
            keepsQueue = mode == "never"
        }
        queue = try name("queue") ?? queue
        consumerTag = try name("consumer-tag") ?? consumerTag
        _ = try fields.choice("ack-mode", among: ["on-confirm", "on-publish", "no-ack"])
        _ = try fields.choice("channel-use-mode", among: ["multiple", "single"])
        _ = try fields.flag("bind-nowait")
    }
}

package struct UpstreamSet {
    /// An upstream in a set. The same upstream may appear several times with different exchanges or queues.
    package struct Member {
        package let upstream: String
        fileprivate let overrides: DefinitionFields

        package func applied(to definition: UpstreamDefinition) -> UpstreamDefinition {
            var definition = definition
            try? definition.readOptions(overrides)
            return definition
        }
    }

    private static let maximumSize = 1_000

    package private(set) var members: [Member] = []

    /// Validates the value of a `federation-upstream-set` parameter. The upstreams need not exist.
    package init(_ value: TopologyValue) throws(InvalidDefinition) {
        guard case .list(let values) = value, values.count <= Self.maximumSize else {
            throw InvalidDefinition("an upstream set must be a list of at most \(Self.maximumSize) objects")
        }
        let keys = UpstreamDefinition.optionKeys.union(["upstream"])
        for value in values {
            let fields = try DefinitionFields(value, of: "a member of the upstream set", keys: keys)
            guard let upstream = try fields.name("upstream") else { throw InvalidDefinition("'upstream' is required") }
            var scratchDefinition = UpstreamDefinition()
            try scratchDefinition.readOptions(fields)
            members.append(Member(upstream: upstream, overrides: fields))
        }
    }
}

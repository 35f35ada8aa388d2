/// The activity of a client on one connection. Unless `isDecoded` is set, only the opening time is known.
package struct ClientActivity: Codable, Equatable, Sendable {
    package struct Subscription: Codable, Equatable, Sendable {
        package var lastStarted = 0.0
        package var active = 0
        package var isAutoAck = false
        package var lacksPrefetch = false
    }

    /// The key of all exclusive, auto-delete and server-named queues, whose names may change with each connection.
    package static let temporaryQueues = ""

    /// Whether the relay decodes the connection, which must be AMQP 0-9-1 without TLS or WebSocket.
    package var isDecoded = false
    package var name: String?
    package var library: String?
    /// In seconds.
    package var heartbeat: Int?
    /// When the handshake ended.
    package var opened: Double?
    /// The first and the last time of a confirm, a delivery, or a publish without confirms.
    package var firstMessage: Double?
    package var lastMessage: Double?
    package var subscriptions: [String: Subscription] = [:]

    package var isCelery = false
    package var virtualHost = "/"

    package var published = 0
    package var lastPublish: Double?
    /// Publishes with neither confirms nor a transaction. Replies to temporary queues do not count.
    package var publishedWithoutConfirms = 0
    package var delivered = 0
    package var redelivered = 0
    /// Automatically acknowledged deliveries from queues that are not temporary.
    package var autoAcknowledged = 0
    package var acknowledged = 0
    package var unconfirmed = 0
    package var unacknowledged = 0
    package var mostUnacknowledged = 0
    /// Publishes without confirms that a fault has dropped.
    package var lostPublishes = 0
    /// For how many seconds the client had sent nothing when it lost the connection, if that was too long for its
    /// heartbeat and it held deliveries.
    package var silence: Double?

    package init() {}

    /// Adds the activity of a later connection of the same client.
    package mutating func add(_ later: ClientActivity) {
        for count in [
            \Self.published, \.publishedWithoutConfirms, \.delivered, \.redelivered, \.autoAcknowledged, \.acknowledged,
        ] {
            self[keyPath: count] += later[keyPath: count]
        }
        subscriptions.merge(later.subscriptions) { $1 }
        firstMessage = firstMessage ?? later.firstMessage
        lastMessage = later.lastMessage ?? lastMessage
        lastPublish = later.lastPublish ?? lastPublish
        mostUnacknowledged = max(mostUnacknowledged, later.mostUnacknowledged)
    }
}

/// The activity of a client on one connection. Unless `isDecoded` is set, only the opening time is known.
package struct ClientActivity: Codable, Equatable, Sendable {
    package struct Subscription: Codable, Equatable, Sendable {
        package var lastStarted = 0.0
        package var active = 0
        package var isAutoAck = false
        package var lacksPrefetch = false
        /// The time of the first delivery that needed an acknowledgement, on a channel that is still open.
        package var heldSince: Double?
        /// The seconds from `heldSince` until the close, summed over the closed channels.
        package var heldEarlier = 0.0
        /// Whether the client has tried to acknowledge or reject anything on the consumer's channel.
        package var hasSettled = false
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
    /// Client-named exclusive and auto-delete queues from which the client consumed with manual acks.
    package var temporaryWorkQueues: Set<String> = []

    package var published = 0
    package var lastPublish: Double?
    /// Celery's events and commands, which are meant to be dropped if nobody listens.
    package var broadcasts = 0
    /// Publishes with neither confirms nor a transaction. Direct replies do not count, because they are never stored.
    package var publishedWithoutConfirms = 0
    /// The first few exchanges to which the client published without `mandatory`.
    package var uncheckedExchanges: Set<String> = []
    package var delivered = 0
    package var redelivered = 0
    /// Automatically acknowledged deliveries from queues that are not temporary.
    package var autoAcknowledged = 0
    package var acknowledged = 0
    package var unconfirmed = 0
    package var unacknowledged = 0
    package var mostUnacknowledged = 0
    /// Publishes without confirms, and auto-ack deliveries, that a fault has dropped.
    package var lostPublishes = 0
    package var lostDeliveries = 0

    package init() {}
}

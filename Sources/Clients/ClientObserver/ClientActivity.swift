/// What a client has done on one connection. Without `isDecoded`, only the time of opening is known.
package struct ClientActivity: Codable, Equatable, Sendable {
    /// The consumers of one queue.
    package struct Subscription: Codable, Equatable, Sendable {
        package var lastStarted = 0.0
        package var active = 0
        package var isAutoAck = false
        package var lacksPrefetch = false
        /// The first delivery on an open channel that had to be acknowledged.
        package var heldSince: Double?
        /// The seconds from there until the close, for the channels that have closed.
        package var heldEarlier = 0.0
        /// Whether the client has tried to acknowledge or reject anything on the consumer's channel.
        package var hasSettled = false
    }

    /// The key of all exclusive, auto-delete and server-named queues, whose names may change with each connection.
    package static let temporaryQueues = ""

    /// Whether it is AMQP 0-9-1 without TLS or WebSocket.
    package var isDecoded = false
    package var name: String?
    package var library: String?
    /// In seconds.
    package var heartbeat: Int?
    /// When the handshake ended.
    package var opened: Double?
    /// The times of confirms, deliveries, and publishes that ask for no confirm.
    package var firstMessage: Double?
    package var lastMessage: Double?
    package var subscriptions: [String: Subscription] = [:]

    /// Whether it has used Celery's exchanges or sent one of its tasks.
    package var isCelery = false
    package var virtualHost = "/"
    /// Exclusive and auto-delete queues with a name of the client's own, whose messages it had to acknowledge.
    package var temporaryWorkQueues: Set<String> = []

    package var published = 0
    package var lastPublish: Double?
    /// Celery's events and commands, which are meant to be dropped if nobody listens.
    package var broadcasts = 0
    /// With neither confirms nor a transaction. Direct replies do not count, because they are never stored.
    package var publishedWithoutConfirms = 0
    /// The first few exchanges to which it published without `mandatory`.
    package var uncheckedExchanges: Set<String> = []
    package var delivered = 0
    package var redelivered = 0
    /// From queues that are not temporary.
    package var autoAcknowledged = 0
    package var acknowledged = 0
    package var unconfirmed = 0
    package var unacknowledged = 0
    package var mostUnacknowledged = 0
    /// What a fault has discarded and nobody will send again.
    package var lostPublishes = 0
    package var lostDeliveries = 0

    package init() {}
}

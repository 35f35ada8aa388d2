/// What the client relay has seen of one connection. Times are seconds on the monotonic clock.
package struct ConnectionRecord: Codable, Sendable {
    /// A fault that reached the connection, and what was in flight then.
    package struct Hit: Codable, Sendable {
        package let fault: Int
        package let time: Double
        package let unconfirmed: Int
        package let unacknowledged: Int
        /// The longest time without a message, up to the first one after the fault; nil until that has come.
        package var pause: Double?
    }

    package struct End: Codable, Sendable {
        package let time: Double
        /// The fault that the connection was under.
        package let fault: Int?
        /// Whether the client closed it, or had begun to.
        package var isByClient: Bool
    }

    package let id: Int
    package let node: Int
    /// The title of the listener, such as "MQTT".
    package let listener: String
    /// The port by which the node knows the connection.
    package var peerPort = 0
    package var activity = ClientActivity()
    package var hits: [Hit] = []
    package var end: End?

    package var name: String { activity.name ?? activity.library ?? "\(listener) client" }
}

/// What a client has done on one connection. Without `isDecoded`, only the time of opening is known.
package struct ClientActivity: Codable, Equatable, Sendable {
    /// The consumers of one queue.
    package struct Subscription: Codable, Equatable, Sendable {
        package var lastStarted = 0.0
        package var active = 0
        package var isAutoAck = false
        package var lacksPrefetch = false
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

    package var published = 0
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
}

/// A fault that the client relay injects into a connection.
package enum ConnectionFault: String, CaseIterable, Codable, Sendable {
    case reset
    /// Nothing passes in either direction.
    case silence
    /// What the node sends is lost from its next confirm or delivery on, and a reset follows.
    case loseConfirms = "lose-confirms"
    /// What the client sends is lost from its next acknowledgement or publish on, and a reset follows.
    case loseAcks = "lose-acks"
    /// The client gets `connection.blocked`, and is not read from its next publish on.
    case block

    package var text: String {
        switch self {
        case .reset: "reset connections"
        case .silence: "silence connections"
        case .loseConfirms: "lose confirms or deliveries, then reset"
        case .loseAcks: "lose acknowledgements or publishes, then reset"
        case .block: "block connections"
        }
    }
}

/// A fault of the clients' connections, or one of their nodes that the relay only takes note of.
package struct FaultRecord: Codable, Sendable {
    package let id: Int
    /// Its name in `--faults`.
    package let kind: String
    package let text: String
    /// Empty for all nodes.
    package let nodes: [Int]
    /// Part of the name of the clients that it is meant for; nil for all.
    package let client: String?
    /// Whether it is a fault of nodes that `warren chaos run` is about to inject.
    let isPlanned: Bool
    package let began: Double
    package var ended: Double?

    package init(kind: String, text: String, nodes: [Int] = [], client: String? = nil, isPlanned: Bool = false) {
        id = .random(in: 1..<1 << 50)
        self.kind = kind
        self.text = text
        self.nodes = nodes
        self.client = client
        self.isPlanned = isPlanned
        began = ClientJournal.now
    }

    package var connectionFault: ConnectionFault? { ConnectionFault(rawValue: kind) }

    func covers(node: Int) -> Bool { nodes.isEmpty || nodes.contains(node) }

    func covers(_ connection: ConnectionRecord) -> Bool {
        covers(node: connection.node) && client.map { connection.name.lowercased().contains($0.lowercased()) } != false
    }
}

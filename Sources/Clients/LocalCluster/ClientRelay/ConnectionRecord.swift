package import ClientObserver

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
    /// The port of the client's own socket.
    package var clientPort: Int?
    package var activity = ClientActivity()
    package var hits: [Hit] = []
    package var end: End?

    package var name: String { activity.name ?? activity.library ?? "\(listener) client" }
}

/// A fault that the client relay injects into a connection.
package enum ConnectionFault: String, Codable, Sendable {
    case reset
    /// Nothing passes in either direction.
    case silence
    /// What the node sends is lost from its next confirm or delivery on, and a reset follows.
    case loseConfirms = "lose-confirms"
    /// What the client sends is lost from its next acknowledgement or publish on, and a reset follows.
    case loseAcks = "lose-acks"
    /// The client gets `connection.blocked`, and is not read from its next publish on.
    case block
    /// Everything takes longer in each direction.
    case latency
    /// Only so many bytes pass per second in each direction.
    case bandwidth
    /// The client's process is killed right after its next acknowledgement.
    case crashAfterAck = "crash-after-ack"
    /// The same, but the acknowledgement is lost, as if the process had died just before it.
    case crashBeforeAck = "crash-before-ack"

    package var text: String {
        switch self {
        case .reset: "reset connections"
        case .silence: "silence connections"
        case .loseConfirms: "lose confirms or deliveries, then reset"
        case .loseAcks: "lose acknowledgements or publishes, then reset"
        case .block: "block connections"
        case .latency: "delay connections"
        case .bandwidth: "limit the bandwidth of connections"
        case .crashAfterAck: "kill the worker right after an acknowledgement"
        case .crashBeforeAck: "kill the worker just before an acknowledgement"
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
    package var began: Double
    package var ended: Double?
    /// Milliseconds of latency, or bytes per second.
    package var amount: Int?
    /// For a crash: the process group to kill, and the ports of its sockets.
    package var worker: Int32?
    /// The worker's connections, with the processes that hold them. These may have left its group.
    package var workerPorts: [Int: [Int32]]?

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
        if let workerPorts { return connection.clientPort.map(workerPorts.keys.contains) ?? false }
        return covers(node: connection.node)
            && client.map { connection.name.lowercased().contains($0.lowercased()) } != false
    }
}

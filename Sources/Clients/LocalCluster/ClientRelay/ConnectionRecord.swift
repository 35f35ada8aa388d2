package import ClientObserver

/// What the client relay has seen of one connection. Times are seconds on the monotonic clock.
package struct ConnectionRecord: Codable, Sendable {
    /// A fault that affected the connection, and the messages in flight at that time.
    package struct Hit: Codable, Sendable {
        package let fault: Int
        package let time: Double
        package let unconfirmed: Int
        package let unacknowledged: Int
        /// The longest gap between messages, up to the first message after the fault; nil until that message arrives.
        package var pause: Double?
    }

    package struct End: Codable, Sendable {
        package let time: Double
        /// The ID of the fault that affected the connection when it ended.
        package let fault: Int?
        /// Whether the client closed the connection, or had begun to close it.
        package var isByClient: Bool
    }

    package let id: Int
    package let node: Int
    package let listener: String
    /// The client port that the node sees, which is the relay's source port.
    package var peerPort = 0
    package var clientPort: Int?
    package var activity = ClientActivity()
    package var hits: [Hit] = []
    package var end: End?
    /// More than 1 if the journal has merged brief connections into this record.
    package var count = 1

    package var name: String { activity.name ?? activity.library ?? "\(listener) client" }
}

/// A fault that the client relay injects into a connection.
package enum ConnectionFault: String, Codable, Sendable {
    case reset
    /// Forwards nothing in either direction.
    case silence
    /// Drops the node's output from its next confirm or delivery on, and then resets the connection.
    case loseConfirms = "lose-confirms"
    /// Drops the client's output from its next acknowledgement or publish on, and then resets the connection.
    case loseAcks = "lose-acks"
    /// Sends the client `connection.blocked`, and stops reading from it at its next publish.
    case block
    /// Delays the data in both directions.
    case latency
    /// Limits the bytes per second in each direction.
    case bandwidth
    /// The client's process is killed right after its next acknowledgement.
    case crashAfterAck = "crash-after-ack"
    /// Like `crashAfterAck`, but the acknowledgement is dropped, as if the process had died just before sending it.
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

/// A connection fault that the relay injects, or a node fault that it only records.
package struct FaultRecord: Codable, Sendable {
    package let id: Int
    /// The fault's name in `--faults`.
    package let kind: String
    package let text: String
    /// The affected nodes; empty for all nodes.
    package let nodes: [Int]
    /// A substring of the names of the affected clients; nil for all clients.
    package let client: String?
    /// Whether this is a node fault that `warren chaos run` is about to inject.
    let isPlanned: Bool
    package var began: Double
    package var ended: Double?
    /// Milliseconds of latency, or bytes per second.
    package var amount: Int?
    /// For a crash fault: the worker's process group, which is killed.
    package var worker: Int32?
    /// For each local port of the worker, the processes that have the socket open. They may have left its group.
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

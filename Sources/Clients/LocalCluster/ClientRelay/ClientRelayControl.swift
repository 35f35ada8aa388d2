package import ClientObserver
import Glibc
import Primitives

/// Starts a cluster's client relay and sends it requests.
package struct ClientRelayControl: Sendable {
    enum Request: Codable {
        /// Opens the ports of the nodes that are up.
        case watch
        case list
        case begin(FaultRecord)
        case end(Int, resets: Bool)
        case heal
        case freeze
        case summary(end: Double)
    }

    struct Answer: Codable {
        var connections: [ConnectionRecord] = []
        var ended = 0
        var messages: MessageSummary?
        /// The journal's size in bytes. Up to there, it holds every connection that has left `connections`.
        var journalLength = 0
    }

    private let cluster: Cluster
    private let directory: String

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        directory = cluster.directory + "/client-relay"
    }

    /// The last byte of the loopback address on which a node listens behind the relay.
    static func host(of node: Int) -> Int { 100 + node }

    var process: BackgroundProcess { BackgroundProcess(name: "the client relay", stem: directory + "/relay") }
    var socket: RequestSocket { RequestSocket(directory: directory) }
    var journal: String { cluster.directory + "/clients.jsonl" }

    @discardableResult
    func ask(_ request: Request) throws(LocalFailure) -> Answer { try socket.ask(request, of: process) }

    /// Holds back all that the clients send until `messages` is called, so that the queues stand still.
    package func freeze() throws(LocalFailure) { try ask(.freeze) }

    /// Nil unless the cluster is a temporary one.
    package func messages(at end: Double) throws(LocalFailure) -> MessageSummary? {
        try ask(.summary(end: end)).messages
    }

    // MARK: The mode

    package var isOn: Bool { Files.exists(directory + "/on") }

    /// Turns the client relay on or off. Each node applies the change when it next starts.
    func setMode(isOn: Bool) throws(LocalFailure) {
        guard isOn else { return try Files.remove(directory + "/on") }
        try Files.makeDirectory(directory)
        try Files.write("", to: directory + "/on")
    }

    var relayedNodes: [Int] { Cluster.numbers(in: directory) }

    private func marker(of node: Int) -> String { "\(directory)/node-\(node)" }

    func hasPorts(of node: ClusterNode) -> Bool { Files.exists(marker(of: node.number)) }

    /// Assigns a stopped node's client ports to the relay or to the node, and returns the server's arguments.
    func settings(forStarting node: ClusterNode) throws(LocalFailure) -> [String] {
        guard isOn else {
            guard hasPorts(of: node) else { return [] }
            try Files.remove(marker(of: node.number))
            if relayedNodes.isEmpty { try stop() }
            return []
        }
        try Files.write("", to: marker(of: node.number))
        try openPorts()
        var settings = ClientListener.all(of: node).map(\.setting)
        let advertised = "stream.advertised_host"
        if NodeConfiguration.value(advertised, in: Files.bytes(node.configuration) ?? []) == nil {
            settings.append("\(advertised)=127.0.0.1")
        }
        return settings.flatMap { ["--set", $0] }
    }

    /// Starts the relay if any node uses it, and returns once it listens for every node that is up.
    func openPorts() throws(LocalFailure) {
        guard !relayedNodes.isEmpty else { return }
        try Files.exclusively(in: directory) { () throws(LocalFailure) in
            if !process.isRunning { try process.start(["local", "relay", "--clients"], in: cluster) }
        }
        try ask(.watch)
    }

    /// Stops the relay once no node uses it. The mode is kept.
    func stop() throws(LocalFailure) {
        try process.stop()
        for file in relayedNodes.map(marker) + [process.log, socket.path] { unlink(file) }
        rmdir(directory)
    }

    // MARK: Faults

    /// - Returns: the connections that the fault applies to.
    @discardableResult
    package func begin(_ fault: FaultRecord) throws(LocalFailure) -> [ConnectionRecord] {
        guard !process.isRunning else { return try ask(.begin(fault)).connections }
        guard fault.connectionFault != nil else { return [] }
        throw .failed(
            "this fault needs the client relay; use it inside 'warren chaos run', or run "
                + "\(Invocation.local("up --relay-clients")) before your clients connect")
    }

    /// - Parameter resets: also resets the connections that had no traffic for the fault to drop.
    package func end(_ fault: FaultRecord, resets: Bool = false) throws(LocalFailure) {
        if process.isRunning { try ask(.end(fault.id, resets: resets)) }
    }

    /// - Returns: whether a connection had a fault.
    func heal() throws(LocalFailure) -> Bool {
        if cluster.members.contains(where: { hasPorts(of: $0) && $0.isRunning }) { try openPorts() }
        guard process.isRunning else { return false }
        return try ask(.heal).ended > 0
    }
}

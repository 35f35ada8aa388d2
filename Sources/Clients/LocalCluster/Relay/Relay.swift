import NIOCore
import NIOPosix

/// The process that forwards the connections between the nodes, and cuts or delays them as the rule files say. It is
/// confined to one event loop.
package final class Relay: @unchecked Sendable {
    private let cluster: Cluster
    private let control: RelayControl
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let network = RelayNetwork()
    private var listeners: [Int: RelayListener] = [:]
    private var connections: [RelayedConnection] = []

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        control = RelayControl(cluster)
    }

    /// Runs until the process is stopped or its files are deleted.
    package func run() async throws {
        try await control.socket.serve(as: control.process, on: loop) { (_: RelayControl.Reload) in self.reload() }
    }

    /// Rereads the mode and the rule files, and returns the errors.
    private func reload() -> [String] {
        network.base.delay = control.mode.latency ?? 0
        network.faults = control.faults
        for connection in connections { connection.advance() }
        let nodes = control.relayedNodes
        for node in listeners.keys where !nodes.contains(node) { listeners.removeValue(forKey: node)?.close() }
        for node in nodes where listeners[node] == nil {
            let port = cluster.ports[.peer, node]
            guard let file = LoopbackSocket.listen(host: node, port: port) else {
                return [LocalFailure.system("listen on port \(port) for node \(node)").description]
            }
            listeners[node] = RelayListener(file, on: loop) { try self.accept($0, for: node) }
        }
        return []
    }

    private func accept(_ channel: any Channel, for node: Int) throws {
        let peer = channel.remoteAddress?.ipAddress?.split(separator: ".").last.flatMap { Int($0) } ?? 0
        connections.removeAll(where: \.isClosed)
        connections.append(
            try RelayedConnection(
                accepted: channel, Direction(from: peer, to: node), targetPort: cluster.ports[.behindRelay, node],
                network))
    }
}

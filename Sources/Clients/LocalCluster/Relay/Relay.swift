import Glibc
import Primitives

/// The process that forwards the connections between the nodes, and cuts or delays them as the rule files say.
package struct Relay {
    private let cluster: Cluster
    private let control: RelayControl
    private var listeners: [Int: Int32] = [:]
    private var connections: [RelayedConnection] = []
    private var network = RelayNetwork()
    private var buffer = [UInt8](repeating: 0, count: 256 << 10)

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        control = RelayControl(cluster)
    }

    /// Runs until the process is stopped or its files are deleted.
    package mutating func run() throws(LocalFailure) {
        guard let requests = LoopbackSocket.listen(host: 1, port: cluster.ports.relayControl) else {
            throw .system("listen on port \(cluster.ports.relayControl)")
        }
        signal(SIGPIPE, SIG_IGN)
        var nextCheck = Instant.current + .seconds(10)
        while true {
            poll(requests)
            guard Instant.current >= nextCheck else { continue }
            guard control.process.isThisProcess else { return }
            nextCheck = Instant.current + .seconds(2)
        }
    }

    private mutating func poll(_ requests: Int32) {
        let listenerList = Array(listeners)
        var events = connections.flatMap(\.interests)
        events += (listenerList.map(\.value) + [requests]).map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        let now = Instant.current
        let due = connections.compactMap { $0.nextDue(network) }.min() ?? now + .seconds(1)
        let milliseconds = due > now ? ((due - now).nanoseconds + 999_999) / 1_000_000 : 0
        _ = Glibc.poll(&events, nfds_t(events.count), Int32(min(milliseconds, 1_000)))
        let count = 2 * connections.count
        for index in 0..<count where events[index].revents != 0 {
            connections[index / 2].receive(from: index % 2, into: &buffer, &network)
        }
        for (index, (node, listener)) in listenerList.enumerated() where events[count + index].revents != 0 {
            guard let (file, peer) = LoopbackSocket.accept(from: listener) else { continue }
            let port = cluster.ports[.behindRelay, node]
            connections.append(RelayedConnection(accepted: file, Direction(from: peer, to: node), targetPort: port))
        }
        if events[events.count - 1].revents != 0, let (file, _) = LoopbackSocket.accept(from: requests) {
            Files.write(Array((reload() ?? control.acknowledgement).utf8), to: file)
            close(file)
        }
        for connection in connections { connection.forward(&network) }
        connections.removeAll(where: \.isClosed)
    }

    /// Rereads the mode and the rule files. A request has no content, so it gives other local users no control.
    ///
    /// - Returns: an error description, or nil on success.
    private mutating func reload() -> String? {
        network.base.delay = control.mode.latency ?? 0
        network.faults = control.faults
        let relayedNodeNumbers = control.relayedNodes
        for (node, listener) in listeners where !relayedNodeNumbers.contains(node) {
            close(listener)
            listeners[node] = nil
        }
        for node in relayedNodeNumbers where listeners[node] == nil {
            let port = cluster.ports[.peer, node]
            listeners[node] = LoopbackSocket.listen(host: node, port: port)
            if listeners[node] == nil {
                return LocalFailure.system("listen on port \(port) for node \(node)").description
            }
        }
        return nil
    }
}

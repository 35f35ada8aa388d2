import Primitives

/// Finds ports in use that would keep nodes from starting, so that a command can fail before it stops any node.
package struct PortCheck {
    private let cluster: Cluster
    private let sockets = ListeningSockets()

    // The cluster's size and relay modes at the time when the nodes start.
    var size: Int
    var usesRelay: Bool
    var usesClientRelay: Bool
    /// Whether all of the cluster's processes end first, so that any of their ports will be free.
    var replacesCluster = false

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        size = cluster.members.count
        usesRelay = RelayControl(cluster).mode != .off
        usesClientRelay = ClientRelayControl(cluster).isOn
    }

    package func run(for nodes: [ClusterNode]) throws(LocalFailure) {
        for node in nodes { try run(for: node, contents: Files.bytes(node.configuration) ?? []) }
    }

    /// - Parameter contents: the configuration with which the node will start.
    func run(for node: ClusterNode, contents: [UInt8]) throws(LocalFailure) {
        var addresses = size > 1 || usesRelay ? [(node.number, cluster.ports[.peer, node.number])] : []
        for listener in NodeConfiguration.listeners where listener.title == nil {
            guard let port = NodeConfiguration.port(listener.key, in: contents) else { continue }
            addresses.append((1, port))
            guard usesClientRelay, listener.service != .http else { continue }
            addresses.append((ClientRelayControl.host(of: node.number), port))
        }
        for (host, port) in addresses where isTaken(host: host, port: port, for: node) {
            throw .failed("port \(port) of node \(node.number) is taken on 127.0.0.\(host)\(advice)")
        }
        try runForRelay(of: node)
    }

    func runForRelay(of node: ClusterNode) throws(LocalFailure) {
        let (host, port) = (node.number, cluster.ports[.behindRelay, node.number])
        if usesRelay, size > 1, isTaken(host: host, port: port, for: node, mayBind: false) {
            throw .failed(
                "port \(port) of the relay is taken on 127.0.0.\(host); free it, or do without the relay "
                    + "(\(Invocation.local("up --no-relay")))\(advice)")
        }
    }

    /// Describes the ports in use of the optional protocols, without which a node still starts.
    func missingProtocols(of node: ClusterNode, contents: [UInt8]) -> [String] {
        NodeConfiguration.listeners.compactMap { listener in
            guard let title = listener.title, let port = NodeConfiguration.port(listener.key, in: contents) else {
                return nil
            }
            return isTaken(host: 1, port: port, for: node, timeout: .milliseconds(20)) ? "\(port) (\(title))" : nil
        }
    }

    /// A hint that ends a message about a port in use.
    var advice: String {
        guard let freePorts = Ports.findFree(nodes: max(1, size), keepsLock: false) else { return "" }
        let freshHint =
            cluster.members.isEmpty ? "" : " with \(Invocation.local("up --fresh")), which deletes this cluster"
        return "; to use free ports, export WARREN_PORT_OFFSET=\(freePorts.offset)\(freshHint)"
    }

    /// The cluster's processes whose ports do not conflict with the node's start.
    private func expectedPortOwners(of node: ClusterNode) -> [ProcessStatus] {
        let helpers = [RelayControl(cluster).process, ClientRelayControl(cluster).process]
        let all = replacesCluster ? cluster.configuredNodes.map(\.process) + [cluster.ui.process] : [node.process]
        return (all + helpers.map(\.process)).compactMap(\.self)
    }

    /// - Parameters:
    ///   - mayBind: also test-binds a port without a listener, which could make a starting process fail.
    ///   - timeout: how long to retry, because the sockets of a killed process close one by one.
    private func isTaken(
        host: Int, port: Int, for node: ClusterNode, mayBind: Bool = true, timeout: Interval = .seconds(1)
    ) -> Bool {
        func isFree(_ sockets: ListeningSockets) -> Bool {
            let listeners = sockets.names(onPort: port, host: host)
            if listeners.isEmpty && !mayBind { return true }
            // A process without visible sockets may be another user's, or a wrapper around the server.
            let isOwnedByCluster = expectedPortOwners(of: node).contains { process in
                guard !listeners.isEmpty else { return true }
                let files = ListeningSockets.openFiles(of: process.id)
                return !files.contains { $0.hasPrefix("socket:") } || !files.isDisjoint(with: listeners)
            }
            return isOwnedByCluster || !LoopbackSocket.isTaken(host: host, port: port)
        }
        return !isFree(sockets) && !Interruption.poll(for: timeout) { isFree(ListeningSockets()) }
    }
}

import NIOCore

/// A node's client port on which the client relay listens. The port is open only while the node listens behind the
/// relay, so that a node that is down refuses connections.
struct ClientListener {
    let node: Int
    let port: Int
    let title: String
    let key: NodeConfiguration.Listener
    private(set) var socket: RelayListener?

    var isOpen: Bool { socket != nil }

    /// Returns the node's listeners, except the HTTP API and those whose address the user has changed.
    static func all(of node: ClusterNode) -> [ClientListener] {
        let contents = Files.bytes(node.configuration) ?? []
        return NodeConfiguration.listeners.compactMap { listener in
            let address = [listener.addressKey, listener.key].compactMap(\.self)
                .compactMap { NodeConfiguration.value($0, in: contents) }.joined(separator: ":")
            // These keys turn the listener off or move it.
            let section = listener.key.split(separator: ".").dropLast().joined(separator: ".")
            let isOverridden = [section, section + ".listener"].contains {
                NodeConfiguration.value($0, in: contents) != nil
            }
            guard listener.service != .http, !isOverridden, address == node.address(listener.service) else {
                return nil
            }
            return ClientListener(
                node: node.number, port: node.cluster.ports[listener.service, node.number],
                title: listener.title ?? (listener.service == .amqp ? "AMQP" : "AMQP over TLS"), key: listener)
        }
    }

    /// The setting that moves the node's own listener behind the relay.
    var setting: String {
        let host = "127.0.0.\(ClientRelayControl.host(of: node))"
        return key.addressKey.map { "\($0)=\(host)" } ?? "\(key.key)=\(host):\(port)"
    }

    mutating func openIfNodeListens(on loop: any EventLoop, accept: @escaping @Sendable (any Channel) throws -> Void) {
        guard !isOpen, !LoopbackSocket.isTaken(host: 1, port: port),
            LoopbackSocket.accepts(host: ClientRelayControl.host(of: node), port: port)
        else { return }
        socket = LoopbackSocket.listen(host: 1, port: port).map { RelayListener($0, on: loop, accept: accept) }
    }

    func close() { socket?.close() }
}

package import Gateway
import Primitives
import Topology

/// The adapters that serve a link's ends on its own node.
package struct LocalAdapters {
    let amqp091: any ProtocolAdapter.Type
    let amqp10: any ProtocolAdapter.Type

    package init(amqp091: any ProtocolAdapter.Type, amqp10: any ProtocolAdapter.Type) {
        self.amqp091 = amqp091
        self.amqp10 = amqp10
    }
}

/// Connects a link to one of this node's AMQP adapters without a network, so that a local end has the same permissions,
/// limits and flow control as any client. Bytes cross in a later turn of the event loop, never within a call.
final class LocalSocket: LinkSocket {
    /// The adapter's end.
    private final class Transport: ConnectionTransport {
        let socket: LocalSocket
        let principal: Principal?

        init(_ socket: LocalSocket, principal: Principal?) {
            self.socket = socket
            self.principal = principal
        }

        var waitingBytes: Int { socket.toLink.count }
        var isWritable: Bool { waitingBytes < LocalSocket.window }
        /// A link with a local target takes no new messages during an alarm.
        var freesMemoryByPublishing: Bool { true }

        func write(_ bytes: UnsafeRawBufferPointer) {
            socket.toLink.write(bytes)
            socket.scheduleTransfer()
        }

        func setReading(_ isOn: Bool) {
            socket.isBrokerReading = isOn
            socket.scheduleTransfer()
        }

        func close() {
            socket.isClosedByBroker = true
            socket.scheduleTransfer()
        }
    }

    /// The unread output at which the adapter is told to wait, and about the most input that it gets in one turn.
    private static let window = 1 << 20

    private let gateway: GatewayLoop
    private var delegate: (any LinkSocketDelegate)?
    private var adapter: (any ProtocolAdapter)?
    /// Each element holds whole frames, because a link writes nothing else.
    private var toBroker = Ring<Bytes>()
    private var toLink = ByteWriter()
    private var isBrokerReading = true
    private var isLinkReading = true
    private var isClosedByBroker = false
    private var isTransferScheduled = false

    init(
        _ uri: LinkURI, number: Int, adapters: LocalAdapters, on gateway: GatewayLoop,
        for delegate: any LinkSocketDelegate
    ) {
        self.gateway = gateway
        self.delegate = delegate
        let endpoints = ConnectionEndpoints(
            peerHost: "link", peerPort: number, host: "local", port: 0, origin: .loopback)
        let transport = Transport(self, principal: LocalSocket.principal(for: uri, gateway.node.topology))
        let type = uri.amqp10 == nil ? adapters.amqp091 : adapters.amqp10
        adapter = gateway.accept(type, transport: transport, endpoints: endpoints)
        gateway.node.schedule(after: .zero) { [self] in
            guard adapter == nil else { return self.delegate?.socketConnected() ?? () }
            self.delegate.take()?.socketFailed("this node accepts no more connections")
        }
    }

    /// The link's author was checked for access to the virtual host and the user. Nil if a password has to be checked.
    private static func principal(for uri: LinkURI, _ topology: Topology) -> Principal? {
        guard uri.password == nil else { return nil }
        if let user = uri.user { return Principal(name: user, tags: topology.user(user)?.tags ?? []) }
        let name = "warren-link"
        let fullPermissions = Permissions(user: name, vhost: uri.vhost ?? "/", configure: ".*", write: ".*", read: ".*")
        // The messages that a link moves keep their `user_id`.
        return Principal(name: name, tags: ["impersonator"], grants: .issued([fullPermissions], topics: []))
    }

    func write(_ bytes: UnsafeRawBufferPointer) {
        toBroker.append(Bytes(copying: bytes))
        scheduleTransfer()
    }

    func setReading(_ isOn: Bool) {
        isLinkReading = isOn
        scheduleTransfer()
    }

    func close() {
        delegate = nil
        scheduleTransfer()
    }

    private func scheduleTransfer() {
        guard !isTransferScheduled, adapter != nil else { return }
        isTransferScheduled = true
        gateway.node.schedule(after: .zero) { [self] in transferBytes() }
    }

    private func transferBytes() {
        guard let adapter else { return }
        if (isLinkReading || isClosedByBroker) && !toLink.isEmpty {
            let bytes = toLink.take()
            bytes.withUnsafeBytes { delegate?.socketReceived($0) }
            adapter.becameWritable()
        }
        isTransferScheduled = false
        var budget = LocalSocket.window
        while isBrokerReading, !isClosedByBroker, budget > 0, let bytes = toBroker.popFirst() {
            _ = bytes.withUnsafeBytes { adapter.receive($0) }
            budget -= bytes.count
        }
        gateway.node.setNeedsFlush()
        if delegate == nil || (isClosedByBroker && toLink.isEmpty) {
            self.adapter = nil
            toBroker.removeAll()
            adapter.disconnected()
            delegate.take()?.socketFailed("this node closed the link's connection")
        } else if budget <= 0 || isClosedByBroker || (isLinkReading && !toLink.isEmpty) {
            scheduleTransfer()
        }
    }
}

package import NIOCore
package import Primitives

/// Receives the events of a worker's own connections. All calls are made on the worker's event loop, and never from
/// inside a method of `WorkerConnections`.
package protocol WorkerConnectionsDelegate: AnyObject {
    func received(_ payload: Bytes, over route: PeerRoute)
    /// The connection can take more data again.
    func drained(_ route: PeerRoute)
    /// The connection has failed or could not be opened. Nothing more is sent or received over this route.
    func lost(_ route: PeerRoute, _ reason: PeerLinkDownReason)
}

/// One worker's data connections, to the worker with the same number on each peer.
///
/// `PeerLinks` handles admission and failure detection. Each connection here belongs to one peer link, is accepted only
/// from the process at its other end, and is never reopened. All methods must be called on the event loop.
package final class WorkerConnections {
    /// The first delay before a redial. The peer refuses connections until its worker has learned of the peer link.
    private static let redialDelay = TimeAmount.milliseconds(5)

    private final class Connection {
        let route: PeerRoute
        var attempt: PeerChannelHandler?
        var open: PeerChannelHandler?
        var unsentMessages: [Bytes] = []
        var unsentBytes = 0
        var timeout: Scheduled<Void>?
        var openingWatchdog = ConnectionWatchdog()
        var redialDelay = WorkerConnections.redialDelay

        init(_ route: PeerRoute) { self.route = route }
    }

    let configuration: PeerLinkConfiguration
    let heartbeats: HeartbeatService
    package weak var delegate: (any WorkerConnectionsDelegate)?
    private let worker: Int
    private let eventLoop: any EventLoop
    private var connections: [Connection] = []
    private var unauthenticated: [PeerChannelHandler] = []
    private var isStopped = false

    package init(
        worker: Int, configuration: PeerLinkConfiguration, heartbeats: HeartbeatService, eventLoop: any EventLoop
    ) {
        self.heartbeats = heartbeats
        self.worker = worker
        self.configuration = configuration
        self.eventLoop = eventLoop
    }

    // MARK: Opening and closing

    /// Closes the connection to a peer, and begins a new one if there is a route. Payloads can be sent at once.
    package func setRoute(_ route: PeerRoute?, to node: NodeID) {
        if let old = connection(to: node) { close(old) }
        guard let route, !isStopped else { return }
        invariant(route.peer.node == node, "a route replaces the connection to its own peer")
        let connection = Connection(route)
        connections.append(connection)
        awaitOpening(connection)
        dial(connection)
    }

    /// Times out a connection that does not open. Time during which either node is stalled does not count.
    private func awaitOpening(_ connection: Connection) {
        connection.timeout = eventLoop.assumeIsolated().scheduleTask(in: ConnectionWatchdog.delay) { [weak self] in
            guard let self, connection.open == nil, connections.contains(where: { $0 === connection }) else { return }
            if connection.openingWatchdog.tick(
                received: 0, isPeerResponsive: heartbeats.isResponsive(connection.route.peer.node))
            {
                fail(connection, .workerUnreachable)
            } else {
                awaitOpening(connection)
            }
        }
    }

    /// Takes over an accepted connection whose preamble has named this worker.
    package func adopt(_ descriptor: CInt) {
        guard !isStopped, unauthenticated.count < configuration.limits.unauthenticatedConnections else {
            return SystemSocket.close(descriptor)
        }
        let handler = makeHandler(dialling: nil)
        unauthenticated.append(handler)
        PeerConnector(configuration: configuration, eventLoop: eventLoop).adopt(descriptor, for: handler)
    }

    package func shutdown() {
        isStopped = true
        for handler in unauthenticated { handler.close(nil) }
        unauthenticated = []
        for connection in connections { close(connection, .stopping) }
    }

    private func connection(to node: NodeID) -> Connection? { connections.first { $0.route.peer.node == node } }

    private func dial(_ connection: Connection) {
        guard let address = connection.route.address, connections.contains(where: { $0 === connection }) else { return }
        let handler = makeHandler(dialling: connection.route)
        connection.attempt = handler
        PeerConnector(configuration: configuration, eventLoop: eventLoop)
            .dial(address, preamble: PeerPreamble.bytes(worker: worker), for: handler)
    }

    private func makeHandler(dialling route: PeerRoute?) -> PeerChannelHandler {
        var randomness = SystemRandomNumberGenerator()
        // The cluster ID is omitted, because the handshake of the peer link's main connection has checked it.
        var parameters = configuration.parameters(
            .worker, cluster: nil, attempt: route?.attempt ?? 0, using: &randomness)
        parameters.workerCode = UInt16(worker)
        let target = route?.peer.node
        let handshake = target.map { PeerHandshake(dialling: $0, parameters) } ?? PeerHandshake(accepting: parameters)
        return PeerChannelHandler(owner: self, number: 0, target: target, handshake: handshake, remoteHost: nil)
    }

    private func close(_ connection: Connection, _ closeReason: PeerCloseReason = .closing) {
        connections.removeAll { $0 === connection }
        connection.timeout?.cancel()
        connection.attempt?.close(nil)
        connection.open?.close(closeReason)
    }

    private func fail(_ connection: Connection, _ reason: PeerLinkDownReason) {
        guard connections.contains(where: { $0 === connection }) else { return }
        close(connection)
        eventLoop.assumeIsolated().execute { self.delegate?.lost(connection.route, reason) }
    }

    // MARK: Sending

    /// Buffers a message, which the next `flush` sends.
    package func send(_ payload: Bytes, to node: NodeID) {
        guard let connection = connection(to: node) else { return }
        if isBackedUp(connection),
            connection.open?.bufferedBytes ?? connection.unsentBytes > configuration.limits.outboundBytes
                || connection.open?.chargeBudget() == false
        {
            return fail(connection, .overflow)
        }
        guard let handler = connection.open else {
            connection.unsentMessages.append(payload)
            connection.unsentBytes += payload.count
            return
        }
        handler.send(payload, [], count: payload.count)
    }

    /// Writes all buffered messages to the sockets, and returns the routes whose connections are backed up.
    package func flush() -> [PeerRoute] {
        for connection in connections { connection.open?.flush() }
        return connections.filter(isBackedUp).map(\.route)
    }

    private func isBackedUp(_ connection: Connection) -> Bool {
        connection.open?.isBackedUp ?? (connection.unsentBytes > configuration.limits.backedUpBytes)
    }

    package var traffic: [(peer: NodeID, traffic: PeerTraffic)] {
        connections.compactMap { connection in connection.open.map { (connection.route.peer.node, $0.traffic) } }
    }
}

extension WorkerConnections: PeerConnectionOwner {
    var bootstrap: Bytes { Bytes() }

    func refusal(of peer: AuthenticatedPeer, on handler: PeerChannelHandler) -> PeerRefusal? {
        guard let connection = connection(to: peer.identity.node), connection.route.peer == peer.identity,
            connection.open == nil, peer.workerCode == worker,
            handler.target == nil ? connection.route.attempt == peer.attempt : connection.attempt === handler
        else { return PeerRefusal(.stale, "the worker's connection belongs to no open link") }
        return nil
    }

    func refused(_ refusal: PeerRefusal) {}

    func handshakeFailed(_ handler: PeerChannelHandler, _ reason: String) {
        unauthenticated.removeAll { $0 === handler }
        guard let connection = connections.first(where: { $0.attempt === handler }) else { return }
        connection.attempt = nil
        eventLoop.assumeIsolated().scheduleTask(in: connection.redialDelay) { [weak self] in self?.dial(connection) }
        connection.redialDelay = min(connection.redialDelay * 2, ConnectionWatchdog.delay)
    }

    func linkOpened(_ handler: PeerChannelHandler, _ peer: AuthenticatedPeer, bootstrap: Bytes) {
        unauthenticated.removeAll { $0 === handler }
        // Check again, because the peer link may have been replaced during the handshake.
        guard refusal(of: peer, on: handler) == nil, let connection = connection(to: peer.identity.node) else {
            return handler.close(.closing)
        }
        connection.timeout?.cancel()
        connection.attempt = nil
        connection.open = handler
        for payload in connection.unsentMessages { handler.send(payload, [], count: payload.count) }
        connection.unsentMessages = []
        connection.unsentBytes = 0
        handler.flush()
        if !handler.isBackedUp { delegate?.drained(connection.route) }
    }

    func linkLost(_ handler: PeerChannelHandler, _ peer: AuthenticatedPeer, _ reason: PeerLinkDownReason) {
        if let connection = connections.first(where: { $0.open === handler }) { fail(connection, reason) }
    }

    func received(_ payload: Bytes, from node: NodeID) {
        if let route = connection(to: node)?.route { delegate?.received(payload, over: route) }
    }

    func receivedAll(from node: NodeID) {}

    func peerLinkDrained(_ node: NodeID) {
        if let route = connection(to: node)?.route { delegate?.drained(route) }
    }
}

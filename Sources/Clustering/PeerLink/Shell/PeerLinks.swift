package import Logging
package import NIOCore
package import Primitives

/// The bytes of the connections to one peer.
package struct PeerTraffic: Hashable, Sendable {
    /// Waiting for the sockets.
    package var buffered = 0
    package var sent: UInt64 = 0
    package var received: UInt64 = 0

    package static func += (sum: inout PeerTraffic, other: PeerTraffic) {
        sum.buffered += other.buffered
        sum.sent += other.sent
        sum.received += other.received
    }
}

/// The state of one peer, for display.
package struct PeerStatus: Hashable, Sendable {
    package var endpoint: PeerEndpoint
    package var liveness: LivenessStatus
    /// Time since its last sign of life.
    package var silence: Interval
    /// The peer at the other end of the open link; nil without one.
    package var linked: PeerIdentity?
    package var traffic: PeerTraffic
    /// Why the last attempt to connect failed, while there is no link.
    package var lastError: String?
    /// The peer's `cluster.failure_timeout`, if its heartbeats report it.
    package var failureTimeout: Interval?
}

/// The node's links to its peers: one data connection each, on one event loop, beside the heartbeats.
///
/// Everything is called on the loop. Of two nodes the lower dials; a node that has just started is noticed by its
/// heartbeats, so that the other need not wait to dial it. Messages arrive in order and once, or not at all when the
/// link goes down: whoever sends keeps what must not be lost.
package final class PeerLinks {
    struct Peer {
        var endpoint: PeerEndpoint
        /// The open connection.
        var link: PeerChannelHandler?
        /// When the last one was opened.
        var linkedAt = Instant.zero
        /// The dial under way.
        var attempt: PeerChannelHandler?
        /// Where the last dial went.
        var dialled: PeerAddress?
        var backoff: Backoff
        var redial: Scheduled<Void>?
        /// Looks from time to time, while the node is suspected, whether it has become silent.
        var watch: Scheduled<Void>?
        var lastError: String?
    }

    /// What the links were made with; from `start` on with the port that is listened on.
    package private(set) var configuration: PeerLinkConfiguration
    /// The loop that everything is called on.
    package let eventLoop: any EventLoop
    /// Told of everything; must outlive the links or be nil.
    package weak var delegate: (any PeerLinksDelegate)?
    /// What each peer is told at the end of the handshake, at most 64 KiB: this node's view of the cluster.
    package var bootstrap = Bytes()
    /// The cluster this node belongs to; set it once it was bootstrapped.
    package var cluster: ClusterID? {
        didSet { heartbeats.setCluster(cluster) }
    }

    let logger: Logger
    package let heartbeats: HeartbeatService
    /// Sorted by node.
    var peers: [Peer] = []
    /// Accepted connections that have not proved who they are.
    var unauthenticated: [PeerChannelHandler] = []
    var randomness = SystemRandomNumberGenerator()
    var order = ConnectionOrder()
    var isStopped = false
    private var needsFlush = false

    /// - Parameters:
    ///   - eventLoop: of a `MultiThreadedEventLoopGroup`; all methods are called on it.
    ///   - otherLoops: loops whose turns are watched as well.
    package init(
        configuration: PeerLinkConfiguration, eventLoop: any EventLoop, otherLoops: [any EventLoop] = [],
        sources: HeartbeatSources, logger: Logger
    ) {
        precondition(!configuration.secrets.isEmpty)
        self.configuration = configuration
        self.eventLoop = eventLoop
        self.logger = logger
        cluster = configuration.cluster
        heartbeats = HeartbeatService(
            configuration: configuration, sources: sources, eventLoops: [eventLoop] + otherLoops, logger: logger)
        for endpoint in configuration.peers { insert(endpoint) }
    }

    private func insert(_ endpoint: PeerEndpoint) {
        guard endpoint.node != configuration.identity.node, index(of: endpoint.node) == nil else { return }
        let limits = configuration.limits
        let backoff = Backoff(minimum: limits.minimumBackoff, maximum: limits.maximumBackoff)
        let position = peers.firstIndex { $0.endpoint.node > endpoint.node } ?? peers.count
        peers.insert(Peer(endpoint: endpoint, backoff: backoff), at: position)
    }

    /// Listens, and begins to dial.
    ///
    /// - Parameter workerConnection: is given each accepted connection of a worker, on another thread.
    /// - Returns: the port listened on.
    /// - Throws: `SocketFailure` when the address cannot be resolved or bound.
    @discardableResult
    package func start(workerConnection: (@Sendable (CInt, Int) -> Void)? = nil) throws(SocketFailure) -> UInt16 {
        eventLoop.preconditionInEventLoop()
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        let eventLoop = eventLoop
        var handlers = HeartbeatService.Handlers(
            notify: { eventLoop.execute { bound.value.deliverVerdicts() } },
            dataConnection: { descriptor in eventLoop.execute { bound.value.adopt(descriptor) } })
        if let workerConnection { handlers.workerConnection = workerConnection }
        let port = try heartbeats.start(handlers)
        configuration.listen.port = port
        for index in peers.indices { dial(index) }
        return port
    }

    /// Says farewell to all peers, closes everything and ends the heartbeat thread; the future is done when it has
    /// ended.
    package func shutdown() -> EventLoopFuture<Void> {
        eventLoop.preconditionInEventLoop()
        let promise = eventLoop.makePromise(of: Void.self)
        guard !isStopped else {
            promise.succeed()
            return promise.futureResult
        }
        isStopped = true
        for handler in unauthenticated { handler.close(nil) }
        unauthenticated.removeAll()
        for node in peers.map(\.endpoint.node) {
            guard let index = index(of: node) else { continue }
            peers[index].redial?.cancel()
            peers[index].watch?.cancel()
            peers[index].attempt?.close(nil)
            close(index, .shutdown, closeReason: .stopping)
        }
        heartbeats.stop { promise.succeed() }
        return promise.futureResult
    }

    // MARK: - Sending

    /// Gathers one message for `node`: `payload` and then `parts`, without a boundary; it leaves with the next `flush`.
    ///
    /// - Returns: false when there is no link, or the message is longer than `PeerLinkLimits.messageBytes`.
    @discardableResult
    package func send(_ payload: Bytes, followedBy parts: [Bytes] = [], to node: NodeID) -> Bool {
        guard let index = index(of: node), let link = peers[index].link else { return false }
        var count = payload.count
        for part in parts { count += part.count }
        guard count <= configuration.limits.messageBytes else {
            logger.error("a message of \(count) bytes to \(name(of: node)) exceeds the size limit and was not sent")
            return false
        }
        if link.isBackedUp && link.bufferedBytes + count > configuration.limits.outboundBytes {
            overflow(node, link)
            return false
        }
        link.send(payload, parts, count: count)
        needsFlush = true
        return true
    }

    /// Hands everything gathered to the sockets, with one system call per peer.
    package func flush() {
        guard needsFlush else { return }
        needsFlush = false
        for index in peers.indices { peers[index].link?.flush() }
    }

    /// Whether more than `PeerLinkLimits.backedUpBytes` wait for the node's socket: time to send only what is small and
    /// urgent. `peerLinkDrained` tells when it is over.
    package func isBackedUp(_ node: NodeID) -> Bool {
        guard let index = index(of: node), let link = peers[index].link else { return false }
        return link.isBackedUp
    }

    /// Resets a link of which nothing can be dropped and that cannot hold more; reported outside of the caller's call.
    private func overflow(_ node: NodeID, _ link: PeerChannelHandler) {
        let bound = NIOLoopBound((self, link), eventLoop: eventLoop)
        eventLoop.execute {
            let (links, link) = bound.value
            guard let index = links.index(of: node), links.peers[index].link === link else { return }
            links.close(index, .overflow, closeReason: nil)
            links.dial(index)
        }
    }

    // MARK: - Queries

    /// Whether messages can be sent to `node`.
    package func isLinked(_ node: NodeID) -> Bool { index(of: node).map { peers[$0].link != nil } ?? false }

    /// Where a peer is looked for.
    package func endpoint(of node: NodeID) -> PeerEndpoint? { index(of: node).map { peers[$0].endpoint } }

    /// Who is at the other end of the open link to `node`.
    package func linkedPeer(_ node: NodeID) -> PeerIdentity? {
        index(of: node).flatMap { peers[$0].link?.peer?.identity }
    }

    /// Returns the route for the workers' connections of the open link; nil unless both nodes have the same layout.
    package func route(to node: NodeID) -> PeerRoute? {
        guard let index = index(of: node), let link = peers[index].link, let peer = link.peer,
            configuration.workers > 0, peer.lane == configuration.layout
        else { return nil }
        guard link.target != nil else { return PeerRoute(peer: peer.identity, attempt: peer.attempt) }
        return PeerRoute(peer: peer.identity, attempt: link.number, address: peers[index].dialled)
    }

    /// The features that both ends of the open link to `node` announced; nil without a link.
    package func features(of node: NodeID) -> UInt64? { index(of: node).flatMap { peers[$0].link?.peer?.features } }

    package func liveness(of node: NodeID) -> LivenessStatus { heartbeats.status(of: node) }

    package func incarnation(of node: NodeID) -> Incarnation? { heartbeats.incarnation(of: node) }

    /// The last heartbeat of the node's newest process, with its digest.
    package func lastHeartbeat(of node: NodeID) -> Heartbeat? { heartbeats.lastHeartbeat(of: node) }

    /// What the last processes on a store said to be durable in its log, as far as they were heard; ascending.
    package func frames(of store: StoreID) -> [ProcessFrame] { heartbeats.frames(of: store) }

    /// Whether a process has called less of its log durable than it had before.
    package func isRewound(_ process: PeerIdentity) -> Bool { heartbeats.isRewound(process) }

    /// The state of all peers, ascending by node.
    package func snapshot() -> [PeerStatus] {
        peers.map { peer in
            PeerStatus(
                endpoint: peer.endpoint, liveness: heartbeats.status(of: peer.endpoint.node),
                silence: heartbeats.silence(of: peer.endpoint.node),
                linked: peer.link?.peer?.identity, traffic: peer.link?.traffic ?? PeerTraffic(),
                lastError: peer.lastError,
                failureTimeout: lastHeartbeat(of: peer.endpoint.node)?.failureTimeout)
        }
    }

    // MARK: - Membership

    /// Adds a peer, or changes its address, which takes effect with the next dial.
    package func add(_ endpoint: PeerEndpoint) {
        guard endpoint.node != configuration.identity.node else { return }
        if let index = index(of: endpoint.node) { peers[index].endpoint = endpoint } else { insert(endpoint) }
        heartbeats.add(endpoint)
        if let index = index(of: endpoint.node) { dial(index) }
    }

    /// Forgets a peer and closes its link.
    package func remove(_ node: NodeID) {
        guard let index = index(of: node) else { return }
        peers[index].redial?.cancel()
        peers[index].watch?.cancel()
        peers[index].attempt?.close(nil)
        heartbeats.remove(node)
        close(index, .closed, closeReason: .closing)
        if let index = self.index(of: node) { peers.remove(at: index) }
    }

    func index(of node: NodeID) -> Int? { peers.firstIndex { $0.endpoint.node == node } }
}

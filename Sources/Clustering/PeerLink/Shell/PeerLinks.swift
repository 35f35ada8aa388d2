package import Logging
package import NIOCore
import NodeTypes
package import Primitives

package struct PeerTraffic: Hashable, Sendable {
    /// The bytes that are waiting to be written to the sockets.
    package var buffered = 0
    package var sent: UInt64 = 0
    package var received: UInt64 = 0

    package static func += (sum: inout PeerTraffic, other: PeerTraffic) {
        sum.buffered += other.buffered
        sum.sent += other.sent
        sum.received += other.received
    }
}

package struct PeerStatus: Hashable, Sendable {
    package var endpoint: PeerEndpoint
    package var liveness: LivenessStatus
    /// The time since the peer was last heard from.
    package var silence: Interval
    /// The identity of the connected process; nil while the peer link is down.
    package var linked: PeerIdentity?
    package var traffic: PeerTraffic
    /// Why the last attempt to connect failed, while the peer link is down.
    package var lastError: String?
    /// The peer's `cluster.failure_timeout`, if its heartbeats report it.
    package var failureTimeout: Interval?
}

/// The node's peer links: one data connection to each peer, all on one event loop, separate from the heartbeats.
///
/// All methods must be called on that loop. The node with the lower ID dials, and skips its backoff when heartbeats
/// show that the peer has started. Messages arrive in order and at most once. They can be lost when a peer link goes
/// down, so the sender must keep what it may need to send again.
package final class PeerLinks {
    struct Peer {
        var endpoint: PeerEndpoint
        /// The open connection.
        var link: PeerChannelHandler?
        /// When the most recent connection opened.
        var linkedAt = Instant.zero
        /// The outgoing connection that is being opened.
        var attempt: PeerChannelHandler?
        var dialled: PeerAddress?
        var backoff: Backoff
        var redial: Scheduled<Void>?
        /// A timer that closes the connection if the peer stays suspected and silent.
        var watch: Scheduled<Void>?
        var lastError: String?
    }

    /// The peer link settings. `start` fills in the actual listening port.
    package private(set) var configuration: PeerLinkConfiguration
    /// The event loop on which all methods must be called.
    package let eventLoop: any EventLoop
    package weak var delegate: (any PeerLinksDelegate)?
    /// This node's view of the cluster, which is sent to each peer at the end of the handshake. At most 64 KiB.
    package var bootstrap = Bytes()
    /// This node's cluster. Set it once the cluster is bootstrapped.
    package var cluster: ClusterID? {
        didSet { heartbeats.setCluster(cluster) }
    }

    let logger: Logger
    package let heartbeats: HeartbeatService
    /// Sorted by node.
    var peers: [Peer] = []
    /// The accepted connections whose handshake has not finished.
    var unauthenticated: [PeerChannelHandler] = []
    var randomness = SystemRandomNumberGenerator()
    var order = ConnectionOrder()
    var isStopped = false
    private var needsFlush = false

    /// - Parameters:
    ///   - eventLoop: of a `MultiThreadedEventLoopGroup`; all methods are called on it.
    ///   - otherLoops: further event loops to monitor for stalls.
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

    /// Starts to listen for peers and to dial them.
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

    /// Announces the shutdown and closes all connections. The future completes when the heartbeat thread has ended.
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

    /// Buffers one message for `node`, the concatenation of `payload` and `parts`. The next `flush` sends it.
    ///
    /// - Returns: false if the peer link is down or overflows, or the message exceeds `PeerLinkLimits.messageBytes`.
    @discardableResult
    package func send(_ payload: Bytes, followedBy parts: [Bytes] = [], to node: NodeID) -> Bool {
        guard let index = index(of: node), let link = peers[index].link, !link.hasOverflowed else { return false }
        var count = payload.count
        for part in parts { count += part.count }
        guard count <= configuration.limits.messageBytes else {
            logger.error("a message of \(count) bytes to \(name(of: node)) exceeds the size limit and was not sent")
            overflow(node, link)
            return false
        }
        if link.isBackedUp, link.bufferedBytes + count > configuration.limits.outboundBytes || !link.chargeBudget() {
            overflow(node, link)
            return false
        }
        link.send(payload, parts, count: count)
        needsFlush = true
        return true
    }

    /// Writes all buffered messages to the sockets, with one system call per peer.
    package func flush() {
        guard needsFlush else { return }
        needsFlush = false
        for index in peers.indices { peers[index].link?.flush() }
    }

    /// Whether more than `PeerLinkLimits.backedUpBytes` are waiting to be sent to the node. If so, send only small,
    /// urgent messages until `peerLinkDrained` is called.
    package func isBackedUp(_ node: NodeID) -> Bool {
        guard let index = index(of: node), let link = peers[index].link else { return false }
        return link.isBackedUp
    }

    /// Resets a peer link that has dropped a message, because senders repeat messages only after a reset. The reset is
    /// deferred, so that `send` never calls the delegate.
    private func overflow(_ node: NodeID, _ link: PeerChannelHandler) {
        link.hasOverflowed = true
        let bound = NIOLoopBound((self, link), eventLoop: eventLoop)
        eventLoop.execute {
            let (links, link) = bound.value
            guard let index = links.index(of: node), links.peers[index].link === link else { return }
            links.close(index, .overflow, closeReason: nil)
            links.dial(index)
        }
    }

    // MARK: - Queries

    package func isLinked(_ node: NodeID) -> Bool { index(of: node).map { peers[$0].link != nil } ?? false }

    package func endpoint(of node: NodeID) -> PeerEndpoint? { index(of: node).map { peers[$0].endpoint } }

    /// Returns the identity of the connected process of `node`; nil while the peer link is down.
    package func linkedPeer(_ node: NodeID) -> PeerIdentity? {
        index(of: node).flatMap { peers[$0].link?.peer?.identity }
    }

    /// Returns what worker threads need to connect directly to `node`; nil unless both nodes have the same workers.
    package func route(to node: NodeID) -> PeerRoute? {
        guard let index = index(of: node), let link = peers[index].link, let peer = link.peer,
            configuration.workers > 0, peer.workerCode == configuration.layout
        else { return nil }
        guard link.target != nil else { return PeerRoute(peer: peer.identity, attempt: peer.attempt) }
        return PeerRoute(peer: peer.identity, attempt: link.number, address: peers[index].dialled)
    }

    /// Returns the feature bits that both this node and `node` announced; nil while the peer link is down.
    package func features(of node: NodeID) -> UInt64? { index(of: node).flatMap { peers[$0].link?.peer?.features } }

    package func liveness(of node: NodeID) -> LivenessStatus { heartbeats.status(of: node) }

    /// Returns the last heartbeat from the node's newest process.
    package func lastHeartbeat(of node: NodeID) -> Heartbeat? { heartbeats.lastHeartbeat(of: node) }

    /// Returns the highest durable log frame that each recent process on a data directory reported, oldest first.
    package func frames(of directoryID: DirectoryID) -> [ProcessLogPosition] { heartbeats.frames(of: directoryID) }

    /// Whether a process has reported a lower durable log position than in an earlier heartbeat.
    package func isRolledBack(_ process: PeerIdentity) -> Bool { heartbeats.isRolledBack(process) }

    /// Whether a peer's port accepts connections, which it also does while its process is frozen.
    package func isListening(_ node: NodeID) -> Bool { heartbeats.withShared { $0.listening.contains(node) } }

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

package import Logging
package import NIOCore
package import Primitives
import Synchronization

/// What heartbeats tell of this node, asked for by the heartbeat thread before each beat; must be quick and
/// thread-safe.
package struct HeartbeatSources: Sendable {
    /// Age of the oldest unfinished fdatasync at the given time; zero when none is under way.
    package var diskAge: @Sendable (Instant) -> Interval
    /// Digest of the groups that this node leads and the given peer follows, with their terms.
    package var digest: @Sendable (NodeID) -> UInt64
    /// The last frame of the log that is on the disk; 0 for none.
    package var frame: @Sendable () -> UInt64
    /// The system's wall clock; nil for one that is not told of.
    package var wall: @Sendable () -> WallTime?

    package init(
        diskAge: @escaping @Sendable (Instant) -> Interval = { _ in .zero },
        digest: @escaping @Sendable (NodeID) -> UInt64 = { _ in 0 },
        frame: @escaping @Sendable () -> UInt64 = { 0 }, wall: @escaping @Sendable () -> WallTime? = { nil }
    ) {
        self.diskAge = diskAge
        self.digest = digest
        self.frame = frame
        self.wall = wall
    }
}

/// The node's heartbeats and its listener, on a thread of their own: a busy event loop neither delays a heartbeat nor
/// blinds the detector.
///
/// Each node dials every peer and sends its heartbeats on that connection; it hears the peer's on the one it accepted.
/// The thread owns the listening socket, reads each accepted connection's preamble, keeps the heartbeat connections and
/// hands the data connections over. Verdicts collect until `takeVerdicts`; `notify` is called, from any thread, when
/// the first one is waiting.
package final class HeartbeatService: Sendable {
    /// What the thread and the callers share.
    struct Shared {
        var liveness: NodeLiveness
        var verdicts: [LivenessVerdict] = []
        /// Nodes that proved who they are, and about which the owner is to be asked.
        var unknownPeers: [AuthenticatedPeer] = []
        /// What the owner has refused, by data directory.
        var refusals: [StoreID: Refused] = [:]
        /// A peer says that this process does not count any more.
        var refusal: PeerRefusal?
        /// Whether somebody was told of the verdicts that wait.
        var isNotified = false
        var cluster: ClusterID?
        var peers: [PeerEndpoint]
        /// Counts changes of `peers` and `refusals`.
        var generation = 0
        /// Of each peer, for both kinds of connection.
        var candidates: [NodeID: DialCandidates]
        /// Names that are being looked up.
        var lookups: Set<String> = []
        /// Names that stood for nothing when they were looked up last.
        var unknownNames: Set<String> = []
        /// The durable frames that the peers' heartbeats have reported.
        var frameTracker = DurableFrameTracker()
        /// Nodes to dial without waiting for the back-off.
        var urgentDials: [NodeID] = []
        var isStopping = false

        var hasEvents: Bool { !verdicts.isEmpty || !unknownPeers.isEmpty || refusal != nil }

        /// What the owner said against this process. Another one on the same directory is judged anew: it may have been
        /// upgraded.
        func refusal(of peer: PeerIdentity) -> PeerRefusal? {
            guard let refused = refusals[peer.store], refused.incarnation == peer.incarnation else { return nil }
            return refused.refusal
        }

        /// Of each node the newest counts, so that there are no more than nodes with the secret.
        mutating func note(stranger: AuthenticatedPeer) {
            unknownPeers.removeAll { $0.identity.node == stranger.identity.node }
            unknownPeers.append(stranger)
        }

        /// Only what is said for good counts, and most of all that the data directory does not.
        mutating func note(_ reason: PeerRefusal) {
            if reason.needsAction || (reason.known != nil && refusal == nil) { refusal = reason }
        }
    }

    struct Refused: Hashable {
        var incarnation: Incarnation
        var refusal: PeerRefusal
    }

    package struct Handlers: Sendable {
        /// Verdicts are waiting.
        package var notify: @Sendable () -> Void
        /// A data connection, its preamble read; the receiver owns the descriptor.
        package var dataConnection: @Sendable (CInt) -> Void
        /// The same for a worker's connection, with the worker's number.
        package var workerConnection: @Sendable (CInt, Int) -> Void = { descriptor, _ in SystemSocket.close(descriptor)
        }

        package init(
            notify: @escaping @Sendable () -> Void, dataConnection: @escaping @Sendable (CInt) -> Void
        ) {
            self.notify = notify
            self.dataConnection = dataConnection
        }
    }

    let configuration: PeerLinkConfiguration
    let sources: HeartbeatSources
    let logger: Logger
    /// The loops whose turns are watched.
    let eventLoops: [any EventLoop]
    private let state: Mutex<Shared>
    private let wakeUp: WakePipe

    package init(
        configuration: PeerLinkConfiguration, sources: HeartbeatSources, eventLoops: [any EventLoop], logger: Logger
    ) {
        self.configuration = configuration
        self.sources = sources
        self.eventLoops = eventLoops
        self.logger = logger
        var peers: [PeerEndpoint] = []
        for peer in configuration.peers where peer.node != configuration.identity.node {
            if !peers.contains(where: { $0.node == peer.node }) { peers.append(peer) }
        }
        let liveness = NodeLiveness(
            configuration: configuration.liveness, nodes: peers.map(\.node), now: MonotonicClock.now())
        let candidates = Dictionary(uniqueKeysWithValues: peers.map { ($0.node, DialCandidates($0.address)) })
        state = Mutex(Shared(liveness: liveness, cluster: configuration.cluster, peers: peers, candidates: candidates))
        wakeUp = WakePipe()
    }

    /// Binds the listener and starts the thread; call once.
    ///
    /// - Returns: the port listened on.
    /// - Throws: `SocketFailure` when the address cannot be resolved or bound.
    package func start(_ handlers: Handlers) throws(SocketFailure) -> UInt16 {
        var bound = configuration.listen
        bound.port = configuration.bindPort ?? bound.port
        let listener = try SystemSocket.listen(for: bound)
        let actualPort = configuration.bindPort == nil ? SocketAddressBytes(boundTo: listener)?.port : nil
        let port = actualPort ?? configuration.listen.port
        let start = HeartbeatThread.Start(
            service: self, handlers: handlers, listener: listener, port: port, wakeUp: wakeUp)
        let failure = HeartbeatThread.spawn(start)
        guard failure == 0 else {
            SystemSocket.close(listener)
            throw SocketFailure(operation: "pthread_create", errno: failure)
        }
        return port
    }

    /// Says farewell to all peers and ends the thread, which calls `completion` last. The event loops must live until
    /// then.
    package func stop(_ completion: @escaping @Sendable () -> Void) {
        stopped.withLock { $0 = completion }
        withShared { $0.isStopping = true }
        wake()
    }

    private let stopped = Mutex<(@Sendable () -> Void)?>(nil)

    func finished() { stopped.withLock { $0 }?() }

    // MARK: - Evidence from the data links

    /// A data connection with an authenticated peer opened.
    func connected(_ peer: AuthenticatedPeer, _ opening: DialCandidates.Opening) {
        opened(.data, peer, opening)
        withShared { $0.urgentDials.append(peer.identity.node) }
        wake()
    }

    /// A data connection ended without a farewell.
    package func linkReset(_ node: NodeID, _ incarnation: Incarnation) {
        let now = MonotonicClock.now()
        withShared { $0.liveness.linkReset(node, incarnation, now: now, into: &$0.verdicts) }
    }

    /// A peer said on a data connection that it stops.
    package func stopping(_ node: NodeID, _ incarnation: Incarnation) {
        let now = MonotonicClock.now()
        withShared { $0.liveness.stopping(node, incarnation, now: now, into: &$0.verdicts) }
    }

    // MARK: - Queries and changes, from any thread

    /// What the owner says of a process that has proved who it is, peer or stranger: with a refusal its heartbeat
    /// connections are closed, and refused from now on; nil takes that back.
    package func judge(_ peer: PeerIdentity, _ refusal: PeerRefusal?) {
        let refused = refusal.map { Refused(incarnation: peer.incarnation, refusal: $0) }
        let hasChanged = withShared { shared in
            let known = shared.refusals[peer.store]
            guard known != refused, (known?.incarnation ?? peer.incarnation) <= peer.incarnation else { return false }
            shared.refusals[peer.store] = refused
            shared.generation += 1
            return true
        }
        if hasChanged { wake() }
    }

    /// What a peer has said since the last call against this process for good.
    package func takeRefusal() -> PeerRefusal? {
        withShared { shared in
            defer { shared.refusal = nil }
            return shared.refusal
        }
    }

    /// The nodes that have proved who they are since the last call, and are no peers or were refused before.
    package func takeUnknownPeers() -> [AuthenticatedPeer] {
        withShared { shared in
            defer { shared.unknownPeers.removeAll() }
            return shared.unknownPeers
        }
    }

    /// What changed since the last call, in order.
    package func takeVerdicts() -> [LivenessVerdict] {
        withShared { shared in
            let verdicts = shared.verdicts
            shared.verdicts.removeAll()
            shared.isNotified = false
            return verdicts
        }
    }

    package func status(of node: NodeID) -> LivenessStatus { withShared { $0.liveness.status(of: node) } }

    /// The newest incarnation of the node that proved itself.
    package func incarnation(of node: NodeID) -> Incarnation? { withShared { $0.liveness.incarnation(of: node) } }

    /// The last heartbeat of the node's newest process: its digest and its reported ages.
    package func lastHeartbeat(of node: NodeID) -> Heartbeat? { withShared { $0.liveness.report(of: node) } }

    /// What the last processes on a store said to be durable in its log, as far as they were heard; ascending.
    package func frames(of store: StoreID) -> [ProcessFrame] { withShared { $0.frameTracker.frames(of: store) } }

    /// Whether a process has called less of its log durable than it had before.
    package func isRewound(_ process: PeerIdentity) -> Bool { withShared { $0.frameTracker.isRewound(process) } }

    func isResponsive(_ node: NodeID) -> Bool {
        let now = MonotonicClock.now()
        return withShared { $0.liveness.isResponsive(node, now: now) }
    }

    /// Time since the node's last sign of life.
    package func silence(of node: NodeID) -> Interval {
        let now = MonotonicClock.now()
        return withShared { $0.liveness.silence(of: node, now: now) }
    }

    /// The cluster was founded: from now on it is checked.
    package func setCluster(_ cluster: ClusterID?) { withShared { $0.cluster = cluster } }

    /// Begins to dial and to watch a peer.
    package func add(_ peer: PeerEndpoint) {
        guard peer.node != configuration.identity.node else { return }
        let now = MonotonicClock.now()
        withShared { shared in
            shared.peers.removeAll { $0.node == peer.node }
            shared.peers.append(peer)
            shared.candidates[peer.node, default: DialCandidates(peer.address)].configured = peer.address
            shared.liveness.add(peer.node, now: now)
            shared.generation += 1
        }
        wake()
    }

    /// Forgets a peer and closes its connections.
    package func remove(_ node: NodeID) {
        withShared { shared in
            shared.peers.removeAll { $0.node == node }
            shared.candidates[node] = nil
            shared.liveness.remove(node)
            shared.generation += 1
        }
        wake()
    }

    func withShared<R>(_ body: (inout Shared) -> sending R) -> sending R { state.withLock { body(&$0) } }

    func wake() { wakeUp.wake() }
}

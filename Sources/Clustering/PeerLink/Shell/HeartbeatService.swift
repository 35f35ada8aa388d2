package import Logging
package import NIOCore
package import NodeTypes
package import Primitives
import Synchronization

/// Supplies the values that heartbeats report. Called before each heartbeat, so each must be quick and thread-safe.
package struct HeartbeatSources: Sendable {
    /// Age of the oldest unfinished fdatasync at the given time; zero when none is under way.
    package var pendingSyncTime: @Sendable (Instant) -> Interval
    /// Digest of the groups that this node leads and the given peer follows, with their terms.
    package var digest: @Sendable (NodeID) -> UInt64
    /// Returns the number of the last durable log frame, or 0 if there is none.
    package var frame: @Sendable () -> UInt64
    /// Returns the wall clock time.
    package var wall: @Sendable () -> WallTime

    package init(
        pendingSyncTime: @escaping @Sendable (Instant) -> Interval = { _ in .zero },
        digest: @escaping @Sendable (NodeID) -> UInt64 = { _ in 0 },
        frame: @escaping @Sendable () -> UInt64 = { 0 }, wall: @escaping @Sendable () -> WallTime = { .zero }
    ) {
        self.pendingSyncTime = pendingSyncTime
        self.digest = digest
        self.frame = frame
        self.wall = wall
    }
}

/// Runs the node's heartbeats and its peer listener on a dedicated thread. A busy event loop therefore delays neither
/// heartbeats nor failure detection.
///
/// Each node dials every peer and sends heartbeats on that connection. It receives the peer's heartbeats on the
/// connection that it accepted. The thread owns the listening socket and reads each accepted connection's preamble. It
/// keeps heartbeat connections, and passes data connections to the event loops. Verdicts accumulate until
/// `takeVerdicts`. `notify` is called, from any thread, when the first one is waiting.
package final class HeartbeatService: Sendable {
    /// The state that the heartbeat thread shares with other threads, under a lock.
    struct Shared {
        var liveness: NodeLiveness
        var verdicts: [LivenessVerdict] = []
        /// Authenticated nodes that are unknown or were refused, and whose admission the delegate must decide.
        var unknownPeers: [AuthenticatedPeer] = []
        /// The processes that the delegate has refused, by data directory.
        var refusals: [DirectoryID: Refused] = [:]
        var refusal: PeerRefusal?
        /// Whether `notify` has already been called for the pending events.
        var isNotified = false
        var cluster: ClusterID?
        var peers: [PeerEndpoint]
        /// Counts changes of `peers` and `refusals`.
        var generation = 0
        /// The addresses to dial for each peer, for both heartbeat and data connections.
        var candidates: [NodeID: DialCandidates]
        /// The protocol version of each peer's last handshake.
        var versions: [NodeID: UInt16] = [:]
        var lookups: Set<String> = []
        /// The host names whose last DNS lookup failed.
        var unresolvedNames: Set<String> = []
        /// The durable frames that the peers' heartbeats have reported.
        var logPositionTracker = LogPositionTracker()
        /// The nodes whose port has accepted the last dial, and has not closed the connection since.
        var listening: Set<NodeID> = []
        var urgentDials: [NodeID] = []
        var isStopping = false

        var hasEvents: Bool { !verdicts.isEmpty || !unknownPeers.isEmpty || refusal != nil }

        /// Returns the stored refusal of this process. It does not apply after a restart, which may be an upgrade.
        func refusal(of peer: PeerIdentity) -> PeerRefusal? {
            guard let refused = refusals[peer.directoryID], refused.incarnation == peer.incarnation else { return nil }
            return refused.refusal
        }

        /// Queues a node for an admission decision. Only its newest request is kept, which bounds the queue.
        mutating func queueForAdmission(unknownPeer: AuthenticatedPeer) {
            unknownPeers.removeAll { $0.identity.node == unknownPeer.identity.node }
            unknownPeers.append(unknownPeer)
        }

        /// Stores a peer's refusal of this node, unless it is transient. One that requires action takes priority.
        mutating func recordRefusal(_ reason: PeerRefusal) {
            if reason.needsAction || (reason.known != nil && refusal == nil) { refusal = reason }
        }
    }

    struct Refused: Hashable {
        var incarnation: Incarnation
        var refusal: PeerRefusal
    }

    package struct Handlers: Sendable {
        /// Called when failure detector changes or admission events are waiting to be collected.
        package var notify: @Sendable () -> Void
        /// Receives an accepted data connection whose preamble has been read, and takes ownership of the descriptor.
        package var dataConnection: @Sendable (CInt) -> Void
        /// Receives an accepted connection for a worker thread, with the worker's number.
        package var workerConnection: @Sendable (CInt, Int) -> Void = { descriptor, _ in SystemSocket.close(descriptor)
        }

        package init(notify: @escaping @Sendable () -> Void, dataConnection: @escaping @Sendable (CInt) -> Void) {
            self.notify = notify
            self.dataConnection = dataConnection
        }

        func adopt(_ descriptor: CInt, worker: Int) {
            if worker == 0 { dataConnection(descriptor) } else { workerConnection(descriptor, worker) }
        }
    }

    let configuration: PeerLinkConfiguration
    let sources: HeartbeatSources
    let logger: Logger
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

    /// The loop that uses the shared descriptor table for the heartbeat thread; nil if the thread has no private one.
    var sharedDescriptorsLoop: (any EventLoop)? { configuration.hasPrivateDescriptors ? eventLoops.first : nil }

    /// Binds the listener and starts the thread; call once.
    ///
    /// - Returns: the port listened on.
    /// - Throws: `SocketFailure` when the address cannot be resolved or bound.
    package func start(_ handlers: Handlers) throws(SocketFailure) -> UInt16 {
        var bindAddress = configuration.listen
        bindAddress.port = configuration.bindPort ?? bindAddress.port
        let listener = try SystemSocket.listen(for: bindAddress)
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

    /// Announces the shutdown to all peers and ends the thread. The event loops must run until `completion` is called.
    package func stop(_ completion: @escaping @Sendable () -> Void) {
        stopCompletion.withLock { $0 = completion }
        withShared { $0.isStopping = true }
        wake()
    }

    private let stopCompletion = Mutex<(@Sendable () -> Void)?>(nil)

    func finished() { stopCompletion.withLock { $0 }?() }

    // MARK: - Events from the data connections

    func connected(_ peer: AuthenticatedPeer, _ opening: DialCandidates.Opening) {
        opened(.data, peer, opening)
        withShared { $0.urgentDials.append(peer.identity.node) }
        wake()
    }

    /// Records that a data connection ended without a close frame, which suggests that the peer has died.
    package func linkReset(_ node: NodeID, _ incarnation: Incarnation) {
        let now = MonotonicClock.now()
        withShared { $0.liveness.linkReset(node, incarnation, now: now, into: &$0.verdicts) }
    }

    package func stopping(_ node: NodeID, _ incarnation: Incarnation) {
        let now = MonotonicClock.now()
        withShared { $0.liveness.stopping(node, incarnation, now: now, into: &$0.verdicts) }
    }

    // MARK: - Queries and changes, from any thread

    /// Records the admission decision for an authenticated process. A refusal closes its heartbeat connections and
    /// rejects new ones; nil lifts the refusal.
    package func recordAdmission(_ peer: PeerIdentity, _ refusal: PeerRefusal?) {
        let refused = refusal.map { Refused(incarnation: peer.incarnation, refusal: $0) }
        let hasChanged = withShared { shared in
            let previousRefusal = shared.refusals[peer.directoryID]
            guard previousRefusal != refused, (previousRefusal?.incarnation ?? peer.incarnation) <= peer.incarnation
            else { return false }
            shared.refusals[peer.directoryID] = refused
            shared.generation += 1
            return true
        }
        if hasChanged { wake() }
    }

    package func takeRefusal() -> PeerRefusal? {
        withShared { shared in
            defer { shared.refusal = nil }
            return shared.refusal
        }
    }

    /// Returns the unknown or previously refused nodes that have authenticated since the last call.
    package func takeUnknownPeers() -> [AuthenticatedPeer] {
        withShared { shared in
            defer { shared.unknownPeers.removeAll() }
            return shared.unknownPeers
        }
    }

    /// Returns the failure detector's state changes since the last call, in order.
    package func takeVerdicts() -> [LivenessVerdict] {
        withShared { shared in
            let verdicts = shared.verdicts
            shared.verdicts.removeAll()
            shared.isNotified = false
            return verdicts
        }
    }

    package func status(of node: NodeID) -> LivenessStatus { withShared { $0.liveness.status(of: node) } }

    /// Returns the highest start counter with which the node has authenticated.
    package func incarnation(of node: NodeID) -> Incarnation? { withShared { $0.liveness.incarnation(of: node) } }

    /// Returns the last heartbeat from the node's newest process.
    package func lastHeartbeat(of node: NodeID) -> Heartbeat? { withShared { $0.liveness.report(of: node) } }

    /// Returns the highest durable log frame that each recent process on a data directory reported, oldest first.
    package func frames(of directoryID: DirectoryID) -> [ProcessLogPosition] {
        withShared { $0.logPositionTracker.frames(of: directoryID) }
    }

    /// Whether a process has reported a lower durable log position than in an earlier heartbeat.
    package func isRolledBack(_ process: PeerIdentity) -> Bool {
        withShared { $0.logPositionTracker.isRolledBack(process) }
    }

    func isResponsive(_ node: NodeID) -> Bool {
        let now = MonotonicClock.now()
        return withShared { $0.liveness.isResponsive(node, now: now) }
    }

    /// Returns the time since the node was last heard from.
    package func silence(of node: NodeID) -> Interval {
        let now = MonotonicClock.now()
        return withShared { $0.liveness.silence(of: node, now: now) }
    }

    /// Sets the cluster ID once the cluster has formed. Later handshakes check it against the peer's.
    package func setCluster(_ cluster: ClusterID?) { withShared { $0.cluster = cluster } }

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

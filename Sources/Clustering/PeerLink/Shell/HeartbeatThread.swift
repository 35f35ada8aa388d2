import CPlatform
import Glibc
import Logging
import NIOCore
import Primitives

/// Polls the heartbeat sockets, sends heartbeats and runs the failure detector. All state is confined to one thread.
///
/// The thread may have ``PrivateDescriptors``, so nothing that it calls may use a file or socket of another thread.
final class HeartbeatThread {
    struct Start: Sendable {
        var service: HeartbeatService
        var handlers: HeartbeatService.Handlers
        var listener: CInt
        /// The listening port that is advertised to peers.
        var port: UInt16
        var wakeUp: WakePipe
    }

    let service: HeartbeatService
    let handlers: HeartbeatService.Handlers
    let listener: CInt
    private let wakeUp: WakePipe
    let configuration: PeerLinkConfiguration
    /// The source address of outgoing connections; nil lets the kernel choose.
    let local: SocketAddressBytes?
    private var loopWatches: [LoopStallProbe]
    /// Nil if the thread uses the descriptor table of the process.
    let descriptors: PrivateDescriptors?

    /// Sorted by node.
    var peers: [HeartbeatPeer] = []
    /// The accepted connections whose handshake has not finished.
    var unauthenticated: [HeartbeatConnection] = []
    var cluster: ClusterID?
    var order = ConnectionOrder()
    var randomness = SystemRandomNumberGenerator()
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 16 << 10, alignment: 16)

    private var nextHeartbeat: Instant
    /// Shared by all peers. If it restarted for a re-added peer, that peer would drop heartbeats as duplicates.
    private var sequence: UInt64 = 0
    private var generation = -1
    /// The listener is not polled until this time, after `accept` failed for lack of resources.
    var listenerMutedUntil = Instant.zero
    private var pollEntries: [pollfd] = []
    private var polledConnections: [HeartbeatConnection] = []

    /// - Returns: 0, or the error number.
    static func spawn(_ start: Start) -> Int32 {
        SystemThread.start {
            // Raise the priority. On Linux this affects only this thread, and fails harmlessly without the privilege.
            setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, -10)
            warren_set_thread_name("heartbeats")
            HeartbeatThread(start).run()
        }
    }

    private init(_ start: Start) {
        service = start.service
        handlers = start.handlers
        listener = start.listener
        wakeUp = start.wakeUp
        var configuration = service.configuration
        configuration.listen.port = start.port
        self.configuration = configuration
        loopWatches = service.eventLoops.map { LoopStallProbe($0) }
        nextHeartbeat = MonotonicClock.now()
        local = SocketAddressBytes(sourceOf: configuration.listen)
        descriptors = start.service.sharedDescriptorsLoop.flatMap {
            PrivateDescriptors(keeping: [start.listener] + start.wakeUp.ends, eventLoop: $0)
        }
    }

    deinit { buffer.deallocate() }

    // MARK: - The loop

    private func run() {
        while applyRequests() {
            let now = MonotonicClock.now()
            dialDuePeers(now: now)
            expire(now: now)
            if now >= nextHeartbeat { sendHeartbeats(now: now) }
            let deadline = service.withShared { shared in
                shared.liveness.tick(now: now, into: &shared.verdicts)
                return shared.liveness.nextDeadline(now: now)
            }
            notifyOfEvents()
            wait(until: nextDeadline(deadline))
            handlePollEvents()
            notifyOfEvents()
        }
        end()
    }

    /// Applies the changes that other threads have requested. Returns false if the thread must stop.
    private func applyRequests() -> Bool {
        let snapshot = service.withShared { shared in
            let urgentDials = shared.urgentDials
            shared.urgentDials.removeAll()
            return (
                cluster: shared.cluster, peers: shared.peers, generation: shared.generation, urgentDials: urgentDials,
                isStopping: shared.isStopping
            )
        }
        cluster = snapshot.cluster
        if snapshot.generation != generation {
            generation = snapshot.generation
            setPeers(snapshot.peers)
            dropRefused()
        }
        for node in snapshot.urgentDials { dialNow(node) }
        return !snapshot.isStopping
    }

    private func setPeers(_ endpoints: [PeerEndpoint]) {
        let now = MonotonicClock.now()
        var updated: [HeartbeatPeer] = []
        for endpoint in endpoints.sorted(by: { $0.node < $1.node }) {
            if let index = peers.firstIndex(where: { $0.node == endpoint.node }) {
                var peer = peers.remove(at: index)
                if peer.endpoint != endpoint { drop(&peer.outbound, .closing) }
                peer.endpoint = endpoint
                updated.append(peer)
            } else {
                let limits = configuration.limits
                updated.append(
                    HeartbeatPeer(
                        node: endpoint.node, endpoint: endpoint,
                        backoff: Backoff(minimum: limits.minimumBackoff, maximum: limits.maximumBackoff), dialAt: now))
            }
        }
        for index in peers.indices {
            drop(&peers[index].outbound, .closing)
            drop(&peers[index].inbound, .closing)
        }
        peers = updated
    }

    private func sendHeartbeats(now: Instant) {
        let lastFrame = service.sources.frame()
        let interval = service.withShared { shared in
            shared.liveness.chooseInterval(lastFrame: lastFrame, now: now)
            return shared.liveness.interval
        }
        nextHeartbeat = nextHeartbeat + interval
        if nextHeartbeat <= now { nextHeartbeat = now + interval }
        sequence += 1
        let pendingSyncTime = service.sources.pendingSyncTime(now)
        var loopStallTime = Interval.zero
        for index in loopWatches.indices { loopStallTime = max(loopStallTime, loopWatches[index].age(now: now)) }
        for index in peers.indices {
            guard let connection = peers[index].outbound, connection.peer != nil else { continue }
            let heartbeat = Heartbeat(
                node: configuration.identity.node, incarnation: configuration.identity.incarnation,
                sequence: sequence, sentAt: now, pendingSyncTime: pendingSyncTime, loopStallTime: loopStallTime,
                digest: service.sources.digest(peers[index].node), frame: lastFrame,
                wall: service.sources.wall(), failureTimeout: configuration.liveness.minimumFailureTimeout,
                interval: interval)
            var payload = ByteWriter(capacity: 96)
            heartbeat.encode(into: &payload)
            if !connection.send(PeerFrame(kind: .heartbeat, payload: payload.take())) {
                connectionLost(connection, now: now)
            }
        }
    }

    /// Signals that failure detector events are waiting, unless that was already signalled.
    func notifyOfEvents() {
        let shouldNotify = service.withShared { shared in
            guard shared.hasEvents, !shared.isNotified else { return false }
            shared.isNotified = true
            return true
        }
        if shouldNotify { handlers.notify() }
    }

    // MARK: - Waiting

    private func nextDeadline(_ detectorDeadline: Instant) -> Instant {
        var deadline = min(nextHeartbeat, detectorDeadline)
        for peer in peers {
            if let connection = peer.outbound {
                if connection.peer == nil { deadline = min(deadline, expiry(of: connection)) }
            } else {
                deadline = min(deadline, peer.dialAt)
            }
        }
        for connection in unauthenticated { deadline = min(deadline, expiry(of: connection)) }
        return deadline
    }

    private func wait(until deadline: Instant) {
        pollEntries.removeAll(keepingCapacity: true)
        polledConnections.removeAll(keepingCapacity: true)
        let now = MonotonicClock.now()
        pollEntries.append(pollfd(fd: wakeUp.descriptor, events: Int16(POLLIN), revents: 0))
        pollEntries.append(pollfd(fd: now < listenerMutedUntil ? -1 : listener, events: Int16(POLLIN), revents: 0))
        for peer in peers {
            if let connection = peer.outbound { poll(connection) }
            guard let connection = peer.inbound else { continue }
            // If the peer is up, read its heartbeats only when this thread sends its own. That saves most wake-ups.
            if case .up = service.status(of: peer.node) {
                poll(connection, for: Self.peerClosed)
            } else {
                poll(connection)
            }
        }
        for connection in unauthenticated { poll(connection) }
        let milliseconds = Int32(clamping: ((deadline - now).nanoseconds + 999_999) / 1_000_000)
        let count = Glibc.poll(&pollEntries, nfds_t(pollEntries.count), milliseconds)
        if count <= 0 { for index in pollEntries.indices { pollEntries[index].revents = 0 } }
    }

    /// `POLLRDHUP`, which Glibc declares only as a GNU extension.
    private static let peerClosed: Int16 = 0x2000

    private func poll(_ connection: HeartbeatConnection, for wanted: Int16 = Int16(POLLIN)) {
        var events = wanted
        if case .connecting = connection.phase { events = Int16(POLLOUT) }
        pollEntries.append(pollfd(fd: connection.descriptor, events: events, revents: 0))
        polledConnections.append(connection)
    }

    private func handlePollEvents() {
        precondition(pollEntries.count == polledConnections.count + 2, "poll entries do not match the connections")
        if pollEntries[0].revents != 0 { wakeUp.drain() }
        for (index, connection) in polledConnections.enumerated() where !connection.isClosed {
            if pollEntries[index + 2].revents != 0 || pollEntries[index + 2].events == Self.peerClosed {
                handlePollEvent(connection)
            }
        }
        if pollEntries[1].revents != 0 { acceptBatch() }
        unauthenticated.removeAll { $0.isClosed || $0.peer != nil }
    }

    private func end() {
        for index in peers.indices {
            drop(&peers[index].outbound, .stopping)
            drop(&peers[index].inbound, .stopping)
        }
        for connection in unauthenticated { connection.close() }
        SystemSocket.close(listener)
        guard let descriptors else { return service.finished() }
        descriptors.close { [service, listener] in
            // The listener is open in both descriptor tables, so close the shared copy too.
            SystemSocket.close(listener)
            service.finished()
        }
    }
}

package import NodeTypes
package import Primitives

/// The node's failure detector, shared by all Raft groups.
///
/// A pure state machine: events and the time are arguments, and state changes are returned as verdicts. Call `tick` at
/// least once per heartbeat interval. After a late call, the detector assumes that this node was paused and restarts
/// all timeouts. Events from a peer's earlier incarnations (processes) are ignored.
package struct NodeLiveness: Sendable {
    struct Peer: Sendable {
        let node: NodeID
        var status = LivenessStatus.unknown
        /// The highest start counter with which the peer has authenticated; nil until the first contact.
        var incarnation: Incarnation?
        /// When the peer's current process was last heard from; initially, when monitoring began.
        var lastHeard: Instant
        /// When the last heartbeat arrived; nil if the gap to the next one would not be a valid sample.
        var lastHeartbeat: Instant?
        /// The last heartbeat of the newest incarnation.
        var report: Heartbeat?
        var resetAt = Instant.zero
        var heartbeatsSinceReset = 0
        /// Until this time, heartbeat gaps are after-effects of an outage and do not adapt the failure timeout.
        var ignoresGapsUntil = Instant.zero
        var window = HeartbeatGapWindow()
        var loopStall = LoopStallThreshold()
        var lateness = Lateness()
    }

    /// With more peers than this, heartbeats stay at the longer interval.
    private static let busyPeerLimit = 8

    package let configuration: LivenessConfiguration
    /// Sorted by node.
    private var peers: [Peer] = []
    private var lastEventAt: Instant
    /// The time between this node's heartbeats.
    package private(set) var interval: Interval
    private var lastFrame: (number: UInt64, at: Instant)?

    package init(configuration: LivenessConfiguration, nodes: [NodeID], now: Instant) {
        self.configuration = configuration
        self.lastEventAt = now
        interval = configuration.interval
        for node in nodes { add(node, now: now) }
    }

    /// Starts to monitor a node, unless it is already monitored.
    package mutating func add(_ node: NodeID, now: Instant) {
        guard index(of: node) == nil else { return }
        let position = peers.firstIndex { $0.node > node } ?? peers.count
        peers.insert(Peer(node: node, lastHeard: now), at: position)
    }

    package mutating func remove(_ node: NodeID) { peers.removeAll { $0.node == node } }

    /// The monitored nodes, ascending.
    package var nodes: [NodeID] { peers.map(\.node) }

    /// Returns whether `node` is up or suspected; `.unknown` if it is not monitored.
    package func status(of node: NodeID) -> LivenessStatus { peer(node)?.status ?? .unknown }

    /// Returns the highest start counter with which the node has authenticated.
    package func incarnation(of node: NodeID) -> Incarnation? { peer(node)?.incarnation }

    /// Returns the last heartbeat from the node's newest process.
    package func report(of node: NodeID) -> Heartbeat? { peer(node)?.report }

    package func silence(of node: NodeID, now: Instant) -> Interval { peer(node).map { now - $0.lastHeard } ?? .zero }

    /// Whether a node's heartbeats are arriving and report that its event loops keep up.
    package func isResponsive(_ node: NodeID, now: Instant) -> Bool {
        guard let peer = peer(node), let arrival = peer.lastHeartbeat, let report = peer.report else { return false }
        return max(now - arrival, report.loopStallTime) < ConnectionWatchdog.interval
    }

    /// Returns how long `node` may currently be silent before it is suspected.
    package func threshold(of node: NodeID, now: Instant) -> Interval {
        guard var peer = peer(node) else { return configuration.maximumFailureTimeout }
        return peer.window.threshold(now: now, configuration: configuration)
    }

    /// Sets `interval` for the next heartbeat. It is short only while the log is in use, so that an idle node sleeps.
    package mutating func chooseInterval(lastFrame number: UInt64, now: Instant) {
        if lastFrame?.number != number { lastFrame = (number, now) }
        let isBusy =
            now - (lastFrame?.at ?? now) < configuration.memory && (1...Self.busyPeerLimit).contains(peers.count)
        interval = isBusy ? configuration.busyInterval : configuration.interval
    }

    /// Returns when `tick` is due: after one heartbeat interval, or sooner if a peer's timeout expires first.
    package mutating func nextDeadline(now: Instant) -> Instant {
        var deadline = lastEventAt + interval
        for index in peers.indices where peers[index].isPresumedAlive {
            let threshold = peers[index].window.threshold(now: now, configuration: configuration)
            deadline = min(deadline, peers[index].lastHeard + threshold, peers[index].lateness.deadline)
        }
        return deadline
    }

    // MARK: - Evidence

    /// Records a heartbeat from an authenticated peer. Duplicate and reordered heartbeats are ignored.
    package mutating func heartbeat(_ heartbeat: Heartbeat, now: Instant, into verdicts: inout [LivenessVerdict]) {
        detectOwnPause(now: now, into: &verdicts)
        guard let index = index(of: heartbeat.node) else { return }
        guard acceptIncarnation(heartbeat.incarnation, at: index, now: now, into: &verdicts) else { return }
        if let last = peers[index].report, last.sequence >= heartbeat.sequence { return }
        let gap = peers[index].lastHeartbeat.map { now - $0 }
        peers[index].report = heartbeat
        peers[index].lastHeartbeat = now
        peers[index].lastHeard = now
        if peers[index].lateness.isReported { verdicts.append(.late(heartbeat.node, false)) }
        peers[index].lateness.heard(heartbeat, now: now, configuration: configuration)
        updateStatus(heartbeat, gap: gap, at: index, now: now, into: &verdicts)
    }

    /// Records an authenticated connection, which proves that this process of `node` is alive.
    package mutating func connected(
        _ node: NodeID, _ incarnation: Incarnation, now: Instant, into verdicts: inout [LivenessVerdict]
    ) {
        detectOwnPause(now: now, into: &verdicts)
        guard let index = index(of: node) else { return }
        guard acceptIncarnation(incarnation, at: index, now: now, into: &verdicts) else { return }
        peers[index].lastHeard = now
    }

    /// Records that the peer ended an authenticated connection by FIN or RST, without a close frame.
    package mutating func linkReset(
        _ node: NodeID, _ incarnation: Incarnation, now: Instant, into verdicts: inout [LivenessVerdict]
    ) {
        detectOwnPause(now: now, into: &verdicts)
        guard let index = index(of: node), peers[index].incarnation == incarnation else { return }
        if case .suspected(.stopping) = peers[index].status { return }
        suspect(index, .linkReset, into: &verdicts)
        peers[index].resetAt = now
        peers[index].heartbeatsSinceReset = 0
    }

    /// Records that the node announced its shutdown. It stays suspected until it restarts.
    package mutating func stopping(
        _ node: NodeID, _ incarnation: Incarnation, now: Instant, into verdicts: inout [LivenessVerdict]
    ) {
        detectOwnPause(now: now, into: &verdicts)
        guard let index = index(of: node), peers[index].incarnation == incarnation else { return }
        suspect(index, .stopping, into: &verdicts)
    }

    /// Reports the peers that are late, and suspects those that have been silent for longer than their timeouts.
    package mutating func tick(now: Instant, into verdicts: inout [LivenessVerdict]) {
        detectOwnPause(now: now, into: &verdicts)
        for index in peers.indices where peers[index].isPresumedAlive {
            if peers[index].lateness.check(now: now) { verdicts.append(.late(peers[index].node, true)) }
            let silence = now - peers[index].lastHeard
            let threshold = peers[index].window.threshold(now: now, configuration: configuration)
            guard silence >= threshold else { continue }
            suspect(index, peers[index].incarnation == nil ? .neverHeard : .silence(silence), into: &verdicts)
        }
    }

    // MARK: - State changes

    /// Detects a pause of this node. It runs before every event, so that peers are not blamed for the silence.
    private mutating func detectOwnPause(now: Instant, into verdicts: inout [LivenessVerdict]) {
        let elapsed = now - lastEventAt
        if now > lastEventAt { lastEventAt = now }
        if elapsed > interval + configuration.busyInterval {
            for index in peers.indices { peers[index].lateness.ownDelayEnded(now: now) }
        }
        guard elapsed > configuration.interval + configuration.ownPauseTolerance else { return }
        for index in peers.indices {
            peers[index].lastHeard = now
            peers[index].lastHeartbeat = nil
        }
        if elapsed >= configuration.minimumFailureTimeout { verdicts.append(.stalled(elapsed)) }
    }

    /// Returns false for an event from an earlier process of the peer. A newer process resets the peer's state.
    private mutating func acceptIncarnation(
        _ incarnation: Incarnation, at index: Int, now: Instant, into verdicts: inout [LivenessVerdict]
    ) -> Bool {
        guard let previous = peers[index].incarnation else {
            resetPeer(incarnation, at: index, now: now, into: &verdicts)
            return true
        }
        if incarnation < previous { return false }
        if incarnation > previous {
            suspect(index, .newIncarnation(incarnation), into: &verdicts)
            resetPeer(incarnation, at: index, now: now, into: &verdicts)
        }
        return true
    }

    private mutating func resetPeer(
        _ incarnation: Incarnation, at index: Int, now: Instant, into verdicts: inout [LivenessVerdict]
    ) {
        let node = peers[index].node
        if peers[index].lateness.isReported { verdicts.append(.late(node, false)) }
        peers[index] = Peer(node: node, status: .up(incarnation), incarnation: incarnation, lastHeard: now)
        verdicts.append(.up(node, incarnation))
    }

    private mutating func updateStatus(
        _ heartbeat: Heartbeat, gap: Interval?, at index: Int, now: Instant, into verdicts: inout [LivenessVerdict]
    ) {
        invariant(peers[index].incarnation == heartbeat.incarnation, "only the newest process changes a peer's status")
        let stall = stall(in: heartbeat, at: index, now: now)
        switch peers[index].status {
        case .up, .unknown:
            if let gap, now >= peers[index].ignoresGapsUntil {
                peers[index].window.record(gap, now: now, configuration: configuration)
            }
            if let stall { suspect(index, stall, into: &verdicts) }
        case .suspected(let reason):
            var hasRecovered = true
            switch reason {
            case .stopping, .newIncarnation:
                hasRecovered = false
            case .linkReset:
                // One heartbeat after a reset proves nothing: it may have been buffered before the process died.
                peers[index].heartbeatsSinceReset += 1
                hasRecovered =
                    peers[index].heartbeatsSinceReset >= 2 && now - peers[index].resetAt >= configuration.interval * 2
            case .silence:
                if let gap, gap > configuration.maximumFailureTimeout {
                    // After an outage, retransmissions and reconnects delay heartbeats, so stop sampling for a while.
                    peers[index].ignoresGapsUntil = now + configuration.maximumFailureTimeout * 2
                } else if gap != nil, now >= peers[index].ignoresGapsUntil {
                    peers[index].window.recordOutage(now: now, configuration: configuration)
                }
            case .loopStall(let length):
                if stall == nil {
                    peers[index].loopStall.stallEnded(after: length, now: now, configuration: configuration)
                }
            case .neverHeard, .diskStall:
                break
            }
            guard hasRecovered else { return }
            if let stall {
                peers[index].status = .suspected(stall)
            } else {
                peers[index].status = .up(heartbeat.incarnation)
                verdicts.append(.up(heartbeat.node, heartbeat.incarnation))
            }
        }
    }

    private func stall(in heartbeat: Heartbeat, at index: Int, now: Instant) -> SuspicionReason? {
        if heartbeat.pendingSyncTime >= configuration.diskStall { return .diskStall(heartbeat.pendingSyncTime) }
        let threshold = peers[index].loopStall.value(now: now, configuration: configuration)
        return heartbeat.loopStallTime >= threshold ? .loopStall(heartbeat.loopStallTime) : nil
    }

    /// Marks a peer as suspected and reports the change. An already suspected peer is reported again only if its
    /// process has exited, so that callers stop waiting for it to recover.
    private mutating func suspect(_ index: Int, _ reason: SuspicionReason, into verdicts: inout [LivenessVerdict]) {
        let hasChanged =
            if case .suspected(let previous) = peers[index].status {
                reason.indicatesExit && !previous.indicatesExit
            } else { true }
        peers[index].status = .suspected(reason)
        if hasChanged { verdicts.append(.suspected(peers[index].node, reason)) }
    }

    private func index(of node: NodeID) -> Int? { peers.firstIndex { $0.node == node } }

    private func peer(_ node: NodeID) -> Peer? { index(of: node).map { peers[$0] } }
}

extension NodeLiveness.Peer {
    /// Whether the peer is not suspected yet, so that its failure timeout is running.
    var isPresumedAlive: Bool {
        if case .suspected = status { return false }
        return true
    }
}

/// The failure detector's current view of one node.
package enum LivenessStatus: Hashable, Sendable {
    /// The node has not been heard from since the detector started, and its first timeout has not expired.
    case unknown
    case up(Incarnation)
    case suspected(SuspicionReason)
}

import NodeTypes
package import Primitives
import Topology

/// Decides when an unreachable node counts as gone. Its non-replicated queues are then deleted, and its clients'
/// resources are released.
///
/// The other nodes are asked first, because the node may be cut off from this node only. A node that has shut down or
/// closed its connections is gone as soon as no node receives its heartbeats. Its clients thus find their resources
/// free when they reconnect.
///
/// A silent node may only be paused, so its queues are kept for `sessionExpiry`. But its clients may have reconnected
/// to another node, so a queue that a client declares again is deleted after `Takeover.delay`.
package final class AbsenceDetector {
    /// A request to the other nodes to report whether they receive an absent node's heartbeats.
    private struct Probe {
        let askedAt: Instant
        /// The nodes that have not said yet whether they receive the absent node's heartbeats.
        var open: Set<NodeID>
        var isHeard = false
        var answers = 0
        /// Whether there was a third node to ask if it still receives the unreachable node's heartbeats.
        let hasWitnesses: Bool
    }

    private static let answerTimeout = Interval.milliseconds(300)
    /// The timeout once most nodes of a large cluster have answered about a process that seems to have ended.
    private static let stragglerTimeout = Interval.milliseconds(50)
    /// The interval at which the other nodes are asked again about a process that seems to have ended.
    private static let endedProcessInterval = Interval.milliseconds(50)

    private unowned let shard: Shard
    /// When each absent node is checked next.
    private var due = DeadlineQueue<NodeID>()
    private var probes: [NodeID: Probe] = [:]
    /// The ids of each absent node's queues that clients have declared again since it fell silent.
    private var redeclaredQueues: [NodeID: (lostAt: Instant, queues: Set<UInt64>)] = [:]
    /// The time of each absent node's next check. Other entries in `due` have been superseded.
    private var nextChecks: [NodeID: Instant] = [:]
    /// The time from which silence is measured for a node that has never sent this process a heartbeat.
    private var firstCheckAt: Instant?

    init(_ shard: Shard) { self.shard = shard }

    var nextDeadline: Instant { due.next }

    /// Schedules the next check of a node whose heartbeats are missing.
    func watch(_ peer: NodeID) {
        probes[peer] = nil
        if firstCheckAt == nil { firstCheckAt = shard.now }
        let hasJustEnded =
            shard.peers[peer].map {
                $0.liveness == .probablyEnded && shard.now - $0.lostAt < shard.configuration.lossDelay
            }
            ?? false
        schedule(peer, at: shard.now + (hasJustEnded ? Self.endedProcessInterval : shard.configuration.lossDelay))
    }

    /// On the metadata leader, records that a client has redeclared a node-local queue of an unreachable node.
    func noteRedeclaration(_ outcome: TopologyOutcome) {
        guard let queue = shard.topology.existingQueue(foundBy: outcome),
            case .transient(let owner, let process, _) = queue.placement, let state = shard.peers[owner],
            incarnationWithQueues(owner) != nil
        else { return }
        guard !state.isUp else {
            // A restarted node may send heartbeats for long before it can commit the start that deletes its old queues.
            if state.heardProcess ?? process > process { shard.metadataProposer.propose(.nodeLost(owner, process)) }
            return
        }
        if redeclaredQueues[owner]?.lostAt != state.lostAt { redeclaredQueues[owner] = (state.lostAt, []) }
        redeclaredQueues[owner]?.queues.insert(queue.id)
        schedule(owner, at: shard.now)
    }

    private func schedule(_ peer: NodeID, at time: Instant) {
        nextChecks[peer] = time
        due.insert(peer, at: time)
    }

    func runTimers() {
        while let peer = due.pop(due: shard.now) {
            guard let time = nextChecks[peer], time <= shard.now else { continue }
            nextChecks[peer] = nil
            check(peer)
        }
    }

    private func check(_ peer: NodeID) {
        guard let state = shard.peers[peer], !state.isUp,
            state.liveness == .probablyEnded || incarnationWithQueues(peer) != nil
        else {
            probes[peer] = nil
            redeclaredQueues[peer] = nil
            return
        }
        let silence = shard.now - max(state.lostAt, firstCheckAt ?? shard.now)
        // A silent node is disconnected even if it is only paused, so a closed link is no reason to delete its queues
        // early.
        let limit = max(shard.configuration.sessionExpiry, shard.configuration.lossDelay)
        let mayHaveEnded = state.liveness == .probablyEnded || state.liveness == .ended
        let isLost = mayHaveEnded && !state.isLinked || silence >= limit
        let hasRedeclaredQueues = redeclaredQueues[peer]?.lostAt == state.lostAt && silence >= Takeover.delay
        guard isLost || hasRedeclaredQueues else { return watch(peer) }
        if state.liveness != .ended {
            guard let probe = probes[peer] else { return startProbe(about: peer) }
            let timeout =
                state.liveness == .probablyEnded && hasMostAnswers(probe) ? Self.stragglerTimeout : Self.answerTimeout
            let awaitsAnswers = probe.open.contains { shard.isUp($0) } && shard.now - probe.askedAt < timeout
            if awaitsAnswers && !probe.isHeard { return schedule(peer, at: probe.askedAt + timeout) }
            if probe.isHeard { redeclaredQueues[peer] = nil }
            if probe.isHeard || !probe.hasWitnesses && silence < shard.configuration.lossDelay { return watch(peer) }
            if isLost && state.liveness == .probablyEnded && probe.hasWitnesses { shard.nodeEnded(peer) }
        }
        guard let incarnation = incarnationWithQueues(peer) else { return }
        let redeclaredIDs = redeclaredQueues.removeValue(forKey: peer)?.queues ?? []
        if isLost {
            shard.metadataProposer.propose(.nodeLost(peer, incarnation))
        } else {
            for queue in redeclaredIDs.sorted().compactMap({ shard.topology.queue(group: GroupID($0)) }) {
                shard.metadataProposer.propose(
                    .deleteQueue(vhost: queue.vhost, name: queue.name, expected: queue.id))
            }
        }
        watch(peer)
    }

    /// Whether most nodes and all voters have answered. Voters are essential: a node can serve while only they hear it.
    private func hasMostAnswers(_ probe: Probe) -> Bool {
        guard shard.peers.isLargeCluster, probe.answers >= majority(of: shard.peerNodes.count) else { return false }
        let members = shard.replicas[.topology]?.descriptor.members ?? []
        return !members.contains { $0.role == .voter && probe.open.contains($0.node) }
    }

    /// On the metadata leader, returns the incarnation of a peer that has node-local queues or spools (hinted handoff).
    private func incarnationWithQueues(_ peer: NodeID) -> Incarnation? {
        guard shard.replicas[.topology]?.isServing ?? false, shard.topology.hasTransientState(of: peer) else {
            return nil
        }
        return shard.topology.incarnation(of: peer)
    }

    private func startProbe(about peer: NodeID) {
        let others = shard.peerNodes.filter { $0 != peer && shard.isUp($0) }
        probes[peer] = Probe(askedAt: shard.now, open: Set(others), hasWitnesses: !others.isEmpty)
        for other in others {
            shard.peers.send(.absenceRequest, group: .topology, to: other) {
                $0.write(peer.rawValue)
                $0.write(UInt8(0))
            }
        }
        schedule(peer, at: others.isEmpty ? shard.now : shard.now + Self.answerTimeout)
    }

    /// Decodes the node that a message is about, and whether the sender receives its heartbeats.
    package static func decodeAbsence(_ content: Bytes) throws(DecodingFailure) -> (NodeID, Bool) {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (NodeID(try reader.read()), try reader.read(UInt8.self) != 0)
        }
    }

    func receive(absenceRequest content: Bytes, from requester: NodeID) throws(DecodingFailure) {
        let (peer, _) = try Self.decodeAbsence(content)
        let isHeard = shard.isUp(peer)
        shard.peers.send(.absenceAnswer, group: .topology, to: requester) {
            $0.write(peer.rawValue)
            $0.write(UInt8(isHeard ? 1 : 0))
        }
    }

    func receive(absenceAnswer content: Bytes, from witness: NodeID) throws(DecodingFailure) {
        let (peer, isHeard) = try Self.decodeAbsence(content)
        guard probes[peer]?.open.remove(witness) != nil else { return }
        probes[peer]?.answers += 1
        if isHeard { probes[peer]?.isHeard = true }
        schedule(peer, at: shard.now)
    }
}

package import Primitives
import Topology

/// What `AbsenceDetector` needs of its shard.
protocol AbsenceDetectorHost: ShardContext {
    func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID
    func nodeEnded(_ node: NodeID)
}

/// Decides when an unreachable node counts as gone, so that its node-local queues are deleted and what its clients hold
/// is released.
///
/// One node's view is not enough, because only a link may be down, so the other nodes are asked first. A process that
/// has ended is given up as soon as nobody hears it, so that its clients find everything free when they reconnect.
package final class AbsenceDetector {
    /// A question to the other nodes whether they hear an absent one.
    private struct Inquiry {
        let askedAt: Instant
        /// The nodes that have not answered.
        var open: Set<NodeID>
        var isHeard = false
        /// There was another node to ask.
        let hasWitnesses: Bool
    }

    private static let answerTimeout = Interval.milliseconds(300)
    /// The inquiry about a process that seems to have ended is repeated at this interval.
    private static let endInterval = Interval.milliseconds(50)

    private unowned let shard: any AbsenceDetectorHost
    /// When each absent node is checked next.
    private var due = DeadlineQueue<NodeID>()
    private var inquiries: [NodeID: Inquiry] = [:]

    init(_ shard: any AbsenceDetectorHost) { self.shard = shard }

    var nextDeadline: Instant { due.next }

    /// Schedules the next check of a node that is not heard.
    func watch(_ peer: NodeID) {
        inquiries[peer] = nil
        let isFresh =
            shard.peers[peer].map { $0.end == .alleged && shard.now - $0.lostAt < shard.configuration.lossDelay }
            ?? false
        due.insert(peer, at: shard.now + (isFresh ? Self.endInterval : shard.configuration.lossDelay))
    }

    func runTimers() {
        while let peer = due.pop(due: shard.now) { check(peer) }
    }

    private func check(_ peer: NodeID) {
        guard let state = shard.peers[peer], !state.isUp, state.end == .alleged || queueOwner(peer) != nil else {
            inquiries[peer] = nil
            return
        }
        // While the connection is open, the process may only be paused.
        let silence = state.isLinked ? shard.configuration.sessionExpiry : shard.configuration.lossDelay
        guard state.end != .open && !state.isLinked || shard.now - state.lostAt >= silence else {
            return watch(peer)
        }
        if state.end != .certain {
            guard let inquiry = inquiries[peer] else { return inquire(about: peer) }
            let isOpen = inquiry.open.contains { shard.isUp($0) } && shard.now - inquiry.askedAt < Self.answerTimeout
            if isOpen && !inquiry.isHeard {
                return due.insert(peer, at: inquiry.askedAt + Self.answerTimeout)
            }
            if inquiry.isHeard || !inquiry.hasWitnesses && shard.now - state.lostAt < silence {
                return watch(peer)
            }
            if state.end == .alleged && inquiry.hasWitnesses { shard.nodeEnded(peer) }
        }
        guard let incarnation = queueOwner(peer) else { return }
        _ = shard.propose(.nodeLost(peer, incarnation), now: shard.now)
        watch(peer)
    }

    /// On the metadata's leader, returns the incarnation of a peer that has node-local queues.
    private func queueOwner(_ peer: NodeID) -> Incarnation? {
        guard shard.replicas[.topology]?.isServing ?? false, shard.topology.hasTransientQueues(of: peer) else {
            return nil
        }
        return shard.topology.incarnation(of: peer)
    }

    private func inquire(about peer: NodeID) {
        // Older releases do not know the question.
        let others =
            shard.topology.isEnabled(.returningStores) ? shard.peerNodes.filter { $0 != peer && shard.isUp($0) } : []
        inquiries[peer] = Inquiry(askedAt: shard.now, open: Set(others), hasWitnesses: !others.isEmpty)
        for other in others {
            shard.peers.outboxes[other]?.outbox.append(.absenceInquiry, group: .topology) {
                $0.write(peer.rawValue)
                $0.write(UInt8(0))
            }
        }
        due.insert(peer, at: others.isEmpty ? shard.now : shard.now + Self.answerTimeout)
    }

    /// Decodes the node that a message is about, and whether the sender hears it.
    package static func decodeAbsence(_ content: Bytes) throws(DecodingFailure) -> (NodeID, Bool) {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (NodeID(try reader.read()), try reader.read(UInt8.self) != 0)
        }
    }

    func receive(absenceInquiry content: Bytes, from asker: NodeID) throws(DecodingFailure) {
        let (peer, _) = try Self.decodeAbsence(content)
        let isHeard = shard.isUp(peer)
        shard.peers.outboxes[asker]?.outbox.append(.absenceAnswer, group: .topology) {
            $0.write(peer.rawValue)
            $0.write(UInt8(isHeard ? 1 : 0))
        }
    }

    func receive(absenceAnswer content: Bytes, from witness: NodeID) throws(DecodingFailure) {
        let (peer, isHeard) = try Self.decodeAbsence(content)
        guard inquiries[peer]?.open.remove(witness) != nil else { return }
        if isHeard { inquiries[peer]?.isHeard = true }
        due.insert(peer, at: shard.now)
    }
}

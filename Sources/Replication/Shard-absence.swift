package import Primitives
import Topology

/// The metadata's leader does not hear a node, and asks the others whether they do.
struct AbsenceInquiry {
    let askedAt: Instant
    /// Who has not answered.
    var open: Set<NodeID>
    var isHeard = false
    /// Somebody else was there to ask.
    let hasWitnesses: Bool
}

/// Nodes that are not heard.
struct Absences {
    /// By when they are given up.
    var due = DeadlineQueue<NodeID>()
    /// What the others say of them.
    var inquiries: [NodeID: AbsenceInquiry] = [:]
}

// Queues that one node alone has go when it is gone for good, as whoever publishes to them waits, and so does what its
// clients hold. One witness is not enough for that: a link may be down where the node and its clients are well. A
// process that has ended is given up as soon as nobody hears it, so that clients who come back find everything free.
extension Shard {
    /// Others are waited for so long.
    private static let answerPatience = Interval.milliseconds(300)
    /// A process whose end is alleged is asked about so often: others may not have noticed.
    private static let endInterval = Interval.milliseconds(50)

    /// A node is not heard: should it stay away, what it alone has goes.
    func awaitReturn(of peer: NodeID) {
        absences.inquiries[peer] = nil
        let isFresh = peers[peer].map { $0.end == .alleged && now - $0.lostAt < configuration.lossDelay } ?? false
        absences.due.insert(peer, at: now + (isFresh ? Shard.endInterval : configuration.lossDelay))
    }

    func runAbsences() {
        while let peer = absences.due.pop(due: now) { considerLoss(of: peer) }
    }

    private func considerLoss(of peer: NodeID) {
        guard let state = peers[peer], !state.isUp, state.end == .alleged || ownsQueues(peer) != nil else {
            absences.inquiries[peer] = nil
            return
        }
        // Where the connection stands, the process may merely stand still.
        let silence = state.isLinked ? configuration.sessionExpiry : configuration.lossDelay
        guard state.end != .open && !state.isLinked || now - state.lostAt >= silence else {
            return awaitReturn(of: peer)
        }
        if state.end != .certain {
            guard let inquiry = absences.inquiries[peer] else { return inquire(about: peer) }
            let isOpen = inquiry.open.contains { isUp($0) } && now - inquiry.askedAt < Shard.answerPatience
            if isOpen && !inquiry.isHeard {
                return absences.due.insert(peer, at: inquiry.askedAt + Shard.answerPatience)
            }
            if inquiry.isHeard || !inquiry.hasWitnesses && now - state.lostAt < silence {
                return awaitReturn(of: peer)
            }
            if state.end == .alleged && inquiry.hasWitnesses {
                peers[peer]?.end = .certain
                for replica in allReplicas where replica.isLeader { replica.machine?.peerChanged(peer, .ended) }
            }
        }
        guard let incarnation = ownsQueues(peer) else { return }
        _ = propose(.nodeLost(peer, incarnation), now: now)
        awaitReturn(of: peer)
    }

    /// The process of a node that alone has queues, where this node leads the metadata.
    private func ownsQueues(_ peer: NodeID) -> Incarnation? {
        guard replicas[.topology]?.isServing ?? false, topology.hasTransientQueues(of: peer) else { return nil }
        return topology.incarnation(of: peer)
    }

    private func inquire(about peer: NodeID) {
        // Older releases do not know the question.
        let others = topology.isEnabled(.returningStores) ? peerNodes.filter { $0 != peer && isUp($0) } : []
        absences.inquiries[peer] = AbsenceInquiry(askedAt: now, open: Set(others), hasWitnesses: !others.isEmpty)
        for other in others {
            peers.outboxes[other]?.outbox.append(.absenceInquiry, group: .topology) {
                $0.write(peer.rawValue)
                $0.write(UInt8(0))
            }
        }
        absences.due.insert(peer, at: others.isEmpty ? now : now + Shard.answerPatience)
    }

    /// The node that it is about, and whether the sender hears it.
    package static func decodeAbsence(_ content: Bytes) throws(DecodingFailure) -> (NodeID, Bool) {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (NodeID(try reader.read()), try reader.read(UInt8.self) != 0)
        }
    }

    func received(absenceInquiry content: Bytes, from asker: NodeID) throws(DecodingFailure) {
        let (peer, _) = try Shard.decodeAbsence(content)
        let isHeard = isUp(peer)
        peers.outboxes[asker]?.outbox.append(.absenceAnswer, group: .topology) {
            $0.write(peer.rawValue)
            $0.write(UInt8(isHeard ? 1 : 0))
        }
    }

    func received(absenceAnswer content: Bytes, from witness: NodeID) throws(DecodingFailure) {
        let (peer, isHeard) = try Shard.decodeAbsence(content)
        guard absences.inquiries[peer]?.open.remove(witness) != nil else { return }
        if isHeard { absences.inquiries[peer]?.isHeard = true }
        absences.due.insert(peer, at: now)
    }
}

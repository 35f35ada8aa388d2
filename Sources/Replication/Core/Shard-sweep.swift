import Primitives
import Raft

// One timer serves all groups with recent activity. Idle groups cost nothing.
extension Shard {
    /// Includes the replica in the next sweep.
    func stayActive(_ replica: Replica) {
        guard !replica.listed.isActive else { return }
        replica.listed.isActive = true
        agenda.sweep.add(replica.group, by: now + configuration.sweepInterval)
    }

    func sweep() {
        for group in agenda.sweep.take(due: now) {
            guard let replica = replicas[group] else { continue }
            replica.listed.isActive = false
            if let leadership = replica.leadership { sweepLeader(replica, leadership) }
            snapshotTaker.takeIfWorthwhile(replica)
            if !replica.damaged.isEmpty {
                repair.requestEntries(replica)
                repair.considerCaretaking(replica)
            }
            doubts.renewTermIfDue(replica)
            if replica.snapshots.isDamaged { snapshotTaker.renew(replica) }
        }
    }

    private func sweepLeader(_ replica: Replica, _ leadership: Leadership) {
        balancer.abortIfTimedOut(replica)
        if leadership.awaitsSuccessor { balancer.handOver(replica) }
        membership.remindVotelessMembers(replica)
        if replica.raft.needsCommitBroadcast { step(replica) { $0.broadcastCommit(into: &$1) } }
        if replica.raft.hasUncommitted || replica.raft.hasPendingReads {
            stayActive(replica)
            // A sole voter keeps leading with a slow disk, because nobody could replace it.
            guard now - leadership.lastProgress < configuration.stallLimit || replica.isAlone else {
                step(replica) { $0.quorumLost(into: &$1) }
                return
            }
        }
        if replica.isReconciling {
            stayActive(replica)
            enqueue(replica)
        }
        for peer in replica.peers where peers[peer]?.isLinked ?? false && follows(peer, replica) {
            guard replica.raft.awaitsReply(from: peer) else {
                replica.followers.heard[peer] = nil
                continue
            }
            stayActive(replica)
            // While the link is backed up, the append may not have left yet.
            guard let heard = replica.followers.heard[peer], !(peers[peer]?.isBackedUp ?? false) else {
                replica.followers.heard[peer] = now
                continue
            }
            if now - heard >= configuration.retransmitAfter {
                replica.followers.heard[peer] = now
                retransmit(replica, to: peer)
            }
        }
    }
}

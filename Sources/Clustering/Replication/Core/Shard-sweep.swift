import Primitives
import Raft

/// The timeouts of one periodic check of the active groups. When thousands of groups are active, answers are late
/// because the nodes are busy. Retransmissions and elections would add to that load, so the timeouts grow with the
/// number of groups.
private struct SweepTimeouts {
    /// How long a leader waits for a quorum without progress before it steps down.
    let quorumTimeout: Interval
    /// The retransmission timeout for an append that a commit or a read is waiting for.
    let quorumRetransmission: Interval
    /// The retransmission timeout for an append that the quorum does not need.
    let nonQuorumRetransmission: Interval
    /// The limit of the exponential retransmission backoff. At a fixed rate, the retransmissions of many groups could
    /// arrive faster than a slow follower handles them.
    let longestBackoff: Interval
    /// The extra delay before the next periodic sweep when many groups are active.
    let pause: Interval

    init(activeGroups: Int, _ configuration: ShardConfiguration) {
        let load = UInt64(1 + activeGroups * configuration.shards / 256)
        quorumTimeout = configuration.stallLimit * min(load, 8)
        quorumRetransmission = configuration.retransmitAfter * min(load, 8)
        nonQuorumRetransmission = configuration.retransmitAfter * load
        longestBackoff = configuration.retransmitAfter * UInt64(min(activeGroups * configuration.shards / 8, 32))
        pause = configuration.sweepInterval * (load / 8)
    }
}

// The sweep: one timer checks all recently active groups for retransmissions and snapshots. Idle groups cost nothing.
extension Shard {
    func sweep() {
        guard pendingWork.sweep.next <= now else { return }
        let groups = pendingWork.sweep.take(due: now)
        let timeouts = SweepTimeouts(activeGroups: groups.count, configuration)
        defer { pendingWork.sweep.postpone(by: timeouts.pause) }
        for group in groups {
            guard let replica = replicas[group] else { continue }
            idle.wake(replica)
            replica.workFlags.isActive = false
            if let leadership = replica.leadership { sweepLeader(replica, leadership, timeouts) }
            snapshotTaker.budget.estimate(replica)
            snapshotTaker.takeIfWorthwhile(replica)
            if !replica.damaged.isEmpty {
                repair.requestEntries(replica)
                repair.considerLeadingDamaged(replica)
            }
            logVerifier.renewTermIfDue(replica)
            if replica.snapshots.isDamaged { snapshotTaker.retryReplacingDamaged(replica) }
            idle.makeIdleIfUnused(replica)
            if !replica.workFlags.isActive && !replica.hasClients { replica.releaseMemory() }
        }
        snapshotTaker.budget.enforce(activeGroups: groups.count)
    }

    private func sweepLeader(_ replica: Replica, _ leadership: Leadership, _ timeouts: SweepTimeouts) {
        balancer.abortIfTimedOut(replica)
        if leadership.awaitsSuccessor { balancer.handOver(replica) }
        memberProgress.repeatConfigurationForVotelessMembers(replica, by: membership.repeatConfiguration)
        if replica.raft.needsCommitBroadcast { step(replica) { $0.broadcastCommit(into: &$1) } }
        let awaitsQuorum = replica.raft.hasUncommitted || replica.raft.hasPendingReads
        if awaitsQuorum {
            scheduleSweep(replica)
            // A sole voter keeps leading with a slow disk, because nobody could replace it.
            guard now - leadership.lastProgress < timeouts.quorumTimeout || replica.isSoleVoter else {
                return stepDown(replica)
            }
        }
        // A pause must expire even if a stalled disk reports no completion.
        if leadership.proposalPause != nil && replica.hasPending { enqueue(replica) }
        if replica.isReconciling {
            scheduleSweep(replica)
            enqueue(replica)
        }
        for peer in replica.peers where peers[peer]?.isLinked ?? false && replicatesTo(peer, replica) {
            guard replica.raft.awaitsReply(from: peer) || replica.isReconciling && replica.awaitsDurableAck(peer) else {
                replica.followers.unansweredSince[peer] = nil
                continue
            }
            scheduleSweep(replica)
            // Restart the retransmission timeout while the peer link is congested: the append may still be queued here.
            guard let heard = replica.followers.unansweredSince[peer], !(peers[peer]?.isBackedUp ?? false) else {
                replica.followers.unansweredSince[peer] = now
                replica.followers.backoff[peer] = nil
                continue
            }
            let timeout = max(
                awaitsQuorum ? timeouts.quorumRetransmission : timeouts.nonQuorumRetransmission,
                min(replica.followers.backoff[peer] ?? .zero, timeouts.longestBackoff))
            if now - heard >= timeout {
                replica.followers.unansweredSince[peer] = now
                retransmit(replica, to: peer)
                replica.followers.backoff[peer] = timeout * 2
            }
        }
    }
}

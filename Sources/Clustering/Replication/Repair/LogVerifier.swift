import LogStore
import Primitives
import Raft

/// Lets a replica vote and lead again once its log, left in doubt by a crash or disk damage, matches a leader's.
final class LogVerifier {
    /// A replica that may have lost entries forces an election, to regain its vote, after its group idles this long.
    private static let idleDelay = Interval.seconds(1)
    /// In a busy group, how long a replica that may have lost entries waits to force an election and regain its vote.
    private static let busyDelay = Interval.seconds(10)

    private unowned let shard: Shard

    init(_ shard: Shard) { self.shard = shard }

    /// Records that a snapshot transfer is about to write entries up to `index`. After a crash, recovery could not tell
    /// them from the replica's own entries, so it must distrust that part of the log.
    func noteTransfer(through index: LogIndex, _ replica: Replica) {
        invariant(replica.reception.isActive, "only a snapshot transfer writes entries out of log order")
        if replica.verification.noteTransfer(through: index, in: replica.raft.term) {
            shard.writeReplicaMetadata(replica)
        }
    }

    /// Trusts a replica's log again after a crash or damage left a range of it in doubt, in any of three cases.
    ///
    /// 1. The commit index has reached the end of the doubtful range.
    /// 2. A committed entry has a later term than all doubtful ones. That term's leader was elected without this
    ///    replica's vote, so it has every committed entry that this replica may have lost.
    /// 3. No entry was lost, and AppendEntries has matched the whole log with a leader's. This case needs no commit:
    ///    the leader may fail before committing, and leave this replica as the only one that can be elected.
    func resolveIfPossible(_ replica: Replica) {
        guard replica.unverified != .none, !replica.reception.isActive else { return }
        if replica.raft.commit < replica.unverified.through {
            let hasLaterCommit = replica.raft.term(at: replica.raft.commit) ?? .zero > replica.verification.term
            let isAllMatched = replica.unverified.lostThrough == .zero && replica.raft.isAllVerified
            guard replica.verification.isWaiting, knowsMembers(replica), hasLaterCommit || isAllMatched else { return }
            // Truncate stale entries on disk beyond the log's end, or the next startup would take them as part of it.
            shard.output.records.append(.truncate(group: replica.group, from: replica.raft.lastIndex.next))
        }
        replica.verification.trustLog()
        shard.writeReplicaMetadata(replica)
        guard replica.verification.isWaiting else { return }
        invariant(shard.trust.mayVote, "catching up never restores the vote of a rolled-back data directory")
        replica.verification.stopWaiting()
        replica.damaged.blocksLeading = !replica.damaged.isEmpty
        replica.permit(voting: true, leading: !replica.damaged.blocksLeading)
        shard.readiness.voteRegained(replica.group)
        shard.eligibilityChanged(replica)
    }

    /// Forces an election once a replica that may have lost entries has caught up, preferably while the group is idle.
    /// A commit in a new term restores the replica's right to vote, which it might otherwise lack for the whole term.
    func renewTermIfDue(_ replica: Replica) {
        guard replica.verification.isWaiting, replica.unverified.lostThrough > .zero, knowsMembers(replica),
            replica.isInDescriptor
        else { return }
        shard.scheduleSweep(replica)
        let isGroupIdle = replica.raft.hasAllCommitted && shard.now - replica.election.lastActivity >= Self.idleDelay
        let isOverdue = replica.raft.isNearlyCaughtUp && shard.now - replica.verification.since >= Self.busyDelay
        guard isGroupIdle || isOverdue, !replica.reception.isActive else { return }
        replica.election.lastActivity = shard.now
        replica.verification.restartWait(now: shard.now)
        shard.step(replica) { $0.renewTerm(into: &$1) }
    }

    /// Whether the replica knows its group's members. If its stored list (`ReplicaMetadata`) was lost, it first needs a
    /// committed configuration entry.
    private func knowsMembers(_ replica: Replica) -> Bool {
        replica.unverified != .everything
            || replica.configurationIndex > .zero && replica.configurationIndex <= replica.raft.commit
    }
}

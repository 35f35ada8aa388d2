import LogStore
import Primitives
import Raft

protocol LogVerifierHost: ShardContext {
    var readiness: ReplicaReadiness { get }

    func step(_ replica: Replica, _ body: (inout RaftCore, inout RaftReady) -> Void)
    func eligibilityChanged(_ replica: Replica)
    func writeReplicaMetadata(_ replica: Replica)
}

/// The part of a replica's log that cannot be trusted after a crash or damage, and the progress of verifying it.
struct LogVerification {
    /// The part of the log that may have missing or stale entries. Persisted in `ReplicaMetadata`.
    fileprivate(set) var unverified = UnverifiedLogRange.none
    /// Whether a leader's confirmation of the possibly damaged log will lift the replica's ban on voting and leading.
    fileprivate(set) var isWaiting = false
    /// The latest term in which the replica can have received the entries that may now be missing or stale.
    fileprivate var term = Term.zero
    fileprivate var since = Instant.zero

    init() {}

    init(_ unverified: UnverifiedLogRange, isResolvable: Bool, term: Term, now: Instant) {
        self.unverified = unverified
        self.isWaiting = unverified != .none && isResolvable
        self.term = term
        self.since = now
    }

    /// Makes a damaged replica's ban on voting or leading stay in force even after it has caught up with a leader.
    mutating func stopWaiting() { isWaiting = false }
}

/// Lets a replica vote and lead again once its log, left in doubt by a crash or disk damage, matches a leader's.
final class LogVerifier {
    /// A replica that may have lost entries forces an election, to regain its vote, after its group idles this long.
    private static let idleDelay = Interval.seconds(1)
    /// In a busy group, how long a replica that may have lost entries waits to force an election and regain its vote.
    private static let busyDelay = Interval.seconds(10)

    private unowned let shard: any LogVerifierHost

    init(_ shard: any LogVerifierHost) { self.shard = shard }

    /// Records that a snapshot transfer is about to write entries up to `index`. After a crash, recovery could not tell
    /// them from the replica's own entries, so it must distrust that part of the log.
    func noteTransfer(through index: LogIndex, _ replica: Replica) {
        invariant(replica.reception.isActive, "only a snapshot transfer writes entries out of log order")
        replica.verification.term = replica.raft.term
        guard replica.unverified.transferredThrough < index else { return }
        replica.verification.unverified.transferredThrough = index
        shard.writeReplicaMetadata(replica)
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
        replica.verification.unverified = .none
        shard.writeReplicaMetadata(replica)
        guard replica.verification.isWaiting else { return }
        invariant(shard.trust.mayVote, "catching up never restores the vote of a rolled-back data directory")
        replica.verification.isWaiting = false
        replica.damaged.blocksLeading = !replica.damaged.isEmpty
        replica.raft.permit(voting: true, leading: !replica.damaged.blocksLeading)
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
        replica.verification.since = shard.now
        shard.step(replica) { $0.renewTerm(into: &$1) }
    }

    /// Whether the replica knows its group's members. If its stored list (`ReplicaMetadata`) was lost, it first needs a
    /// committed configuration entry.
    private func knowsMembers(_ replica: Replica) -> Bool {
        replica.unverified != .everything
            || replica.configurationIndex > .zero && replica.configurationIndex <= replica.raft.commit
    }
}

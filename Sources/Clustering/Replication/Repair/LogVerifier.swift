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
    /// The unverified range of the log, as persisted in the `ReplicaMetadata`.
    fileprivate(set) var unverified = UnverifiedLogRange.none
    /// Whether the replica is barred from voting or leading until a commit has verified its log.
    fileprivate(set) var isWaiting = false
    /// The latest term in which an unverified entry can have arrived.
    fileprivate var term = Term.zero
    fileprivate var since = Instant.zero

    init() {}

    init(_ unverified: UnverifiedLogRange, isResolvable: Bool, term: Term, now: Instant) {
        self.unverified = unverified
        self.isWaiting = unverified != .none && isResolvable
        self.term = term
        self.since = now
    }

    /// Keeps later commits from restoring the replica's right to vote or lead.
    mutating func stopWaiting() { isWaiting = false }
}

/// Lets a replica vote and lead again after a crash or disk damage has left a part of its log unverified.
final class LogVerifier {
    /// A replica with an unverified log forces a new term when its group has been idle for this long.
    private static let idleDelay = Interval.seconds(1)
    /// How long a replica with an unverified log waits before it forces a new term in a group that is never idle.
    private static let busyDelay = Interval.seconds(10)

    private unowned let shard: any LogVerifierHost

    init(_ shard: any LogVerifierHost) { self.shard = shard }

    /// Records that entries of a snapshot at `index` are about to be written among those of the log.
    func noteTransfer(through index: LogIndex, _ replica: Replica) {
        replica.verification.term = replica.raft.term
        guard replica.unverified.transferredThrough < index else { return }
        replica.verification.unverified.transferredThrough = index
        shard.writeReplicaMetadata(replica)
    }

    /// Marks the log as verified in one of three cases.
    ///
    /// 1. The log is committed through the end of the unverified range.
    /// 2. A committed entry has a later term than all unverified ones. Its leader was elected without this replica's
    ///    vote, by members that had everything which this replica's acknowledgements could have committed.
    /// 3. Nothing was lost, and appends have verified the whole log. This needs no commit, because their leader may
    ///    fail first and leave this replica as the only one that can be elected.
    func resolveIfPossible(_ replica: Replica) {
        guard replica.unverified != .none, !replica.reception.isActive else { return }
        if replica.raft.commit < replica.unverified.through {
            let isOutlived = replica.raft.term(at: replica.raft.commit) ?? .zero > replica.verification.term
            let isGoneOver = replica.unverified.lostThrough == .zero && replica.raft.isAllVerified
            guard replica.verification.isWaiting, knowsMembers(replica), isOutlived || isGoneOver else { return }
            // The disk may hold entries that a later start would mistake for the continuation of the log.
            shard.output.records.append(.truncate(group: replica.group, from: replica.raft.lastIndex.next))
        }
        replica.verification.unverified = .none
        shard.writeReplicaMetadata(replica)
        guard replica.verification.isWaiting else { return }
        replica.verification.isWaiting = false
        replica.damaged.barLeading = !replica.damaged.isEmpty
        replica.raft.permit(voting: true, leading: !replica.damaged.barLeading)
        shard.readiness.voteRegained(replica.group)
        shard.eligibilityChanged(replica)
    }

    /// Forces a new term once a replica that may not vote has caught up, preferably while the group is idle. Otherwise
    /// its log could stay unverified for the rest of the term.
    func renewTermIfDue(_ replica: Replica) {
        guard replica.verification.isWaiting, replica.unverified.lostThrough > .zero, knowsMembers(replica),
            replica.isNamed
        else { return }
        shard.stayActive(replica)
        let isQuiet = replica.raft.hasAllCommitted && shard.now - replica.election.lastActivity >= Self.idleDelay
        let isOverdue = replica.raft.isNearlyCaughtUp && shard.now - replica.verification.since >= Self.busyDelay
        guard isQuiet || isOverdue, !replica.reception.isActive else { return }
        replica.election.lastActivity = shard.now
        replica.verification.since = shard.now
        shard.step(replica) { $0.renewTerm(into: &$1) }
    }

    /// A replica that lost its `ReplicaMetadata` does not know the members until a configuration entry is committed.
    private func knowsMembers(_ replica: Replica) -> Bool {
        replica.unverified != .everything
            || replica.configurationIndex > .zero && replica.configurationIndex <= replica.raft.commit
    }
}

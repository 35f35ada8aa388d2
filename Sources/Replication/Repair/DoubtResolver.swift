import LogStore
import Primitives
import Raft

/// What `DoubtResolver` needs of its shard.
protocol DoubtResolverHost: ShardContext {
    var readiness: ReplicaReadiness { get }

    func step(_ replica: Replica, _ body: (inout RaftCore, inout RaftReady) -> Void)
    func eligibilityChanged(_ replica: Replica)
    func writeNote(_ replica: Replica)
}

/// The doubt about a replica's log, and the wait for an entry that resolves it.
struct DoubtWatch {
    /// As recorded in the replica's note.
    fileprivate(set) var doubt = LogDoubt.none
    /// Only a doubt that a commit can resolve keeps the replica from voting or leading.
    fileprivate(set) var isWaiting = false
    /// The latest term in which a doubtful entry can have arrived.
    fileprivate var term = Term.zero
    fileprivate var since = Instant.zero

    init() {}

    init(_ doubt: LogDoubt, isResolvable: Bool, term: Term, now: Instant) {
        self.doubt = doubt
        self.isWaiting = doubt != .none && isResolvable
        self.term = term
        self.since = now
    }

    /// No commit can resolve the doubt any more.
    mutating func stopWaiting() { isWaiting = false }
}

/// Restores the vote of a replica whose log a crash or a damaged disk has left in doubt; see `LogDoubt`.
final class DoubtResolver {
    /// A replica in doubt forces a new term when its group has been idle for this long.
    private static let idleDelay = Interval.seconds(1)
    /// The same for a group that is never idle.
    private static let busyDelay = Interval.seconds(10)

    private unowned let shard: any DoubtResolverHost

    init(_ shard: any DoubtResolverHost) { self.shard = shard }

    /// Records that entries of a snapshot at `index` are about to be written among those of the log.
    func noteTransfer(through index: LogIndex, _ replica: Replica) {
        replica.doubtWatch.term = replica.raft.term
        guard replica.doubt.transferredThrough < index else { return }
        replica.doubtWatch.doubt.transferredThrough = index
        shard.writeNote(replica)
    }

    /// Resolves the doubt in one of three cases.
    ///
    /// 1. The log is committed as far as the doubt reaches.
    /// 2. A committed entry has a later term than all doubtful ones. Its leader was elected without this replica's
    ///    vote, by members that had everything which this replica's acknowledgements could have committed.
    /// 3. Nothing was lost, and appends have verified the whole log. This needs no commit, because their leader may
    ///    fail first and leave this replica as the only one that can be elected.
    func resolveIfPossible(_ replica: Replica) {
        guard replica.doubt != .none, !replica.reception.isActive else { return }
        if replica.raft.commit < replica.doubt.through {
            let isOutlived = replica.raft.term(at: replica.raft.commit) ?? .zero > replica.doubtWatch.term
            let isGoneOver = replica.doubt.lostThrough == .zero && replica.raft.isAllVerified
            guard replica.doubtWatch.isWaiting, knowsMembers(replica), isOutlived || isGoneOver else { return }
            // The disk may hold entries that a later start would mistake for the continuation of the log.
            shard.output.records.append(.truncate(group: replica.group, from: replica.raft.lastIndex.next))
        }
        replica.doubtWatch.doubt = .none
        shard.writeNote(replica)
        guard replica.doubtWatch.isWaiting else { return }
        replica.doubtWatch.isWaiting = false
        replica.damaged.barLeading = !replica.damaged.isEmpty
        replica.raft.permit(voting: true, leading: !replica.damaged.barLeading)
        shard.readiness.voteRegained(replica.group)
        shard.eligibilityChanged(replica)
    }

    /// Forces a new term once a replica without a vote has caught up, preferably while the group is idle. Otherwise the
    /// doubt could last as long as the term.
    func renewTermIfDue(_ replica: Replica) {
        guard replica.doubtWatch.isWaiting, replica.doubt.lostThrough > .zero, knowsMembers(replica),
            replica.isNamed
        else { return }
        shard.stayActive(replica)
        let isQuiet = replica.raft.hasAllCommitted && shard.now - replica.election.lastActivity >= Self.idleDelay
        let isOverdue = replica.raft.hasMostCommitted && shard.now - replica.doubtWatch.since >= Self.busyDelay
        guard isQuiet || isOverdue, !replica.reception.isActive else { return }
        replica.election.lastActivity = shard.now
        replica.doubtWatch.since = shard.now
        shard.step(replica) { $0.renewTerm(into: &$1) }
    }

    /// A replica that has lost its note does not know the members until a configuration entry is committed.
    private func knowsMembers(_ replica: Replica) -> Bool {
        replica.doubt != .everything
            || replica.configurationIndex > .zero && replica.configurationIndex <= replica.raft.commit
    }
}

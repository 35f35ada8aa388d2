import LogStore
import Primitives
import Raft

/// A replica's wait for an entry that settles its doubt.
struct DoubtWatch {
    /// What is in doubt came in this term at the latest.
    var term = Term.zero
    var since = Instant.zero
    /// Nothing but a doubt that what is committed can settle keeps the replica from voting or leading.
    var isWaiting = false
}

// How a log that a crash or a damaged disk left in doubt becomes certain again; see `LogDoubt`.
extension Shard {
    /// So long nothing happens in a group before a replica in doubt brings about another term.
    private static let doubtPatience = Interval.seconds(1)
    /// The same in a group that always has something to do.
    private static let busyPatience = Interval.seconds(10)

    /// Settles the doubt, if what is known of the log does.
    ///
    /// Either everything is committed up to where it reaches. Or an entry is of a later term than all that is in doubt:
    /// whoever led that term was elected without the vote of this replica, by others that had all that could be
    /// committed by its word; and nothing of what was in the log before stands behind that entry.
    ///
    /// Where nothing was lost it takes no commit: appends have gone over the whole log. Their leader may end before it
    /// commits them, and leave this replica the only one that can be elected.
    func settleDoubt(_ replica: Replica) {
        guard replica.doubt != .none, replica.incomingSnapshot == nil else { return }
        if replica.raft.commit < replica.doubt.through {
            let isOutlived = replica.raft.term(at: replica.raft.commit) ?? .zero > replica.doubtWatch.term
            let isGoneOver = replica.doubt.lostThrough == .zero && replica.raft.isAllVerified
            guard replica.doubtWatch.isWaiting, knowsMembers(replica), isOutlived || isGoneOver else { return }
            // The disk may hold entries that a later start would take for the continuation of the log.
            output.records.append(.truncate(group: replica.group, from: replica.raft.lastIndex.next))
        }
        replica.doubt = .none
        writeNote(replica)
        guard replica.doubtWatch.isWaiting else { return }
        replica.doubtWatch.isWaiting = false
        replica.damaged.barLeading = !replica.damaged.isEmpty
        replica.raft.permit(voting: true, leading: !replica.damaged.barLeading)
        copies.voteless.remove(replica.group)
        agenda.permitted.append(replica.group)
    }

    /// A replica without a vote would wait as long as the term lasts: once it has all that its leader has, it has the
    /// group go on in another one, at a moment without traffic if there is any.
    func awaitCertainty(_ replica: Replica) {
        guard replica.doubtWatch.isWaiting, replica.doubt.lostThrough > .zero, knowsMembers(replica), replica.isNamed
        else { return }
        stayActive(replica)
        let isQuiet = replica.raft.hasAllCommitted && now - replica.election.lastActivity >= Shard.doubtPatience
        let isOverdue = replica.raft.hasMostCommitted && now - replica.doubtWatch.since >= Shard.busyPatience
        guard isQuiet || isOverdue, replica.incomingSnapshot == nil else { return }
        replica.election.lastActivity = now
        replica.doubtWatch.since = now
        step(replica) { $0.renewTerm(into: &$1) }
    }

    /// With its note a replica loses the members, too, until an entry says who they are.
    private func knowsMembers(_ replica: Replica) -> Bool {
        replica.doubt != .everything
            || replica.configurationIndex > .zero && replica.configurationIndex <= replica.raft.commit
    }
}

import Primitives
import Raft

/// What a replica has only while it leads: made when it is elected, gone when it steps down.
///
/// A reference, so that followers do not pay for its size, and so that a part of it can be changed in place while
/// another is read.
final class Leadership {
    /// When it was elected.
    let since: Instant
    /// Index of the term's no-op; the machine is up to date once it is applied.
    var noop = LogIndex.zero
    /// Nothing of its term is committed yet.
    var awaitsCommit = true
    /// When a follower last acknowledged something or nothing was outstanding.
    var lastProgress: Instant
    /// It is being handed over, and stays if that has come to nothing by then.
    var transferEndsAt: Instant?

    /// The node is being drained, and no follower could take over yet.
    var awaitsSuccessor = false
    /// Commands of this tick, and of earlier ones while too many entries were on their way.
    var pending = PendingCommands()
    /// The entry whose way to its commit is timed, and when it was proposed.
    var timed: (index: LogIndex, since: Instant)?
    /// How long the last one took.
    var commitTime = Interval.zero
    /// Entries with traced messages that have not got everywhere.
    var traced: [TracedEntry] = []
    /// Appends whose entries are being read from disk, per follower, in order.
    var waitingAppends = NodeMap<Ring<AppendOrder>>()
    /// What followers are being sent.
    var outgoingSnapshot: OutgoingSnapshot?

    /// The members are being changed.
    var isReconciling = false
    /// Nodes on new data directories have been sent nothing yet.
    var mustGreet = false
    /// Of which members the metadata were told that who left may give the copy up, and when they are told again.
    var dismissal = (revision: UInt64(0), again: Instant.zero)

    init(now: Instant) {
        since = now
        lastProgress = now
    }
}

/// What a replica has seen of the other members while it led. It is about them and not about a term, so the next
/// leadership of the replica goes on from it.
struct FollowerNotes {
    /// Since when a follower owes an answer.
    var heard = NodeMap<Instant>()
    /// How far those are who lacked something.
    var catchUps: [NodeID: CatchUp] = [:]
    /// Members whose word does not count, though the group is as it should be.
    var voteless: [NodeID: VotelessMember] = [:]
}

import Primitives
import Raft

/// The state that a replica has only while it leads.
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
    /// While the leadership is being transferred: when the transfer is aborted.
    var transferEndsAt: Instant?

    /// The node is being drained, and no follower could take over yet.
    var awaitsSuccessor = false
    /// Commands of this tick, and of earlier ones while too many entries were on their way.
    var pending = PendingCommands()
    /// The entry whose way to its commit is timed, and when it was proposed.
    var timed: (index: LogIndex, since: Instant)?
    /// How long the last one took.
    var commitTime = Interval.zero
    /// Entries with traced messages that some member has not stored yet.
    var traced: [TracedEntry] = []
    /// Appends whose entries are being read from disk, per follower, in order.
    var waitingAppends = NodeMap<Ring<AppendOrder>>()
    /// The snapshot that followers are being sent.
    var transmission = SnapshotTransmission()
    var reconciliation = Reconciliation()

    init(now: Instant) {
        since = now
        lastProgress = now
    }
}

/// What a replica has observed of the other members while it led. It stays valid for its next leadership.
struct FollowerNotes {
    /// Since when each follower has had an unanswered append.
    var heard = NodeMap<Instant>()
    /// The least time until the next retransmission to a follower that has not answered the last one.
    var backoff = NodeMap<Interval>()
    var membership = MemberObservations()
}

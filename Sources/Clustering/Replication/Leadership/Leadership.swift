import Primitives
import Raft

/// The state that a replica has only while it leads.
///
/// This is a class, so that followers do not pay for its size, and so that a part of it can be changed in place while
/// another is read.
final class Leadership {
    let since: Instant
    /// Index of the term's no-op; the state machine is up to date once it is applied.
    var noop = LogIndex.zero
    /// Whether no entry of this term is committed yet.
    var awaitsCommit = true
    /// When a voter last replied, the commit index advanced, or an idle leader began to wait for a quorum.
    var lastProgress: Instant
    /// While the leadership is being transferred: when the transfer is aborted.
    var transferEndsAt: Instant?

    /// Whether the node is being drained, and no follower could take over yet.
    var awaitsSuccessor = false
    /// Commands to propose: those of this tick, and earlier ones that the in-flight limits held back.
    var pending = PendingCommands()
    /// Set while the pending commands are deferred to share an entry with later ones; see `Replica.defersPending`.
    var deferredUntil: Instant?
    /// Set if the last entry was larger than the shard's `ProposalWindow`.
    var proposalPause: ProposalWindow.Pause?
    /// The uncommitted entries that count against the shard's `ProposalWindow`, with their sizes.
    var entriesInWindow = Ring<(index: LogIndex, bytes: Int)>()
    /// The entry whose commit latency is being measured.
    var timedEntry: (index: LogIndex, sample: ProposalWindow.Sample)?
    var commitTime = Interval.zero
    /// Entries with traced messages that some member has not stored yet.
    var tracedEntries: [TracedEntry] = []
    /// Appends that wait for a disk read, the peer link or the next tick, in order for each follower.
    var waitingAppends = NodeMap<Ring<OutgoingAppend>>()
    var transmission = SnapshotTransmission()
    var reconciliation = Reconciliation()

    init(now: Instant) {
        since = now
        lastProgress = now
    }
}

/// What a replica has observed of the other members while it led. It stays valid for its next leadership.
struct FollowerObservations {
    /// Since when each follower has had an unanswered append.
    var unansweredSince = NodeMap<Instant>()
    /// The retransmission backoff of each follower that has not answered the last retransmission.
    var backoff = NodeMap<Interval>()
    var membership = MemberObservations()
}

extension Leadership {
    /// Removes entries from the `ProposalWindow`, because they are committed or this replica no longer leads.
    func release(from window: inout ProposalWindow, through index: LogIndex = LogIndex(.max)) {
        while let first = entriesInWindow.first, first.index <= index {
            window.release(bytes: first.bytes)
            entriesInWindow.popFirst()
        }
    }
}

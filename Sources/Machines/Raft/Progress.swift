public import Primitives

/// A leader's view of another member's replication progress.
public struct FollowerProgress: Hashable, Sendable {
    /// The last index known to be durable on the follower.
    public var match: LogIndex
    /// The match index used for commits. It ignores acknowledgements that the follower sent while it had no right to
    /// vote, for example after data loss.
    public var commitMatch: LogIndex
    /// The next index to send.
    public var next: LogIndex
    /// Whether the leader sends one append at a time until one is accepted, instead of pipelining.
    public var isProbing: Bool
    /// The minimum index of the snapshot that the follower needs before appends resume; nil if it needs none.
    public var pendingSnapshot: LogIndex?
    /// The number of non-empty appends that the follower has not acknowledged.
    public var inflight: Int
    /// Whether the follower has yet to answer an append, a ReadIndex heartbeat or a snapshot.
    public var awaitsReply: Bool
    /// Whether the caller has reported the peer link as congested.
    public var isPaused: Bool
    /// Whether the follower last reported that it could take over the leadership and serve immediately.
    public var mayLead: Bool
}

enum ProgressState: Hashable, Sendable {
    /// The leader sends one append at a time, to find the last index at which the logs match.
    case probe
    /// Appends are pipelined.
    case replicate
    /// The follower needs a snapshot at index `pending` or later, because its next entry was compacted.
    case snapshot(pending: LogIndex)
}

/// A leader's replication state for one other member.
struct Progress: Sendable {
    let node: NodeID
    /// Whether the member counts towards a quorum; false for a learner.
    var isVoter: Bool
    /// The last index known to match and be durable on the follower. Drops only if it restarts or reports lost records.
    var match = LogIndex.zero
    /// The match index used for commits. It ignores acknowledgements that the follower sent while it had no right to
    /// vote, for example after data loss.
    var commitMatch = LogIndex.zero
    /// The last index that a restarted follower had acknowledged in this term; nil once it has replied again. If the
    /// follower now lacks that entry, its disk was rolled back or lost synced writes.
    var matchBeforeRestart: LogIndex?
    /// The next index to send, above `match` and the snapshot index. Entries below it may have been lost in transit.
    var next: LogIndex
    var state = ProgressState.probe
    /// Whether an append that probes for the follower's last matching index is unanswered.
    var isProbeInFlight = false
    /// Whether the leader has compacted the follower's next entry. The follower will probably reject the next probe and
    /// need a snapshot, so the probe carries no entries.
    var isBehindSnapshot = false
    /// The last index of each non-empty append in flight, ascending.
    var inflight = Ring<LogIndex>()
    /// The commit index last sent to the follower while pipelining. Every later append repeats it.
    var sentCommit = LogIndex.zero
    /// The latest round of ReadIndex heartbeats that the follower has acknowledged.
    var acknowledgedReadRound: UInt64 = 0
    var isPaused = false
    /// The first entry whose sending is deferred, because the other followers suffice for a quorum.
    var deferredFrom: LogIndex?
    /// Whether the follower's last acknowledgement reported that it could lead.
    var mayLead = false

    var isProbing: Bool { state == .probe }

    /// False if this follower's next entry is deferred until `sendDeferredAppends` is called.
    var maySendNext: Bool { deferredFrom.map { next < $0 } ?? true }

    /// The minimum index of the snapshot that the follower is waiting for, if any.
    var pendingSnapshot: LogIndex? {
        guard case .snapshot(let pending) = state else { return nil }
        return pending
    }

    /// Forgets the appends in flight, and restarts the search for the follower's last matching index. The search starts
    /// at the last acknowledged entry, but not below the snapshot. Without any acknowledgement it starts at `next`,
    /// because a follower usually has almost the whole log. If not, its rejection says where to continue.
    mutating func probe(base: LogIndex) {
        state = .probe
        isProbeInFlight = false
        let lastAcknowledged = max(match, matchBeforeRestart ?? .zero)
        let position = lastAcknowledged > .zero ? lastAcknowledged.next : next
        if position <= base { isBehindSnapshot = true }
        next = max(position, base.next)
        inflight.removeAll()
        sentCommit = .zero
    }

    /// Switches to pipelined appends, once the follower's log is known to match at or above the snapshot index.
    mutating func startPipelining() {
        state = .replicate
        isProbeInFlight = false
        isBehindSnapshot = false
    }

    /// Suspends appends until the follower has a snapshot.
    mutating func awaitSnapshot(base: LogIndex) {
        probe(base: base)
        next = max(match, matchBeforeRestart ?? .zero, base).next
        state = .snapshot(pending: base)
    }

    /// Stops counting a restarted follower's acknowledgements until it repeats them.
    mutating func restarted(isSameDirectory: Bool, base: LogIndex) {
        let lastAcknowledged = max(match, matchBeforeRestart ?? .zero)
        matchBeforeRestart = isSameDirectory && lastAcknowledged > .zero ? lastAcknowledged : nil
        match = .zero
        commitMatch = .zero
        mayLead = false
        if pendingSnapshot == nil { probe(base: base) }
    }

    /// Records an acknowledgement and removes the in-flight appends that it covers.
    mutating func acknowledge(through index: LogIndex, counts: Bool) {
        matchBeforeRestart = nil
        match = max(match, index)
        if counts { commitMatch = max(commitMatch, index) }
        invariant(commitMatch <= match, "only acknowledged entries count towards a commit")
        while let last = inflight.first, last <= match { inflight.popFirst() }
    }

    /// Records that the follower's disk lost the entries after `index`.
    mutating func forget(above index: LogIndex) {
        matchBeforeRestart = nil
        match = min(match, index)
        commitMatch = min(commitMatch, index)
    }
}

public import Primitives

/// A leader's view of another member's replication progress.
public struct FollowerProgress: Hashable, Sendable {
    /// The last index known to be durable on the follower.
    public var match: LogIndex
    /// The part of `match` that counts towards a quorum: acknowledged while `RestoredLog.mayVote` was true.
    public var counted: LogIndex
    /// The next index to send.
    public var next: LogIndex
    /// Whether the leader sends one append at a time until one is accepted, instead of pipelining.
    public var isProbing: Bool
    /// The minimum index of the snapshot that the follower needs before appends resume; nil if it needs none.
    public var pendingSnapshot: LogIndex?
    /// Appends with entries sent and not acknowledged.
    public var inflight: Int
    /// Whether entries, a probe, a read round or a snapshot are unanswered. If not, nothing needs retransmitting.
    public var awaitsReply: Bool
    /// Whether the caller has reported the peer link as congested.
    public var isPaused: Bool
    /// Whether the follower last reported that it could take over the leadership and serve immediately.
    public var mayLead: Bool
}

/// How a leader sends to a follower.
enum ProgressState: Hashable, Sendable {
    /// One append at a time, to find the last index at which the logs match.
    case probe
    /// Appends are pipelined.
    case replicate
    /// No appends, because the next entry was compacted. `pending` is the log's base when the snapshot was requested.
    case snapshot(pending: LogIndex)
}

/// A leader's replication state for one other member.
struct Progress: Sendable {
    let node: NodeID
    /// Counts towards a quorum.
    var isVoter: Bool
    /// The last index known to match and be durable on the follower. Drops only if it restarts or reports lost records.
    var match = LogIndex.zero
    /// The part of `match` that counts towards a quorum: acknowledged while the follower was allowed to vote.
    var counted = LogIndex.zero
    /// The index that the follower acknowledged in this term before it restarted; nil once it has replied again. It
    /// must still have those entries, unless its disk was rolled back or lost synced writes.
    var promised: LogIndex?
    /// The next index to send; above `match` and above the log's base. Optimistic: entries below it may have been lost.
    var next: LogIndex
    var state = ProgressState.probe
    /// Whether a probe is unanswered.
    var isProbeInFlight = false
    /// The log was compacted past the follower's position. It will probably reject the probe at the base and need a
    /// snapshot, so entries in that probe would be sent twice.
    var isBehindBase = false
    /// The last index of each non-empty append in flight, ascending.
    var inflight = Ring<LogIndex>()
    /// The commit index last sent while pipelining. Later appends repeat it, so the follower learns it as it catches
    /// up.
    var sentCommit = LogIndex.zero
    /// The highest read round that the follower has echoed.
    var echoed: UInt64 = 0
    var isPaused = false
    /// The first entry that is deferred until `sendDeferredAppends`; nil if none is.
    var deferredFrom: LogIndex?
    /// Whether the follower's last acknowledgement reported that it could lead.
    var mayLead = false

    init(node: NodeID, isVoter: Bool, next: LogIndex) {
        self.node = node
        self.isVoter = isVoter
        self.next = next
    }

    var isProbing: Bool { state == .probe }

    /// Whether the next entry may be sent now, rather than being deferred.
    var isNextDue: Bool { deferredFrom.map { next < $0 } ?? true }

    /// The minimum index of the snapshot that the follower is waiting for, if any.
    var pendingSnapshot: LogIndex? {
        guard case .snapshot(let pending) = state else { return nil }
        return pending
    }

    /// Gives up on the appends in flight and probes after the last acknowledged entry, or at the log's base if that is
    /// later. A follower that has acknowledged nothing is probed at the current position, because it usually has
    /// almost the whole log. If it has less, its rejection says where to continue.
    mutating func probe(base: LogIndex) {
        state = .probe
        isProbeInFlight = false
        let acknowledged = max(match, promised ?? .zero)
        let position = acknowledged > .zero ? acknowledged.next : next
        if position <= base { isBehindBase = true }
        next = max(position, base.next)
        inflight.removeAll()
        sentCommit = .zero
    }

    /// The follower has accepted an append at or above the base, so entries are pipelined again.
    mutating func startPipelining() {
        state = .replicate
        isProbeInFlight = false
        isBehindBase = false
    }

    /// Suspends appends until the follower has a snapshot.
    mutating func awaitSnapshot(base: LogIndex) {
        probe(base: base)
        next = max(match, promised ?? .zero, base).next
        state = .snapshot(pending: base)
    }

    /// Stops counting a restarted follower's acknowledgements until it repeats them.
    mutating func restarted(isSameStore: Bool, base: LogIndex) {
        let acknowledged = max(match, promised ?? .zero)
        promised = isSameStore && acknowledged > .zero ? acknowledged : nil
        match = .zero
        counted = .zero
        mayLead = false
        if pendingSnapshot == nil { probe(base: base) }
    }

    /// Records an acknowledgement and removes the in-flight appends that it covers.
    mutating func acknowledge(through index: LogIndex, counts: Bool) {
        promised = nil
        match = max(match, index)
        if counts { counted = max(counted, index) }
        while let last = inflight.first, last <= match { inflight.popFirst() }
    }

    /// Records that the follower's store lost the entries after `index`.
    mutating func forget(above index: LogIndex) {
        promised = nil
        match = min(match, index)
        counted = min(counted, index)
    }
}

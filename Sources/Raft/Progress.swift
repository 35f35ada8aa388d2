public import Primitives

/// What a leader knows of one other member.
public struct FollowerProgress: Hashable, Sendable {
    /// The last index known to be durable there.
    public var match: LogIndex
    /// `match` as far as a quorum may count it: acknowledged while the follower's word counted
    /// (`RestoredLog.mayVote`).
    public var counted: LogIndex
    /// The next index to send.
    public var next: LogIndex
    /// One append at a time, until the follower accepts one; else appends are pipelined.
    public var isProbing: Bool
    /// It needs a snapshot, up to this index at least, before appends can go on; nil when appends will do.
    public var pendingSnapshot: LogIndex?
    /// Appends with entries sent and not acknowledged.
    public var inflight: Int
    /// Something was sent whose answer is missing: entries, a probe, a read round or a snapshot. Without it nothing is
    /// lost by waiting.
    public var awaitsReply: Bool
    /// The caller said that its link is congested.
    public var isPaused: Bool
    /// Its last acknowledgement said that it could take over the leadership and serve at once.
    public var mayLead: Bool
}

/// How a leader sends to a follower.
enum ProgressState: Hashable, Sendable {
    /// One append at a time, to find where the logs join.
    case probe
    /// Appends follow each other without waiting.
    case replicate
    /// No appends at all: what it needs next is covered by the leader's snapshot, up to `pending` when it was named.
    case snapshot(pending: LogIndex)
}

/// A leader's book on one other member.
struct Progress: Sendable {
    let node: NodeID
    /// Counts towards a quorum.
    var isVoter: Bool
    /// The last index durable there and known to match. Only grows while this node leads, unless the follower says that
    /// its store lost records.
    var match = LogIndex.zero
    /// `match` as far as a quorum may count it: acknowledged while the follower might vote.
    var counted = LogIndex.zero
    /// What an earlier process of the node had acknowledged in this term, until the one that runs now has confirmed it.
    /// What a process says to have on its disk binds its successors, unless the disk was put back or has lied.
    var promised: LogIndex?
    /// The next index to send; above `match` and above the log's base. Optimistic: entries below it may have been lost.
    var next: LogIndex
    var state = ProgressState.probe
    /// While probing: one was sent and not answered.
    var probeIsOut = false
    /// The log was compacted past the follower's position. It will probably reject the probe at the base and need a
    /// snapshot, so entries in that probe would be sent twice.
    var isBehindBase = false
    /// The last index of each append with entries on its way, ascending.
    var inflight = Ring<LogIndex>()
    /// The commit index last told to it while pipelining. Every later append repeats it, so the follower knows it as
    /// far as its log goes.
    var toldCommit = LogIndex.zero
    /// The highest read round it has echoed.
    var echoed: UInt64 = 0
    var isPaused = false
    /// The first entry that waits for `replicateToSpares`; nil when all may go to it.
    var spareFrom: LogIndex?
    /// It could lead, as it said with its last acknowledgement.
    var mayLead = false

    init(node: NodeID, isVoter: Bool, next: LogIndex) {
        self.node = node
        self.isVoter = isVoter
        self.next = next
    }

    var isProbing: Bool { state == .probe }

    /// Whether its next entry may go to it.
    var isNextDue: Bool { spareFrom.map { next < $0 } ?? true }

    /// What it needs up to, when it waits for a snapshot.
    var pendingSnapshot: LogIndex? {
        guard case .snapshot(let pending) = state else { return nil }
        return pending
    }

    /// Gives up on the appends in flight and probes after the last acknowledged entry, or at the log's base if that is
    /// later. A follower that has acknowledged nothing is probed at the current position, because it usually has
    /// almost the whole log. If it has less, its rejection says where to continue.
    mutating func probe(base: LogIndex) {
        state = .probe
        probeIsOut = false
        let acknowledged = max(match, promised ?? .zero)
        let position = acknowledged > .zero ? acknowledged.next : next
        if position <= base { isBehindBase = true }
        next = max(position, base.next)
        inflight.removeAll()
        toldCommit = .zero
    }

    /// The follower has accepted an append at or above the base, so entries are pipelined again.
    mutating func startPipelining() {
        state = .replicate
        probeIsOut = false
        isBehindBase = false
    }

    /// Appends cannot help any more.
    mutating func awaitSnapshot(base: LogIndex) {
        probe(base: base)
        next = max(match, promised ?? .zero, base).next
        state = .snapshot(pending: base)
    }

    /// Another process runs on the node: nothing counts before it has said the same.
    mutating func restarted(isSameStore: Bool, base: LogIndex) {
        let acknowledged = max(match, promised ?? .zero)
        promised = isSameStore && acknowledged > .zero ? acknowledged : nil
        match = .zero
        counted = .zero
        mayLead = false
        if pendingSnapshot == nil { probe(base: base) }
    }

    /// Notes an acknowledgement, and forgets appends that it covers.
    mutating func acknowledge(through index: LogIndex, counts: Bool) {
        promised = nil
        match = max(match, index)
        if counts { counted = max(counted, index) }
        while let last = inflight.first, last <= match { inflight.popFirst() }
    }

    /// The follower's store lost what is above `index`.
    mutating func forget(above index: LogIndex) {
        promised = nil
        match = min(match, index)
        counted = min(counted, index)
    }
}

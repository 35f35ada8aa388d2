public import Primitives

/// An append to send. The caller attaches the data of `append.entries`, and need not wait for its own disk.
public struct OutgoingAppend: Hashable, Sendable {
    public var to: NodeID
    public var append: Append

    public init(to: NodeID, append: Append) {
        self.to = to
        self.append = append
    }
}

public struct RaftOutgoing: Hashable, Sendable {
    public var to: NodeID
    /// The complete message. Unlike an append, it needs no entry data from the caller.
    public var message: RaftMessage

    public init(to: NodeID, message: RaftMessage) {
        self.to = to
        self.message = message
    }
}

/// The group's leader, as far as this replica knows.
public struct LeaderChange: Hashable, Sendable {
    /// The leader; nil if none is known, in which case the caller runs its campaign timer.
    public var leader: NodeID?
    public var term: Term
}

/// A confirmed read. All entries that were committed before `readIndex(context:)` are at or below `index`.
public struct ReadableIndex: Hashable, Sendable {
    /// The value that the caller passed to `readIndex` to identify the read.
    public var context: UInt64
    /// The read may be served once the state machine has applied this index.
    public var index: LogIndex

    public init(context: UInt64, index: LogIndex) {
        self.context = context
        self.index = index
    }
}

/// A protocol violation by a peer: its disk lost durable data, or it is not the node that it claims to be. The caller
/// should log it prominently. The core ignores the offending content, except for `forgotAcknowledged`.
public enum RaftViolation: Hashable, Sendable {
    /// `node` claims to lead in a term that has another leader.
    case secondLeader(node: NodeID, term: Term)
    /// `node`, as leader, contradicts an entry committed here.
    case conflictBelowCommit(node: NodeID, index: LogIndex)
    /// `node` acknowledges an index that this leader does not have.
    case acknowledgedBeyondLog(node: NodeID, index: LogIndex)
    /// `node` restarted without entries it had acknowledged up to `index`: its disk was rolled back or lost writes.
    case forgotAcknowledged(node: NodeID, index: LogIndex)
}

/// The work that the Raft core asks its caller to do, like etcd's `Ready`. The caller reuses one value: each input to
/// the core adds to it, and `removeAll()` keeps the capacity.
///
/// Process it in this order:
/// 1. Truncate the log from `truncateFrom`, in memory and with a record on disk. Create the no-op for `noopAt`.
/// 2. Submit `hardState`, the truncation and the entries of `persist` to the disk. **A group's writes must become
///    durable in submission order.**
/// 3. Send `sendNow` and `appends` immediately, in parallel with the write.
/// 4. When both `hardState` and `persist` are durable, call `durable(hardState:into:)`, then
///    `durable(term:through:into:)` with the last index and its term, and send `sendAfterDurable`. Every hard state
///    must be reported, unless a later one is.
/// 5. If `snapshotInstalled` is set, restore the state machine from the snapshot. Then apply up to `commit`, serve
///    `readable` and fail `failedReads`.
/// 6. Send snapshots to the nodes in `snapshotNeeded`.
///
/// Several `propose`, `durable` and `readIndex` inputs may share a ready. Process the ready between two calls of
/// `receive`, because `persist` and `truncateFrom` refer to the entries attached to a single message.
public struct RaftReady: Sendable {
    /// The term and vote to write to disk. Set again whenever a message must wait for them to become durable.
    public var hardState: HardState?
    /// The first log index to delete. It is above the commit index, and `persist` then starts at or below it.
    public var truncateFrom: LogIndex?
    /// New entries to write. A follower takes them from the message just received, a leader from its proposals.
    public var persist: ClosedRange<LogIndex>?
    /// The index within `persist` of a new leader's no-op. The caller creates the entry with `RaftCore.term`.
    public var noopAt: LogIndex?
    /// Messages that need not wait for the disk.
    public var sendNow: [RaftOutgoing] = []
    /// Messages to send only after all writes of this `RaftReady` are durable.
    public var sendAfterDurable: [RaftOutgoing] = []
    /// Appends to send, including empty ones. The caller attaches the entry data.
    public var appends: [OutgoingAppend] = []
    /// The new commit index; it may be ahead of what is durable here.
    public var commit: LogIndex?
    public var role: RaftRole?
    /// A change of leader. If the caller considers the new leader down, it must call `leaderSuspected` again.
    public var leader: LeaderChange?
    public var readable: [ReadableIndex] = []
    /// The contexts of reads that failed because this node does not lead, or because too many reads are pending.
    public var failedReads: [UInt64] = []
    /// The followers to which the caller must send its newest snapshot (at or above `RaftCore.baseIndex`). A follower
    /// that still lacks it is listed again after `retransmit` or when it campaigns. The caller then continues the
    /// running transfer, or restarts one that may have been lost.
    public var snapshotNeeded: [NodeID] = []
    /// A snapshot has replaced the log up to this index. The caller restores the state machine from it.
    public var snapshotInstalled: LogIndex?
    /// Set with `snapshotInstalled` if the entries after the snapshot, from this index on, were discarded too. The
    /// caller drops them from memory. They are already truncated on disk (`RaftCore.keepsSuffix`).
    public var snapshotDroppedFrom: LogIndex?
    public var violations: [RaftViolation] = []
    /// The answer to a pre-vote or vote request, for display.
    public var decision: VoteDecision?

    public init() {}

    public var isEmpty: Bool {
        hardState == nil && truncateFrom == nil && persist == nil && commit == nil && role == nil && leader == nil
            && sendNow.isEmpty && sendAfterDurable.isEmpty && appends.isEmpty && readable.isEmpty
            && failedReads.isEmpty && snapshotNeeded.isEmpty && snapshotInstalled == nil && violations.isEmpty
    }

    /// Removes all pending work, and keeps the arrays' capacity for reuse.
    public mutating func removeAll() {
        hardState = nil
        truncateFrom = nil
        persist = nil
        noopAt = nil
        sendNow.removeAll(keepingCapacity: true)
        sendAfterDurable.removeAll(keepingCapacity: true)
        appends.removeAll(keepingCapacity: true)
        commit = nil
        role = nil
        leader = nil
        readable.removeAll(keepingCapacity: true)
        failedReads.removeAll(keepingCapacity: true)
        snapshotNeeded.removeAll(keepingCapacity: true)
        snapshotInstalled = nil
        snapshotDroppedFrom = nil
        violations.removeAll(keepingCapacity: true)
        decision = nil
    }

    mutating func addSnapshotNeeded(_ node: NodeID) {
        if !snapshotNeeded.contains(node) { snapshotNeeded.append(node) }
    }

    mutating func addPersist(_ range: ClosedRange<LogIndex>) {
        guard let pendingRange = persist else {
            persist = range
            return
        }
        precondition(pendingRange.upperBound.next == range.lowerBound, "a gap between entries to persist")
        persist = pendingRange.lowerBound...range.upperBound
    }

    /// Records a truncation, and removes the truncated entries from `persist` and `noopAt`.
    mutating func addTruncate(from index: LogIndex) {
        if let pendingRange = persist, pendingRange.upperBound >= index {
            persist = pendingRange.lowerBound < index ? pendingRange.lowerBound...(index - 1) : nil
        }
        if let noop = noopAt, noop >= index { noopAt = nil }
        truncateFrom = min(truncateFrom ?? index, index)
    }
}

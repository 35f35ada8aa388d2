public import Primitives

/// A message between the replicas of one group. The caller's envelope carries the group and the sender.
///
/// Loss, duplication, delay and reordering do not affect safety. See `RaftCore` for the liveness requirements.
public enum RaftMessage: Hashable, Sendable {
    /// Asks whether the receiver would grant a vote. Changes no replica's term.
    case preVote(PreVote)
    case preVoteReply(VoteReply)
    case vote(Vote)
    case voteReply(VoteReply)
    /// An AppendEntries request. Without entries it is a heartbeat, or probes for the follower's last matching index.
    case append(Append)
    case appendReply(AppendReply)
    /// The leader of this term asks the receiver to campaign at once: a leadership transfer (thesis, section 3.10).
    case timeoutNow(Term)
    /// The sender led in this term and has stepped down.
    case leaderGone(Term)
}

/// A pre-vote request (thesis, section 9.6).
public struct PreVote: Hashable, Sendable {
    /// The term that the sender would campaign in: its own plus one.
    public var term: Term
    public var lastIndex: LogIndex
    public var lastTerm: Term
    /// The sender's turn to campaign, as assigned by the last leader. The lower rank wins a tie between pre-candidates.
    public var rank: UInt8

    public init(term: Term, lastIndex: LogIndex, lastTerm: Term, rank: UInt8) {
        self.term = term
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.rank = rank
    }
}

/// A request for a vote (Raft paper, section 5.2). The sender's own vote may not be durable yet.
public struct Vote: Hashable, Sendable {
    public var term: Term
    public var lastIndex: LogIndex
    public var lastTerm: Term
    /// Whether the election is part of a leadership transfer, so that voters take part despite a live leader.
    public var isTransfer: Bool

    public init(term: Term, lastIndex: LogIndex, lastTerm: Term, isTransfer: Bool) {
        self.term = term
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.isTransfer = isTransfer
    }
}

public struct VoteReply: Hashable, Sendable {
    /// The term asked for when a pre-vote is granted, else the sender's own term.
    public var term: Term
    public var isGranted: Bool
    /// The voter's last entry, from which the winner can send at once. Zero if it is not reported.
    public var lastIndex = LogIndex.zero
    public var lastTerm = Term.zero

    public init(term: Term, isGranted: Bool) {
        self.term = term
        self.isGranted = isGranted
    }
}

/// The header of an AppendEntries request (Raft paper, section 5.3).
///
/// The entries are `prevIndex + 1 ... prevIndex + count`. They all have the same term, because the leader starts a new
/// message at each term boundary. The caller attaches their data after the header.
public struct Append: Hashable, Sendable {
    public var term: Term
    /// The index that precedes the entries. The receiver's entry at this index must have the term `prevTerm`.
    public var prevIndex: LogIndex
    /// The term of the entry at `prevIndex`; zero at index 0.
    public var prevTerm: Term
    /// The leader's commit index; the receiver clamps it to the last index known to match the leader's log.
    public var commit: LogIndex
    /// The number of attached entries, at most `RaftLimits.entriesPerAppend`; 0 for a heartbeat.
    public var count: UInt64
    /// The term of each of the `count` entries; zero when there are none.
    public var entriesTerm: Term
    /// The receiver's turn to campaign if this leader fails (0 is first); `Append.noRank` if it has none.
    public var rank: UInt8
    /// The number of the ReadIndex heartbeat round, which the follower echoes in its reply; 0 for none.
    public var readContext: UInt64

    /// The rank of a replica that no leader has told when to campaign, such as a learner.
    public static let noRank: UInt8 = 255

    /// Creates an append; the defaults are those of a heartbeat.
    public init(
        term: Term, prevIndex: LogIndex, prevTerm: Term, commit: LogIndex, count: UInt64 = 0,
        entriesTerm: Term = .zero, rank: UInt8 = Append.noRank, readContext: UInt64 = 0
    ) {
        self.term = term
        self.prevIndex = prevIndex
        self.prevTerm = prevTerm
        self.commit = commit
        self.count = count
        self.entriesTerm = entriesTerm
        self.rank = rank
        self.readContext = readContext
    }

    /// The index of the last entry; `prevIndex` when there is none.
    public var lastIndex: LogIndex { prevIndex + count }

    /// The indices of the entries that the append carries; nil for an empty append.
    public var entries: ClosedRange<LogIndex>? { count == 0 ? nil : prevIndex.next...lastIndex }

    /// Splits the append into its first `count` entries and the rest, to limit the size of a message.
    ///
    /// The core need not know about the split, because replies refer to indices rather than messages.
    /// - Precondition: `count` is in `1..<self.count`.
    public func split(after count: UInt64) -> (first: Append, rest: Append) {
        precondition(count > 0 && count < self.count)
        var first = self
        var rest = self
        first.count = count
        rest.prevIndex = prevIndex + count
        rest.prevTerm = entriesTerm
        rest.count = self.count - count
        return (first, rest)
    }
}

/// The reply to an append. It acknowledges only durable entries.
public struct AppendReply: Hashable, Sendable {
    public var term: Term
    /// Whether the sender's log matches the leader's at `prevIndex`.
    public var isAccepted: Bool
    /// Accepted: the sender's last durable index known to match the leader's log. Rejected: the append's `prevIndex`.
    public var index: LogIndex
    /// Accepted: the last index known to match, durable or not. Rejected: where the leader should probe next, which is
    /// the sender's last index up to `prevIndex` whose term is at most `prevTerm`.
    public var hintIndex: LogIndex
    /// In a rejection, the term of the follower's entry at `hintIndex`; otherwise zero.
    public var hintTerm: Term
    /// The ReadIndex heartbeat round, echoed from the append; 0 for none.
    public var readContext: UInt64
    /// False if the leader must not count this reply towards a quorum, because the follower lost durable data or does
    /// not consider itself a member. Also false in a rejection if a crash may have left its log inconsistent.
    public var mayVote: Bool
    /// In an acknowledgement: whether the follower could be elected and serve at once, if its log is long enough.
    public var mayLead: Bool

    public init(
        term: Term, isAccepted: Bool, index: LogIndex, hintIndex: LogIndex, hintTerm: Term = .zero,
        readContext: UInt64 = 0, mayVote: Bool = true, mayLead: Bool = true
    ) {
        self.term = term
        self.isAccepted = isAccepted
        self.index = index
        self.hintIndex = hintIndex
        self.hintTerm = hintTerm
        self.readContext = readContext
        self.mayVote = mayVote
        self.mayLead = mayLead
    }
}

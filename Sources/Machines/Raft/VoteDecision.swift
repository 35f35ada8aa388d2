public import Primitives

/// How a replica answered a pre-vote or vote request. It is reported for display, and requires no action.
public struct VoteDecision: Hashable, Sendable {
    /// Why a vote was refused. The raw values are the names in the HTTP API.
    public enum Refusal: String, Hashable, Sendable {
        case mayNotVote = "may_not_vote"
        case staleLog = "stale_log"
        case hasLeader = "has_leader"
        case oldTerm = "old_term"
        /// The replica supports another candidate, which may be itself.
        case alreadyVoted = "already_voted"
    }

    public var term: Term
    public var candidate: NodeID
    public var isPreVote: Bool
    /// Nil if the vote was granted.
    public var refusal: Refusal?
}

extension RaftCore {
    /// Explains a refusal that has been decided. Of several causes, it names the one that lasts longest.
    func refusal(lastIndex: LogIndex, lastTerm: Term, isTermOld: Bool) -> VoteDecision.Refusal {
        guard mayVote && isInConfiguration else { return .mayNotVote }
        guard isUpToDate(lastIndex: lastIndex, lastTerm: lastTerm) else { return .staleLog }
        if leader != nil { return .hasLeader }
        return isTermOld ? .oldTerm : .alreadyVoted
    }
}

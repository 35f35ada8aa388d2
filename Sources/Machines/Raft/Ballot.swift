import Primitives

/// Records which voters granted or refused their vote in one election or pre-vote round.
struct Ballot: Sendable {
    /// The term of the election; zero if there is no round.
    let term: Term
    private var granted: UInt8 = 0
    private var refused: UInt8 = 0

    init(term: Term = .zero) { self.term = term }

    var grantedCount: Int { granted.nonzeroBitCount }
    var refusedCount: Int { refused.nonzeroBitCount }

    /// Whether the voter at `position` in the list of voters has answered in this election round.
    func hasAnswer(of position: Int) -> Bool { (granted | refused) & (1 << UInt8(position)) != 0 }

    /// Records a reply. A grant overrides an earlier refusal and is never withdrawn.
    mutating func record(_ position: Int, isGranted: Bool) {
        precondition(position < RaftLimits.voters, "a vote from beyond the list of voters")
        invariant(term > .zero, "a reply is counted only in an open round")
        let bit: UInt8 = 1 << UInt8(position)
        if isGranted {
            granted |= bit
            refused &= ~bit
        } else if granted & bit == 0 {
            refused |= bit
        }
    }
}

struct RefusedPreVote: Sendable {
    var node: NodeID
    var message: PreVote
}

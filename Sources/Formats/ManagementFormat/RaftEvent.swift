/// A step of an election on one node. The names of the properties are those of the HTTP API.
package struct RaftEvent: Codable, Hashable, Sendable {
    package enum Kind: String, Sendable {
        case lastHeartbeat = "last_heartbeat"
        case suspected
        case preVoteRequested = "pre_vote_requested"
        case preVoteGranted = "pre_vote_granted"
        case preVoteRefused = "pre_vote_refused"
        case voteRequested = "vote_requested"
        case voteGranted = "vote_granted"
        case voteRefused = "vote_refused"
        case elected
        case firstCommit = "first_commit"
        case firstConfirm = "first_confirm"
        case steppedDown = "stepped_down"
        case truncated
    }

    /// A ``Kind`` as text, so that the events of a later release can be read.
    package var event: String
    /// The time of the event, in microseconds since 1970.
    package var microseconds: Int
    /// What the node did, in words that follow its name: "asks for votes in term 3".
    package var text: String
    /// The node that is suspected, or that asked for the vote.
    package var peer: String?
    package var term: UInt64?
    /// The cause of a suspicion, as in the events API. For a refusal: `stale_log`, `has_leader`, `already_voted`,
    /// `old_term` or `may_not_vote`.
    package var reason: String?
    /// The first entry that was truncated, and the number of truncated entries.
    package var index: UInt64?
    package var entries: UInt64?
    /// For a `suspected` event, the time since the peer was last seen working.
    package var duration_microseconds: Int?

    package var kind: Kind? { Kind(rawValue: event) }

    package init(_ kind: Kind, at microseconds: Int, _ text: String, peer: String? = nil, term: UInt64? = nil) {
        event = kind.rawValue
        self.microseconds = microseconds
        self.text = text
        self.peer = peer
        self.term = term
    }
}

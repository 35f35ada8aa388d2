package import Primitives
import Raft

/// The term and index of the last entry in a replica's log.
package struct LogEnd: Hashable, Comparable, Sendable {
    var term: Term
    var index: LogIndex
    /// Whether the node could lead the group with this log.
    var mayLead: Bool

    package init(term: Term, index: LogIndex, mayLead: Bool) {
        (self.term, self.index, self.mayLead) = (term, index, mayLead)
    }

    /// Orders logs by Raft's "more up-to-date" rule.
    package static func < (a: LogEnd, b: LogEnd) -> Bool { (a.term, a.index) < (b.term, b.index) }

    package static func decode(_ content: Bytes) throws(DecodingFailure) -> [GroupID: LogEnd] {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var ends: [GroupID: LogEnd] = [:]
            while !reader.isAtEnd {
                let group = GroupID(try reader.read())
                ends[group] = LogEnd(
                    term: Term(try reader.read()), index: LogIndex(try reader.read()),
                    mayLead: try reader.read(UInt8.self) == 1)
            }
            return ends
        }
    }
}

extension LogEnd {
    init(of replica: Replica, mayLead: Bool = true) {
        self.init(term: replica.raft.lastTerm, index: replica.raft.lastIndex, mayLead: mayLead)
    }

    /// Returns nil unless the message asks for a vote or a pre-vote.
    init?(ofCandidate message: RaftMessage) {
        switch message {
        case .preVote(let request): self.init(term: request.lastTerm, index: request.lastIndex, mayLead: true)
        case .vote(let request): self.init(term: request.lastTerm, index: request.lastIndex, mayLead: true)
        default: return nil
        }
    }
}

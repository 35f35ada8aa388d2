public import Primitives

/// The voters and learners of a group.
public struct RaftConfiguration: Hashable, Sendable {
    /// The voters, ascending and distinct, at most 7. A node whose removal is committed can only follow. The list is
    /// empty only on a former voter that lost its disk and must learn the configuration from a leader.
    public let voters: [NodeID]
    /// Members that receive the log, count towards no quorum and never campaign. Ascending, distinct, and not voters.
    public let learners: [NodeID]
    /// Whether the group has one more voter: an earlier replica on this node, such as on a lost disk. It cannot be
    /// listed, because the core would mistake it for itself, but the other members include it in their quorum.
    public let hasFormerSelf: Bool

    /// - Precondition: at most 7 voters and 31 learners, all distinct; any order.
    public init(voters: [NodeID], learners: [NodeID] = [], hasFormerSelf: Bool = false) {
        precondition(voters.count <= RaftLimits.voters, "a group has at most 7 voters")
        precondition(learners.count <= RaftLimits.learners, "a group has at most 31 learners")
        self.voters = voters.sorted()
        self.learners = learners.sorted()
        self.hasFormerSelf = hasFormerSelf
        let all = members
        for position in all.indices.dropFirst() {
            precondition(all[position - 1] < all[position], "a member is named twice")
        }
    }

    /// The size of a majority of the voters.
    public var quorum: Int { majority(of: voters.count + (hasFormerSelf ? 1 : 0)) }

    /// Voters and learners, ascending.
    public var members: [NodeID] { (voters + learners).sorted() }

    /// Whether `next` may follow this configuration. At most one voter is added or removed, so that old and new
    /// majorities overlap. A new voter must have been a learner, so that its log is not empty. Learners may change
    /// freely. An unchanged configuration is valid, because its entry may carry other data for the caller.
    public func isOneStep(to next: RaftConfiguration) -> Bool {
        let addedVoters = next.voters.filter { !voters.contains($0) }
        let removedVoters = voters.filter { !next.voters.contains($0) }
        return !next.voters.isEmpty && addedVoters.count + removedVoters.count <= 1
            && addedVoters.allSatisfy { learners.contains($0) }
    }

    package func position(of node: NodeID) -> Int? {
        for position in voters.indices where voters[position] == node { return position }
        return nil
    }
}

/// A configuration and its position in the log.
public struct IndexedConfiguration: Hashable, Sendable {
    /// The index of the configuration entry; 0 for the group's initial configuration.
    public var index: LogIndex
    /// The configuration, which takes effect as soon as a replica appends the entry.
    public var configuration: RaftConfiguration

    public init(index: LogIndex, configuration: RaftConfiguration) {
        self.index = index
        self.configuration = configuration
    }
}

/// Why a leader does not propose a configuration.
public enum ConfigurationRefusal: Error, Hashable, Sendable {
    /// This node is not the leader, or is transferring its leadership.
    case notLeading
    /// No entry of the leader's term is committed yet. An earlier leader's change could still commit, and the two
    /// majorities need not overlap (the single-server membership bug reported in July 2015).
    case notCommittedInTerm
    /// The previous membership change is not committed yet.
    case changeUnderWay
    /// The change adds or removes more than one voter, adds a voter that was not a learner, or leaves no voters.
    case notOneStep
    /// The learner to be promoted has not acknowledged the newest configuration entry.
    case notCaughtUp
}

/// The size limits of a Raft group and its messages.
public enum RaftLimits {
    public static let voters = 7
    public static let learners = 31
    /// The maximum number of entries in one append. The caller limits the bytes with `Append.split(after:)`.
    public static let entriesPerAppend: UInt64 = 64
    /// An append that probes for a follower's last matching index carries the missing entries only if there are at most
    /// this many, because the follower may reject them or already have them.
    public static let entriesPerProbe: UInt64 = 8
    /// The maximum number of non-empty appends in flight to one follower.
    public static let inflightAppends = 64
    /// The maximum number of ReadIndex requests that wait for a quorum. Further requests fail.
    public static let pendingReads = 4_096
    /// The highest term, index or read context in a message, so that arithmetic on a peer's values cannot overflow.
    public static let highestNumber = CounterBound.received
    /// The largest entry count accepted in a received append. It leaves room for later releases to send larger appends,
    /// and is small enough that index arithmetic cannot overflow.
    public static let maxDecodedEntries: UInt64 = 65_536
}

/// A replica's persistent term and vote. They share one record, so that a new term clears the vote atomically.
public struct HardState: Hashable, Sendable {
    /// The newest term this node has seen.
    public var term: Term
    /// The candidate that this node voted for in `term`.
    public var vote: NodeID?

    public init(term: Term = .zero, vote: NodeID? = nil) {
        self.term = term
        self.vote = vote
    }
}

/// A replica's role in its group.
public enum RaftRole: UInt8, Hashable, Sendable {
    /// Follows a leader, or waits for one.
    case follower
    /// Runs a pre-vote, which writes nothing to disk (thesis, section 9.6).
    case preCandidate
    /// Requests votes in a term that it has started.
    case candidate
    /// Appends proposals to the log and replicates them.
    case leader
}

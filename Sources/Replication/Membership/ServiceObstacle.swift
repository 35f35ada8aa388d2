package import Primitives

/// Why a node does not serve clients as it should.
package enum ServiceObstacle: Hashable, Sendable {
    /// The cluster's metadata are not here, or are older than this start of the node.
    case metadataBehind
    /// The metadata have no leader, or one that this node does not reach.
    case noMetadataLeader
    /// The metadata do not know the node's data directory, or the node is no full member of their group yet.
    case notTakenIn
    /// With itself the node reaches no majority of those that vote on the metadata.
    case cutOff
    /// This many queues have no leader that this node can reach, although other nodes reach more of the cluster.
    case partitioned(Int)
    /// The data directory before this one had copies of queues that are not whole here again.
    case refilling(RejoinProgress)
    /// So many copies here lack what was committed while the node was down.
    case late(Int)
    /// So many copies here have no vote, as their logs may lack what they had acknowledged.
    case voteless(Int)
    /// The disk has lost records, and with them perhaps votes: nothing here votes any more.
    case recordsLost
    /// The data directory is an older copy of itself, and without it there may be no majority.
    case olderCopy
    /// The data directory is a file-level copy, and these nodes have not yet confirmed that it is up to date.
    case unverifiedCopy([NodeID])
    /// These nodes have gone on from a restored data directory without this one, or the other way round, and neither
    /// side can replace the other.
    case diverged([NodeID])

    /// An election, or a link that is made anew, may be all that there is to it.
    package var mayPass: Bool {
        switch self {
        case .noMetadataLeader, .cutOff, .partitioned: true
        case .metadataBehind, .notTakenIn, .refilling, .late, .voteless, .recordsLost, .olderCopy, .unverifiedCopy,
            .diverged:
            false
        }
    }
}

/// How far a node is that lost its data directory.
package struct RejoinProgress: Hashable, Sendable {
    /// Replicated queues that should have a copy here.
    package var queues: Int
    /// Those that have it: it votes in the queue's group.
    package var whole: Int
    /// Queues whose only copy was in the lost directory, ascending: there is nobody to fill it again.
    package var orphans: [GroupID]

    /// Counts queues.
    package init(queues: Int, whole: Int, orphans: [GroupID] = []) {
        self.queues = queues
        self.whole = whole
        self.orphans = orphans
    }
}

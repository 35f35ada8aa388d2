package import Primitives

package enum ServiceBlockingReason: Hashable, Sendable {
    /// The local metadata is missing, or has not recorded this start of the node yet.
    case metadataBehind
    case noMetadataLeader
    /// The metadata does not name the node's data directory, or the node has not joined the metadata group yet.
    case notTakenIn
    /// The node cannot reach a majority of the metadata group's voters, counting itself.
    case cutOff
    /// A partial network partition cuts this node off from the leaders of this many queues.
    case partitioned(Int)
    /// Some queue replicas from the node's previous data directory have not been fully restored yet.
    case refilling(RejoinProgress)
    /// This many local replicas lack entries that were committed while the node was down.
    case late(Int)
    /// This many local replicas may not vote, because their logs may lack acknowledged entries.
    case voteless(Int)
    /// The disk has lost records, which may have included votes, so no local replica may vote.
    case recordsLost
    /// The data directory was rolled back, and the other nodes may have no majority without it.
    case olderCopy
    /// Other nodes have yet to confirm that the data directory is up to date.
    case unverified(DirectoryWait)
    /// The node and its reachable peers have not stored each other's counts yet.
    case exchangingCounts
    /// The logs of these nodes diverged from this node's after a restore from a backup. Neither side has a majority
    /// without the other, so neither can be told to discard its data.
    case diverged([NodeID])

    /// Whether the condition may be transient, and end with an election or a reconnection.
    package var isTransient: Bool {
        switch self {
        case .noMetadataLeader, .cutOff, .partitioned: true
        case .metadataBehind, .notTakenIn, .refilling, .late, .voteless, .recordsLost, .olderCopy, .unverified,
            .exchangingCounts, .diverged:
            false
        }
    }
}

/// The progress of a node that is restoring its replicas after it lost its data directory.
package struct RejoinProgress: Hashable, Sendable {
    /// The number of replicated queues that should have a replica on this node.
    package var queues: Int
    /// The number of queues whose local replica is restored and votes again.
    package var whole: Int
    /// The queues whose only replica was in the lost data directory, ascending. No peer can restore them.
    package var orphans: [GroupID]
    /// The queues with two replicas, ascending. The surviving replica is not a majority, so it cannot restore this one.
    package var pairs: [GroupID]

    package init(queues: Int, whole: Int, orphans: [GroupID] = [], pairs: [GroupID] = []) {
        self.queues = queues
        self.whole = whole
        self.orphans = orphans
        self.pairs = pairs
    }
}

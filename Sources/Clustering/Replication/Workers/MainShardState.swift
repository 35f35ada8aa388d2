import Primitives

/// The main shard's state that tells a worker whose messages to accept, and whether it may take part in consensus.
struct MainShardState: Equatable, Sendable {
    struct Peer: Equatable, Sendable {
        let node: NodeID
        let standing: PeerState.Standing
    }

    var initialMembers: [GroupDescriptor.Member] = []
    var peers: [Peer] = []
    var trust = DirectoryTrust()
    var epoch = ClusterEpoch.first
    /// Whether the main shard knows of a node restart that it must record on disk before any further log entry.
    var hasUnrecordedStarts = true
}

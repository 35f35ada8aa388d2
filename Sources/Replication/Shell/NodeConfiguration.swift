package import LogStore
package import PeerLink
package import Primitives

/// What a node needs to know to replicate.
package struct NodeConfiguration: Sendable {
    /// The configured number of this node.
    package var node: NodeID
    /// The directory of the node log; created when missing.
    package var directory: String
    /// Where this node listens for its peers.
    package var listen: PeerAddress
    /// See `PeerLinkConfiguration.bindPort`.
    package var bindPort: UInt16?
    /// The other nodes.
    package var peers: [PeerEndpoint]
    /// What peers prove to each other: the first is used, all are accepted.
    package var secrets: [PeerSecret]
    /// Others may have joined a node that has no `peers`: on an empty store it listens for them before it founds a
    /// cluster of its own.
    package var mayHaveJoiners = false
    /// For what the nodes send to each other; nil for plain text.
    package var encryption: PeerEncryption?
    /// Timing and bounds of the replicas.
    package var shard = ShardConfiguration()
    /// Segments and pacing of the node log.
    package var log = LogConfiguration()
    /// How cold segments of the node log are read in the background.
    package var scrub = ScrubConfiguration()
    /// Heartbeats and suspicion.
    package var liveness = LivenessConfiguration()

    /// The rest has defaults.
    package init(
        node: NodeID, directory: String, listen: PeerAddress, peers: [PeerEndpoint], secrets: [PeerSecret]
    ) {
        self.node = node
        self.directory = directory
        self.listen = listen
        self.peers = peers
        self.secrets = secrets
    }
}

package import LogStore
package import PeerLink
package import Primitives

package struct NodeConfiguration: Sendable {
    package var node: NodeID
    /// The directory of the node log; created when missing.
    package var directory: String
    package var listen: PeerAddress
    /// The port to listen on, if a proxy forwards the advertised peer port to it.
    package var bindPort: UInt16?
    package var peers: [PeerEndpoint]
    /// The shared secrets that authenticate peers. The node uses the first and accepts any of them.
    package var secrets: [PeerSecret]
    /// Whether other nodes may have joined this one although it has no configured peers. If its data directory is
    /// empty, the node then waits for them to connect before it bootstraps a new cluster.
    package var mayHaveUnlistedPeers = false
    /// The encryption of peer connections; nil for plain text.
    package var encryption: PeerEncryption?
    /// Whether the process exists only to run this node.
    package var ownsProcess = false
    package var shard = ShardConfiguration()
    package var log = LogConfiguration()
    package var scrub = ScrubConfiguration()
    package var liveness = LivenessConfiguration()

    package init(node: NodeID, directory: String, listen: PeerAddress, peers: [PeerEndpoint], secrets: [PeerSecret]) {
        self.node = node
        self.directory = directory
        self.listen = listen
        self.peers = peers
        self.secrets = secrets
    }
}

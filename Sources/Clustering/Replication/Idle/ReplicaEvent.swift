import Primitives
import Raft

/// A node-level event that concerns all replicas of a shard. An idle replica receives it late; see `IdleReplicas`.
enum ReplicaEvent: Equatable {
    /// This process has restored its replicas.
    case started
    case linkUp(NodeID, isNewProcess: Bool, isSameDirectory: Bool)
    case linkDown(NodeID)
    case nodeUp(NodeID, isNewProcess: Bool)
    case suspected(NodeID)
    /// A peer's process has certainly ended.
    case ended(NodeID)
    /// A peer's heartbeats disagree with this node about which groups the peer leads, and the peer link is down.
    case leadershipDigestMismatch(NodeID)
    case stalled
    /// A peer has to be told of the queues that this node leads and the peer has no replica of.
    case announcementDue(NodeID)
    /// Leaderships may now be transferred back to this peer, in the groups whose preferred leader it is.
    case leadershipReturnDue(NodeID)
    /// Some peer has been connected to more nodes than this node for a while.
    case connectivityDiffers
    /// This node may campaign again, after draining or after its data directory was verified.
    case campaignsAllowed
    /// The metadata has registered a different data directory for some node.
    case directoryReplaced

    /// Whether a replica that has missed the event may be wrong about its leader or its followers.
    ///
    /// - Parameter ignored: a peer whose failures and reconnections do not count.
    func outdates(ignoring ignored: NodeID? = nil) -> Bool {
        switch self {
        case .started, .stalled: true
        case .linkUp(let peer, _, _), .linkDown(let peer), .nodeUp(let peer, _), .suspected(let peer),
            .leadershipDigestMismatch(let peer):
            peer != ignored
        case .announcementDue, .leadershipReturnDue, .connectivityDiffers, .campaignsAllowed, .directoryReplaced,
            .ended:
            false
        }
    }
}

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

    func deliver(to replica: Replica, in shard: Shard) {
        switch self {
        case .started: Self.seekLeader(replica, shard)
        case .linkUp(let peer, let isNewProcess, let isSameDirectory):
            if replica.isLeader { replica.machine?.peerChanged(peer, .returned) }
            if isNewProcess && replica.isLeader {
                replica.raft.peerRestarted(peer, isSameDirectory: isSameDirectory)
                replica.followers.membership.memberRestarted(peer)
            }
            shard.membership.reconcileIfNeeded(replica)
            guard shard.replicatesTo(peer, replica) || replica.knownLeader == peer else { return }
            shard.retransmit(replica, to: peer)
            if replica.isLeader { shard.activate(replica) } else { Self.seekLeader(replica, shard) }
        case .linkDown(let peer): Self.resetLink(to: peer, replica, shard)
        case .nodeUp(let peer, let isNewProcess):
            if replica.peers.contains(peer) || replica.knownLeader == peer {
                if isNewProcess && replica.knownLeader == peer { shard.leaderSuspected(replica) }
                Self.seekLeader(replica, shard)
            }
            if replica.isLeader { replica.machine?.peerChanged(peer, .returned) }
            shard.membership.reconcileIfNeeded(replica)
        case .suspected(let peer): Self.suspect(peer, replica, shard)
        case .ended(let peer): if replica.isLeader { replica.machine?.peerChanged(peer, .ended) }
        case .leadershipDigestMismatch(let peer): if replica.knownLeader == peer { shard.leaderSuspected(replica) }
        case .stalled: if replica.isLeader && !replica.isSoleVoter { shard.step(replica) { $0.quorumLost(into: &$1) } }
        case .announcementDue(let peer): shard.leaders.announce([replica], to: peer)
        case .leadershipReturnDue(let peer): shard.balancer.queueTransferToPreferred(of: replica, to: peer)
        case .connectivityDiffers: shard.balancer.checkConnectivity(of: replica)
        case .campaignsAllowed: if replica.knownLeader == nil { shard.campaigns.scheduleFirst(replica) }
        case .directoryReplaced: shard.membership.reconcileIfNeeded(replica)
        }
    }

    private static func seekLeader(_ replica: Replica, _ shard: Shard) {
        if replica.knownLeader == nil && replica.election.campaignAt == nil { shard.campaigns.scheduleFirst(replica) }
    }

    private static func resetLink(to peer: NodeID, _ replica: Replica, _ shard: Shard) {
        replica.leadership?.transmission.peerLinkLost(to: peer)
        if replica.isLeader { replica.machine?.peerChanged(peer, .peerLinkLost) }
        guard replica.peers.contains(peer) || replica.knownLeader == peer else { return }
        replica.leadership?.waitingAppends[peer] = nil
        replica.readBuffers[.follower(peer)] = nil
        shard.step(replica) { $0.peerReset(peer, into: &$1) }
    }

    private static func suspect(_ peer: NodeID, _ replica: Replica, _ shard: Shard) {
        // A suspicion that ended before it reached an idle replica is no reason for an election.
        guard !shard.isUp(peer) else { return }
        if replica.knownLeader == peer { shard.leaderSuspected(replica) }
        if replica.isLeader && !shard.isMajorityUp(replica) { shard.step(replica) { $0.quorumLost(into: &$1) } }
        if replica.isLeader { replica.machine?.peerChanged(peer, .suspected) }
    }
}

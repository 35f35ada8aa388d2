import Primitives
import Raft

// What each node event means for one replica.
extension Shard {
    func deliver(_ event: ReplicaEvent, to replica: Replica) {
        switch event {
        case .started: campaigns.seekLeader(replica)
        case .linkUp(let peer, let isNewProcess, let isSameDirectory):
            if replica.isLeader { replica.machine?.peerChanged(peer, .returned) }
            if isNewProcess && replica.isLeader {
                replica.peerRestarted(peer, isSameDirectory: isSameDirectory)
                replica.followers.membership.memberRestarted(peer)
            }
            membership.reconcileIfNeeded(replica)
            guard replicatesTo(peer, replica) || replica.knownLeader == peer else { return }
            retransmit(replica, to: peer)
            if replica.isLeader { activate(replica) } else { campaigns.seekLeader(replica) }
        case .linkDown(let peer): resetLink(to: peer, replica)
        case .nodeUp(let peer, let isNewProcess):
            if replica.peers.contains(peer) || replica.knownLeader == peer {
                if isNewProcess && replica.knownLeader == peer { leaderSuspected(replica) }
                campaigns.seekLeader(replica)
            }
            if replica.isLeader { replica.machine?.peerChanged(peer, .returned) }
            membership.reconcileIfNeeded(replica)
        case .suspected(let peer): suspect(peer, replica)
        case .ended(let peer): if replica.isLeader { replica.machine?.peerChanged(peer, .ended) }
        case .leadershipDigestMismatch(let peer): if replica.knownLeader == peer { leaderSuspected(replica) }
        case .stalled: if replica.isLeader && !replica.isSoleVoter { stepDown(replica) }
        case .announcementDue(let peer): leaders.announce([replica], to: peer)
        case .leadershipReturnDue(let peer): balancer.queueTransferToPreferred(of: replica, to: peer)
        case .connectivityDiffers: balancer.checkConnectivity(of: replica)
        case .campaignsAllowed: if replica.knownLeader == nil { campaigns.scheduleFirst(replica) }
        case .directoryReplaced: membership.reconcileIfNeeded(replica)
        }
    }

    private func resetLink(to peer: NodeID, _ replica: Replica) {
        replica.leadership?.transmission.peerLinkLost(to: peer)
        if replica.isLeader { replica.machine?.peerChanged(peer, .peerLinkLost) }
        guard replica.peers.contains(peer) || replica.knownLeader == peer else { return }
        replica.leadership?.waitingAppends[peer] = nil
        replica.readBuffers[.follower(peer)] = nil
        step(replica) { $0.peerReset(peer, into: &$1) }
    }

    private func suspect(_ peer: NodeID, _ replica: Replica) {
        // A suspicion that ended before it reached an idle replica is no reason for an election.
        guard !isUp(peer) else { return }
        if replica.knownLeader == peer { leaderSuspected(replica) }
        if replica.isLeader && !isMajorityUp(replica) { stepDown(replica) }
        if replica.isLeader { replica.machine?.peerChanged(peer, .suspected) }
    }
}

package import Primitives
import Topology

extension Shard {
    /// The bytes of client commands that may be forwarded to a leader in this tick. Unlimited if this node is the
    /// leader; nil while the peer link is backed up.
    package func commandBudget(to leader: NodeID) -> Int? {
        guard let peer = peers[leader] else { return Int.max }
        if peer.isBackedUp { return nil }
        let budget =
            peer.appendsHavePriority ? 0 : max(0, configuration.tickBytesLimit - peers.queuedBytes(for: leader))
        return workers.isEmpty ? budget : workers.commandBudget(to: leader).map { min($0, budget) }
    }

    package func addPeer(_ peer: NodeID) {
        guard peer != node, peers[peer] == nil else { return }
        peers.add(peer)
        catchUps.peerAdded(peer)
        clock.setClusterSize(peerNodes.count + 1)
        leaders.peerAdded(peer)
    }

    func removePeer(_ peer: NodeID) {
        peerLinkDown(peer, now: now)
        nodeSuspected(peer, now: now)
        peers.remove(peer)
        leaders.peerRemoved(peer)
        catchUps.peerRemoved(peer)
        clock.setClusterSize(peerNodes.count + 1)
    }

    /// Updates the peers from the metadata. A node that the metadata does not know may be joining, and stays. A removed
    /// node stays until it has left the metadata group. Workers get their peers from the main shard.
    func syncPeersWithMembers() {
        haveMembersChanged = false
        guard isMain else { return }
        let forgottenPeers = peerNodes.filter { topology.isForgotten($0) && !isMetadataMember($0) }
        for peer in forgottenPeers { removePeer(peer) }
        for peer in clusterMembers { addPeer(peer) }
        if let replica = replicas[.topology] { membership.reconcileIfNeeded(replica) }
        metadataProposer.raiseFeatureLevelIfPossible()
        peers.setNeedsNewLinks()
    }
}

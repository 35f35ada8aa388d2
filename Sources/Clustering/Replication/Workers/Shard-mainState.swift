import Primitives

extension Shard {
    /// Updates a worker shard's peers, initial members and permission to campaign from the main shard's state.
    func adopt(_ new: MainShardState) {
        invariant(!isMain, "only a worker copies the main shard's state")
        let old = mainState
        mainState = new
        for peer in peerNodes where !new.peers.contains(where: { $0.node == peer }) { removePeer(peer) }
        for peer in new.peers {
            addPeer(peer.node)
            peers[peer.node]?.standing = peer.standing
        }
        if old.initialMembers.isEmpty && !new.initialMembers.isEmpty { reconcileReplicas() }
        if old.epoch != new.epoch { lossRecovery.enter(new.epoch) }
        if old.trust != new.trust { trustEnforcer.trustChanged(from: old.trust) }
        guard !old.trust.mayReplicate && new.trust.mayReplicate || old.epoch != new.epoch else { return }
        idle.broadcast(.campaignsAllowed)
    }
}

import Primitives

extension Shard {
    var stateForWorkers: MainShardState {
        MainShardState(
            initialMembers: initialMembers,
            peers: peerNodes.compactMap { node in peers[node].map { .init(node: node, standing: $0.standing) } },
            trust: trust, epoch: epoch, hasUnrecordedStarts: startHistories.hasUnrecordedStarts)
    }

    /// Updates a worker shard's peers, initial members and permission to campaign from the main shard's state.
    func adopt(_ new: MainShardState) {
        let old = mainState
        copyMainState(new)
        for peer in peerNodes where !new.peers.contains(where: { $0.node == peer }) { removePeer(peer) }
        for peer in new.peers {
            addPeer(peer.node)
            peers.copyStanding(peer.standing, of: peer.node)
        }
        if old.initialMembers.isEmpty && !new.initialMembers.isEmpty { reconcileReplicas() }
        if old.epoch != new.epoch { lossRecovery.enter(new.epoch) }
        if old.trust != new.trust { trustEnforcer.trustChanged(from: old.trust) }
        guard !old.trust.mayReplicate && new.trust.mayReplicate || old.epoch != new.epoch else { return }
        idle.broadcast(.campaignsAllowed)
    }
}

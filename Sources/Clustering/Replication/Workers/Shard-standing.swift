import Primitives

extension Shard {
    /// Makes a worker agree with the main shard's decisions about the cluster.
    func adopt(_ new: NodeStanding) {
        let old = standing
        standing = new
        for peer in peerNodes where !new.peers.contains(where: { $0.node == peer }) { removePeer(peer) }
        for peer in new.peers {
            addPeer(peer.node)
            peers[peer.node]?.history = peer.history
            peers[peer.node]?.isForeign = peer.isForeign
            peers[peer.node]?.isOverruled = peer.isOverruled
        }
        if old.founders.isEmpty && !new.founders.isEmpty { hostQueuesOfMetadata() }
        guard old.isIsolated && !new.isIsolated else { return }
        for replica in allReplicas where replica.knownLeader == nil { campaigns.scheduleFirst(replica) }
    }
}

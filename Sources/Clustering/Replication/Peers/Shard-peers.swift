package import Primitives
import Topology

extension Shard {
    /// Whether a node's heartbeats are arriving. Always true for this node.
    package func isUp(_ other: NodeID) -> Bool { other == node || peers[other]?.isUp ?? false }

    /// Whether the process of another node has certainly ended; see `AbsenceDetector`.
    package func hasEnded(_ peer: NodeID) -> Bool { peers[peer]?.liveness == .ended }

    /// The nodes that are up, including this one, ascending.
    package var liveNodes: [NodeID] { ([node] + peerNodes.filter { peers[$0]?.isUp ?? false }).sorted() }

    /// The bytes of client commands that may be forwarded to a leader in this tick. Unlimited if this node is the
    /// leader; nil while the peer link is backed up.
    package func commandBudget(to leader: NodeID) -> Int? {
        guard let peer = peers[leader], let box = peers.outboxes[leader] else { return Int.max }
        if peer.isBackedUp { return nil }
        let budget = peer.appendsHavePriority ? 0 : max(0, configuration.tickBytesLimit - box.outbox.byteCount)
        return workers.isEmpty ? budget : workers.commandBudget(to: leader).map { min($0, budget) }
    }

    /// Returns a node's data directory according to the local metadata, or else the cluster's initial configuration.
    package func registeredDirectory(of node: NodeID) -> StoreID? {
        if let directoryID = topology.directoryID(of: node) { return directoryID }
        return topology.isForgotten(node) ? nil : initialMembers.first { $0.node == node }?.directoryID
    }

    /// The cluster's nodes according to its initial configuration and the local metadata, sorted.
    package var clusterMembers: [NodeID] {
        let initialNodes = initialMembers.map(\.node).filter { !topology.isForgotten($0) }
        return Set(initialNodes + topology.members).sorted()
    }

    package func addPeer(_ peer: NodeID) {
        guard peer != node, peers[peer] == nil else { return }
        peers.add(peer)
        catchUps.peerAdded(peer)
        clock.setClusterSize(peerNodes.count + 1)
        // Compute the hashes with which heartbeats check that this node and the new peer agree on who leads each group.
        for group in groups {
            guard let replica = replicas[group], let leader = replica.knownLeader else { continue }
            if leader == peer || leader == node && replica.peers.contains(peer) {
                leaders.toggleDigest(of: replica, for: peer)
            }
        }
    }

    func isMetadataMember(_ peer: NodeID) -> Bool { replicas[.topology]?.descriptor.member(peer) != nil }

    func removePeer(_ peer: NodeID) {
        peerLinkDown(peer, now: now)
        nodeSuspected(peer, now: now)
        peers.remove(peer)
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
        peers.haveChanged = true
    }
}

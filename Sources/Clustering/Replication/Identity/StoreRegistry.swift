package import Primitives
import Raft
import Topology

protocol StoreRegistryHost: ShardContext {
    var store: StoreID { get }
    var founders: [GroupDescriptor.Member] { get }
    var membership: MembershipReconciler { get }
    var lossRecovery: LossRecovery { get }

    func follows(_ peer: NodeID, _ replica: Replica) -> Bool
    func clusterStore(of node: NodeID) -> StoreID?
    func retransmit(_ replica: Replica, to node: NodeID)
    func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID
}

/// Keeps the metadata's record of each node's data directory up to date when directories are lost, replaced or return.
package final class StoreRegistry {
    private static let reviewInterval = Interval.seconds(1)
    /// How long a peer's announced data directory is distrusted after a replacement; longer than failure detection.
    private static let distrustPeriod = Interval.seconds(2)
    /// The most queues that one metadata command reports as no longer needing a replaced data directory.
    private static let batchLimit = 4_096

    private unowned let shard: any StoreRegistryHost
    /// When to check which queues no longer need a replaced data directory; never while there is none.
    private var nextReview = Instant.distantFuture

    init(_ shard: any StoreRegistryHost) { self.shard = shard }

    var nextDeadline: Instant { nextReview }

    // MARK: The status of a directory

    /// The node that this data directory belongs to, according to its own metadata; nil if it belongs to none yet.
    package var nodeOfLocalStore: NodeID? {
        let members = (shard.replicas[.topology]?.configurations ?? []).flatMap(\.descriptor.members) + shard.founders
        return shard.topology.owner(of: shard.store) ?? members.first { $0.store == shard.store }?.node
    }

    /// Whether a node's data directory is permanently excluded from the metadata group and all local groups.
    package func isRetired(_ store: StoreID, of node: NodeID) -> Bool {
        shard.lossRecovery.isLost(store, of: node)
            || shard.topology.isRetired(store, of: node) && !isMetadataVoter(store)
    }

    /// Whether groups have to go on without a node's data directory. It may still be allowed to return.
    func isReplaced(_ store: StoreID, of node: NodeID) -> Bool {
        shard.topology.isReplaced(store, of: node) || shard.lossRecovery.isLost(store, of: node)
    }

    /// Whether a data directory is a voter in the metadata group's last committed configuration or in a later one.
    private func isMetadataVoter(_ store: StoreID) -> Bool {
        guard let metadata = shard.replicas[.topology] else { return false }
        let known = metadata.configurations
        let inForce = known.lastIndex { $0.index <= metadata.raft.commit } ?? 0
        return known.dropFirst(inForce).contains { configuration in
            configuration.descriptor.members.contains { $0.store == store && $0.role == .voter }
        }
    }

    /// Returns the data directory that a node uses; nil if that is not known now or the directory is retired.
    private func presentStore(of peer: NodeID) -> StoreID? {
        guard peer != shard.node else { return isRetired(shard.store, of: shard.node) ? nil : shard.store }
        // A connection can stay open long after the process behind it has ended.
        guard let state = shard.peers[peer], state.isLinked, state.isUp, state.process == state.incarnation,
            !state.isForeign,
            state.storeDistrustedUntil <= shard.now
        else { return nil }
        return state.store
    }

    /// Ignores a connected peer's messages from now on if its data directory is permanently excluded from the cluster.
    func checkForeign(_ peer: NodeID) {
        guard shard.isMain, let state = shard.peers[peer], state.isLinked, let store = state.store else { return }
        let isForeign = isRetired(store, of: peer)
        if isForeign && !state.isForeign { shard.output.events.append(.foreignStore(node: peer, store: store)) }
        shard.peers[peer]?.isForeign = isForeign
    }

    // MARK: Replacing directories

    /// On the metadata's leader, proposes to record that a node uses another data directory than the known one.
    func checkStore(of peer: NodeID) {
        guard let replica = shard.replicas[.topology], replica.isServing, let store = presentStore(of: peer),
            let known = shard.clusterStore(of: peer), known != store,
            // A data directory that was started with another node's ID is a misconfiguration, not a replaced disk.
            shard.topology.owner(of: store) ?? peer == peer,
            !shard.founders.contains(where: { $0.store == store && $0.node != peer })
        else { return }
        _ = shard.propose(.replaceStore(peer, known, by: store), now: shard.now)
    }

    /// Checks the data directories of all nodes, and reports those that are permanently lost.
    func checkAllStores() {
        for peer in shard.peerNodes + [shard.node] { checkStore(of: peer) }
        shard.lossRecovery.reportLosses()
    }

    /// The metadata has recorded another data directory for a node.
    func storeReplaced(of peer: NodeID, by store: StoreID) {
        // Do not log replacements of data directories that are only being replayed at startup.
        if shard.isMain && !(shard.replicas[.topology]?.isCatchingUp ?? false) {
            shard.output.events.append(.storeReplaced(node: peer, by: store))
        }
        checkForeign(peer)
        for replica in shard.allReplicas { shard.membership.review(replica) }
        if let metadata = shard.replicas[.topology], metadata.isLeader, shard.follows(peer, metadata) {
            shard.retransmit(metadata, to: peer)
        }
        if nextReview == .distantFuture { nextReview = shard.now + Self.reviewInterval }
        // Check the peer's data directory again after a delay. It may have changed once more in the meantime, or the
        // peer link may belong to a process that has ended.
        shard.peers[peer]?.storeDistrustedUntil = shard.now + Self.distrustPeriod
        checkStore(of: peer)
    }

    // MARK: Directories that may return

    /// Schedules a check of the replaced data directories if a newly connected peer runs on one.
    func peerLinkUp(_ peer: NodeID, on store: StoreID) {
        if isReplaced(store, of: peer) { nextReview = min(nextReview, shard.now + Self.reviewInterval) }
    }

    /// Schedules a check of the replaced data directories if the restored metadata lists any that may still return.
    func metadataRestored() {
        if !shard.topology.returningStores.isEmpty { nextReview = min(nextReview, shard.now) }
    }

    /// While replaced data directories may return, tells the metadata which queues no longer need them, and notices
    /// when a connected one has been retired.
    func runTimers() {
        guard nextReview <= shard.now else { return }
        let returning = shard.topology.returningStores
        for peer in shard.peerNodes {
            checkForeign(peer)
            checkStore(of: peer)
        }
        let isAnyDoubted = shard.peerNodes.contains { (shard.peers[$0]?.storeDistrustedUntil ?? .zero) > shard.now }
        let isOver = returning.isEmpty && !isAnyBack && !isAnyDoubted
        nextReview = isOver ? .distantFuture : shard.now + Self.reviewInterval
        for (store, queues) in returning {
            let left = queues.filter { hasLeft(store, GroupID($0)) }.sorted()
            for start in stride(from: 0, to: left.count, by: Self.batchLimit) {
                let batch = Array(left[start..<min(start + Self.batchLimit, left.count)])
                _ = shard.propose(.storeLeft(store, queues: batch), now: shard.now)
            }
        }
        if let metadata = shard.replicas[.topology] { shard.membership.review(metadata) }
    }

    /// Whether some connected node uses a replaced data directory.
    private var isAnyBack: Bool {
        shard.peerNodes.contains { peer in
            guard let state = shard.peers[peer], state.isLinked, !state.isForeign, let store = state.store else {
                return false
            }
            return isReplaced(store, of: peer)
        }
    }

    /// Whether a group that this node leads no longer includes a data directory, and the directory's successor votes.
    private func hasLeft(_ store: StoreID, _ group: GroupID) -> Bool {
        guard let replica = shard.replicas[group], replica.isServing, !replica.isReconciling,
            replica.raft.configurationIndex <= replica.raft.commit
        else { return false }
        let owner = shard.topology.owner(of: store)
        return replica.descriptor.members.allSatisfy { member in
            member.store != store && (member.role == .voter || owner != nil && member.node != owner)
        }
    }
}

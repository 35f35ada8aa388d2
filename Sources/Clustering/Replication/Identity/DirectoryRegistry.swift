package import Primitives
import Raft
import Topology

protocol DirectoryRegistryHost: ShardContext {
    var store: StoreID { get }
    var initialMembers: [GroupDescriptor.Member] { get }
    var membership: MembershipReconciler { get }
    var lossRecovery: LossRecovery { get }

    func replicatesTo(_ peer: NodeID, _ replica: Replica) -> Bool
    func registeredDirectory(of node: NodeID) -> StoreID?
    func retransmit(_ replica: Replica, to node: NodeID)
    func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID
}

/// Keeps the metadata's record of each node's data directory up to date when directories are lost, replaced or return.
package final class DirectoryRegistry {
    private static let reviewInterval = Interval.seconds(1)
    /// After a peer's disk is recorded as replaced, how long to ignore which disk its connection announced. The
    /// connection may belong to a dead process, so the period is longer than failure detection takes.
    private static let distrustPeriod = Interval.seconds(2)
    /// The maximum number of queues in one command that reports which queues have stopped using a node's former disk.
    private static let batchLimit = 4_096

    private unowned let shard: any DirectoryRegistryHost
    /// When to next check which queues have stopped using a node's former disk; never if no disk was replaced.
    private var nextReview = Instant.distantFuture

    init(_ shard: any DirectoryRegistryHost) { self.shard = shard }

    var nextDeadline: Instant { nextReview }

    // MARK: The status of a directory

    /// The node that this data directory belongs to, according to its own metadata; nil if it belongs to none yet.
    package var localDirectoryOwner: NodeID? {
        let members =
            (shard.replicas[.topology]?.configurations ?? []).flatMap(\.descriptor.members) + shard.initialMembers
        return shard.topology.owner(of: shard.store) ?? members.first { $0.store == shard.store }?.node
    }

    /// Whether a node's data directory is permanently excluded from the metadata group and all local groups.
    package func isRetired(_ store: StoreID, of node: NodeID) -> Bool {
        shard.lossRecovery.isLost(store, of: node)
            || shard.topology.isRetired(store, of: node) && !isMetadataVoter(store)
    }

    /// Whether a node's data directory was replaced or declared lost. A replaced one may still be allowed to rejoin.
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

    /// Returns the data directory that a node runs on; nil if unknown, or permanently excluded from the cluster.
    private func currentDirectory(of peer: NodeID) -> StoreID? {
        guard peer != shard.node else { return isRetired(shard.store, of: shard.node) ? nil : shard.store }
        // A connection can stay open long after the process behind it has ended.
        guard let state = shard.peers[peer], state.isLinked, state.isUp, state.process == state.incarnation,
            !state.isRetiredDirectory,
            state.directoryDistrustedUntil <= shard.now
        else { return nil }
        return state.store
    }

    /// Ignores a connected peer's messages from now on if its data directory is permanently excluded from the cluster.
    func checkRetired(_ peer: NodeID) {
        guard shard.isMain, let state = shard.peers[peer], state.isLinked, let store = state.store else { return }
        let isRetiredDirectory = isRetired(store, of: peer)
        if isRetiredDirectory && !state.isRetiredDirectory {
            shard.output.events.append(.foreignStore(node: peer, store: store))
        }
        shard.peers[peer]?.isRetiredDirectory = isRetiredDirectory
    }

    // MARK: Replacing directories

    /// On the metadata leader, proposes to register a node's new data directory. Does nothing on other nodes.
    func checkDirectory(of peer: NodeID) {
        guard let replica = shard.replicas[.topology], replica.isServing, let store = currentDirectory(of: peer),
            let known = shard.registeredDirectory(of: peer), known != store,
            // A data directory that was started with another node's ID is a misconfiguration, not a replaced disk.
            shard.topology.owner(of: store) ?? peer == peer,
            !shard.initialMembers.contains(where: { $0.store == store && $0.node != peer })
        else { return }
        _ = shard.propose(.replaceStore(peer, known, by: store), now: shard.now)
    }

    /// Checks the data directories of all nodes, and reports those that are permanently lost.
    func checkAllDirectories() {
        for peer in shard.peerNodes + [shard.node] { checkDirectory(of: peer) }
        shard.lossRecovery.reportLosses()
    }

    /// Handles the cluster metadata's decision that a node now runs on a different data directory.
    func storeReplaced(of peer: NodeID, by store: StoreID) {
        // Do not log replacements of data directories that are only being replayed at startup.
        if shard.isMain && !(shard.replicas[.topology]?.isCatchingUp ?? false) {
            shard.output.events.append(.storeReplaced(node: peer, by: store))
        }
        checkRetired(peer)
        shard.idle.broadcast(.storeReplaced)
        if let metadata = shard.replicas[.topology], metadata.isLeader, shard.replicatesTo(peer, metadata) {
            shard.retransmit(metadata, to: peer)
        }
        if nextReview == .distantFuture { nextReview = shard.now + Self.reviewInterval }
        // For a while, ignore which data directory the peer's connection announced. The peer may have switched disks
        // again since it connected, or the connection may belong to a dead process.
        shard.peers[peer]?.directoryDistrustedUntil = shard.now + Self.distrustPeriod
        checkDirectory(of: peer)
    }

    // MARK: Directories that may return

    /// If a peer connects with a disk that was already replaced, schedules a check of whether that disk may rejoin.
    func peerLinkUp(_ peer: NodeID, on store: StoreID) {
        if isReplaced(store, of: peer) { nextReview = min(nextReview, shard.now + Self.reviewInterval) }
    }

    /// After the cluster metadata is loaded, schedules a check of which queues still need the nodes' former disks.
    func metadataRestored() {
        if !shard.topology.returningStores.isEmpty { nextReview = min(nextReview, shard.now) }
    }

    /// Periodically records in the cluster metadata which queues no longer need a node's former disk. Also notices when
    /// a connected peer runs on a disk that is now permanently excluded from the cluster.
    func runTimers() {
        guard nextReview <= shard.now else { return }
        let returning = shard.topology.returningStores
        for peer in shard.peerNodes {
            checkRetired(peer)
            checkDirectory(of: peer)
        }
        let isAnyDistrusted = shard.peerNodes.contains {
            (shard.peers[$0]?.directoryDistrustedUntil ?? .zero) > shard.now
        }
        let isOver = returning.isEmpty && !hasReturnedDirectory && !isAnyDistrusted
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

    /// Whether a connected peer has come back with a data directory that the cluster has already replaced.
    private var hasReturnedDirectory: Bool {
        shard.peerNodes.contains { peer in
            guard let state = shard.peers[peer], state.isLinked, !state.isRetiredDirectory, let store = state.store
            else {
                return false
            }
            return isReplaced(store, of: peer)
        }
    }

    /// Whether a Raft group has removed the replica on a node's former disk, and any replica on the new disk is a
    /// voter. False unless this node leads the group.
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

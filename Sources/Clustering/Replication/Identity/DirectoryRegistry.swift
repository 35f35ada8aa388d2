package import Primitives
import Raft
import Topology

/// Keeps the metadata's record of each node's data directory up to date when directories are lost, replaced or return.
package final class DirectoryRegistry {
    private static let reviewInterval = Interval.seconds(1)
    /// After a peer's disk is recorded as replaced, how long to ignore which disk its connection announced. The
    /// connection may belong to a dead process, so the period is longer than failure detection takes.
    private static let distrustPeriod = Interval.seconds(2)
    /// The maximum number of queues in one command that reports which queues have stopped using a node's former disk.
    private static let batchLimit = 4_096

    private unowned let shard: Shard
    /// When to next check which queues have stopped using a node's former disk; never if no disk was replaced.
    private var nextReview = Instant.distantFuture

    init(_ shard: Shard) { self.shard = shard }

    var nextDeadline: Instant { nextReview }

    // MARK: The status of a directory

    /// The node that this data directory belongs to, according to its own metadata; nil if it belongs to none yet.
    package var localDirectoryOwner: NodeID? {
        let members =
            (shard.replicas[.topology]?.configurations ?? []).flatMap(\.descriptor.members) + shard.initialMembers
        return shard.topology.owner(of: shard.directoryID)
            ?? members.first { $0.directoryID == shard.directoryID }?.node
    }

    /// Whether a node's data directory is permanently excluded from the metadata group and all local groups.
    package func isRetired(_ directoryID: DirectoryID, of node: NodeID) -> Bool {
        shard.lossRecovery.isLost(directoryID, of: node)
            || shard.topology.isRetired(directoryID, of: node) && !isMetadataVoter(directoryID)
    }

    /// Whether a node's data directory was replaced or declared lost. A replaced one may still be allowed to rejoin.
    func isReplaced(_ directoryID: DirectoryID, of node: NodeID) -> Bool {
        shard.topology.isReplaced(directoryID, of: node) || shard.lossRecovery.isLost(directoryID, of: node)
    }

    /// Whether a data directory is a voter in the metadata group's last committed configuration or in a later one.
    private func isMetadataVoter(_ directoryID: DirectoryID) -> Bool {
        guard let metadata = shard.replicas[.topology] else { return false }
        let known = metadata.configurations
        let committedPosition = known.lastIndex { $0.index <= metadata.raft.commit } ?? 0
        return known.dropFirst(committedPosition).contains { configuration in
            configuration.descriptor.members.contains { $0.directoryID == directoryID && $0.role == .voter }
        }
    }

    /// Returns the data directory that a node runs on; nil if unknown, or permanently excluded from the cluster.
    private func currentDirectory(of peer: NodeID) -> DirectoryID? {
        guard peer != shard.node else { return isRetired(shard.directoryID, of: shard.node) ? nil : shard.directoryID }
        return shard.peers[peer]?.currentDirectory(at: shard.now)
    }

    /// Ignores a connected peer's messages from now on if its data directory is permanently excluded from the cluster.
    func checkRetired(_ peer: NodeID) {
        guard shard.isMain, let state = shard.peers[peer], state.isLinked, let directoryID = state.directoryID else {
            return
        }
        let isRetiredDirectory = isRetired(directoryID, of: peer)
        if isRetiredDirectory && !state.standing.isRetiredDirectory {
            shard.output.events.append(.foreignDirectory(node: peer, directoryID: directoryID))
        }
        shard.peers.record(isRetiredDirectory ? .directoryRetired : .directoryAllowed, about: peer)
    }

    // MARK: Replacing directories

    /// On the metadata leader, proposes to register a node's new data directory. Does nothing on other nodes.
    func checkDirectory(of peer: NodeID) {
        guard let replica = shard.replicas[.topology], replica.isServing, let directoryID = currentDirectory(of: peer),
            let known = shard.registeredDirectory(of: peer), known != directoryID,
            // A data directory that was started with another node's ID is a misconfiguration, not a replaced disk.
            shard.topology.owner(of: directoryID) ?? peer == peer,
            !shard.initialMembers.contains(where: { $0.directoryID == directoryID && $0.node != peer })
        else { return }
        shard.metadataProposer.propose(.replaceDirectory(peer, known, by: directoryID))
    }

    /// Checks the data directories of all nodes, and reports those that are permanently lost.
    func checkAllDirectories() {
        for peer in shard.peerNodes + [shard.node] { checkDirectory(of: peer) }
        shard.lossRecovery.reportLosses()
    }

    /// Handles the cluster metadata's decision that a node now runs on a different data directory.
    func directoryReplaced(of peer: NodeID, by directoryID: DirectoryID) {
        // Do not log replacements of data directories that are only being replayed at startup.
        if shard.isMain && !(shard.replicas[.topology]?.isCatchingUp ?? false) {
            shard.output.events.append(.directoryReplaced(node: peer, by: directoryID))
        }
        checkRetired(peer)
        shard.idle.broadcast(.directoryReplaced)
        if let metadata = shard.replicas[.topology], metadata.isLeader, shard.replicatesTo(peer, metadata) {
            shard.retransmit(metadata, to: peer)
        }
        if nextReview == .distantFuture { nextReview = shard.now + Self.reviewInterval }
        // For a while, ignore which data directory the peer's connection announced. The peer may have switched disks
        // again since it connected, or the connection may belong to a dead process.
        shard.peers.apply(.directoryReplaced(distrustedFor: Self.distrustPeriod), to: peer, now: shard.now)
        checkDirectory(of: peer)
    }

    // MARK: Directories that may return

    /// If a peer connects with a disk that was already replaced, schedules a check of whether that disk may rejoin.
    func peerLinkUp(_ peer: NodeID, on directoryID: DirectoryID) {
        if isReplaced(directoryID, of: peer) { nextReview = min(nextReview, shard.now + Self.reviewInterval) }
    }

    /// After the cluster metadata is loaded, schedules a check of which queues still need the nodes' former disks.
    func metadataRestored() {
        if !shard.topology.returningDirectories.isEmpty { nextReview = min(nextReview, shard.now) }
    }

    /// Periodically records in the cluster metadata which queues no longer need a node's former disk. Also notices when
    /// a connected peer runs on a disk that is now permanently excluded from the cluster.
    func runTimers() {
        guard nextReview <= shard.now else { return }
        let returningDirectories = shard.topology.returningDirectories
        for peer in shard.peerNodes {
            checkRetired(peer)
            checkDirectory(of: peer)
        }
        let isAnyDistrusted = shard.peerNodes.contains {
            (shard.peers[$0]?.directoryDistrustedUntil ?? .zero) > shard.now
        }
        let isReviewFinished = returningDirectories.isEmpty && !hasReturnedDirectory && !isAnyDistrusted
        nextReview = isReviewFinished ? .distantFuture : shard.now + Self.reviewInterval
        for (directoryID, queues) in returningDirectories {
            let releasedQueues = queues.filter { hasReleasedDirectory(directoryID, GroupID($0)) }.sorted()
            for start in stride(from: 0, to: releasedQueues.count, by: Self.batchLimit) {
                let batch = Array(releasedQueues[start..<min(start + Self.batchLimit, releasedQueues.count)])
                shard.metadataProposer.propose(.directoryLeft(directoryID, queues: batch))
            }
        }
        if let metadata = shard.replicas[.topology] { shard.membership.reconcileIfNeeded(metadata) }
    }

    /// Whether a connected peer has come back with a data directory that the cluster has already replaced.
    private var hasReturnedDirectory: Bool {
        shard.peerNodes.contains { peer in
            guard let state = shard.peers[peer], state.isLinked, !state.standing.isRetiredDirectory,
                let directoryID = state.directoryID
            else {
                return false
            }
            return isReplaced(directoryID, of: peer)
        }
    }

    /// Whether a Raft group has removed the replica on a node's former disk, and any replica on the new disk is a
    /// voter. False unless this node leads the group.
    private func hasReleasedDirectory(_ directoryID: DirectoryID, _ group: GroupID) -> Bool {
        guard let replica = shard.replicas[group], replica.isServing, !replica.isReconciling,
            replica.raft.configurationIndex <= replica.raft.commit
        else { return false }
        let owner = shard.topology.owner(of: directoryID)
        return replica.descriptor.members.allSatisfy { member in
            member.directoryID != directoryID && (member.role == .voter || owner != nil && member.node != owner)
        }
    }
}

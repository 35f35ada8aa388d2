package import PeerLink
package import Primitives
import Raft
import Topology

/// The result of checking a connecting node's data directory for a rollback.
package enum RollbackVerdict: Hashable, Sendable {
    case welcome
    /// The connecting node's data was rolled back, and every Raft group has a majority without that node. It can move
    /// its files to a subdirectory and replicate the data again from its peers.
    case isReplaceable
    /// The data directory was rolled back, and some group has no majority without it. The node must not vote.
    case isRolledBackButNeeded
    /// The connecting node's data appears rolled back, but a majority may have committed entries with it since. To find
    /// out, both nodes compare their lists of past node starts. Other messages are ignored until then.
    case awaitsStartHistories
    /// The connecting node's start counter is below one already seen for its data directory. The check therefore cannot
    /// tell whether the writes of that higher-numbered run are still there.
    case staleIncarnation(by: Incarnation)
}

/// Detects data directories that were rolled back, by remembering how far each node's log was durable.
package final class RollbackDetector {
    private unowned let shard: Shard
    private var highWaterMarks = DirectoryHighWaterMarks()
    /// Peers whose data looked rolled back in the handshake. They may connect only to compare lists of past starts.
    private var suspectedProcesses: Set<PeerIdentity> = []

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Log positions

    /// Whether this node knows enough of the cluster to judge others.
    private var isEnabled: Bool { shard.topology.hasReachedFloor || highWaterMarks.isRestored }

    /// Records how far a peer has synced its log, as reported in its heartbeat.
    package func heard(_ identity: PeerIdentity, frame: UInt64) { highWaterMarks.heard(identity, frame: frame) }

    /// Returns how far the log in a peer's data directory was synced, and which run of the peer reported that.
    func highWaterMark(of directoryID: DirectoryID) -> (incarnation: Incarnation, frame: UInt64)? {
        highWaterMarks.highWaterMark(of: directoryID)
    }

    /// The peers' durable log positions, to be saved across a restart. Empty until rollback detection is enabled.
    package var peerLogPositions: [DirectoryID: ProcessLogPosition] { isEnabled ? highWaterMarks.known : [:] }

    package func restore(_ saved: [DirectoryID: ProcessLogPosition]) { highWaterMarks.restore(saved) }

    /// Forgets how far a peer's log once reached, because an operator has recovered the peer's data directory.
    package func accepted(_ identity: PeerIdentity) {
        guard !highWaterMarks.isMarkedRolledBack(identity) else { return }
        suspectedProcesses = suspectedProcesses.filter { $0.directoryID != identity.directoryID }
        highWaterMarks.accept(identity)
    }

    // MARK: Other nodes

    /// Decides whether a node may be connected.
    ///
    /// - Parameter positionAtStartup: what the node found in its data directory; nil during a forced recovery.
    package func verdict(on identity: PeerIdentity, positionAtStartup: StartupLogPosition?) -> RollbackVerdict {
        guard isEnabled else { return .welcome }
        if let known = highWaterMarks.highWaterMark(of: identity.directoryID)?.incarnation, known > identity.incarnation
        {
            return .staleIncarnation(by: known)
        }
        guard highWaterMarks.hasRolledBack(identity, positionAtStartup: positionAtStartup) else { return .welcome }
        shard.distrust(identity.node)
        if !highWaterMarks.isMarkedRolledBack(identity) {
            suspectedProcesses = suspectedProcesses.filter { $0.node != identity.node }.union([identity])
            return .awaitsStartHistories
        }
        return canReplace(identity.node) ? .isReplaceable : .isRolledBackButNeeded
    }

    package func suspects(_ process: PeerIdentity) -> Bool { suspectedProcesses.contains(process) }

    /// Whether this node would detect a rollback if a peer's process started with its log ending at `mark`.
    package func wouldDetectRollback(_ identity: PeerIdentity, finding mark: StartupLogPosition) -> Bool {
        shard.topology.hasReachedFloor && highWaterMarks.hasRolledBack(identity, positionAtStartup: mark)
    }

    /// Handles a peer that lacks entries which it acknowledged before it restarted.
    func handleLostEntries(_ peer: NodeID) {
        if let process = shard.peers.process(on: peer) { handleLostWrites(process) }
    }

    func handleLostWrites(_ process: PeerIdentity) {
        guard shard.isMain else { return shard.requests.append(.forgot(process)) }
        highWaterMarks.markRolledBack(process)
        shard.output.events.append(.wentBack(node: process.node, directoryID: process.directoryID))
    }

    /// Handles a running process whose durable log position has decreased, as after a virtual machine is restored.
    package func noteRollback(_ process: PeerIdentity) {
        guard isEnabled else { return }
        highWaterMarks.markRolledBack(process)
        guard let peer = shard.peers[process.node], peer.isLinked, !peer.standing.isDistrusted,
            peer.process == process.incarnation
        else { return }
        shard.peers.record(.rolledBack, about: process.node)
        shard.output.events.append(.wentBack(node: process.node, directoryID: process.directoryID))
    }

    func hasMetadataMajority(without peer: NodeID) -> Bool {
        shard.replicas[.topology].map { hasMajority(in: $0, without: peer) } ?? false
    }

    /// Whether a rolled-back peer may start over empty: every group that it votes in has a leader and a majority
    /// without it. This keeps two nodes from dropping their data before either has caught up. Queues with one or two
    /// voters never have such a majority, and are ignored.
    func canReplace(_ peer: NodeID) -> Bool {
        // Outdated metadata may lack queues. With three nodes, each queue that counts has a local replica.
        guard shard.peerNodes.count < 3 || shard.isMetadataCurrent else { return false }
        return hasMetadataMajority(without: peer) && shard.workers.sum { $0.rollbacks.groupsThatNeed(peer) } == 0
            && !shard.topology.groups.contains { remoteQueue($0, needs: peer) }
    }

    /// Estimates from the metadata whether a queue without a local replica lacks a majority without `peer`. The peer
    /// discards its data as soon as any node reports it replaceable, even a node that shares no queue with it.
    private func remoteQueue(_ queue: QueueRecord, needs peer: NodeID) -> Bool {
        let nodes = queue.replicas.map(\.node)
        guard nodes.count > 2, nodes.contains(peer), !nodes.contains(shard.node) else { return false }
        let intactCount = nodes.count { node in
            guard node != peer, shard.reaches(node), shard.peers.hasAdmitted(node) else { return false }
            return shard.peers[node]?.directoryID == shard.topology.directoryID(of: node)
                && !shard.topology.isReplicaLost(ofQueue: queue.id, on: node)
        }
        // The metadata does not say whether an added replica votes yet, or whether a leaving one still does.
        let hasChanged = queue.replicas.contains { $0.since > 0 || $0.isLeaving }
        return intactCount < (hasChanged ? nodes.count - 1 : majority(of: nodes.count))
    }

    private func groupsThatNeed(_ peer: NodeID) -> Int {
        shard.allReplicas.count { replica in
            let voters = replica.raft.configuration.voters
            return voters.contains(peer) && voters.count > replica.quorum && !hasMajority(in: replica, without: peer)
        }
    }

    private func hasMajority(in replica: Replica, without peer: NodeID) -> Bool {
        guard !shard.idle.isOutdated(replica, ignoring: peer) else { return false }
        guard let leader = replica.knownLeader, leader != peer, shard.reaches(leader) else { return false }
        let others = shard.reachableVoters(of: replica).filter { voter in
            voter != peer && shard.peers.hasAdmitted(voter)
                && (!replica.isLeader || shard.memberProgress.hasCaughtUp(voter, replica))
        }
        return others.count + (replica.isVoter && replica.raft.mayVoteNow ? 1 : 0) >= replica.quorum
    }
}

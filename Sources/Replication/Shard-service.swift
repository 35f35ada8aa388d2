package import Primitives
import Raft
import Topology

// What operators and load balancers go by: whether clients should come to this node, and whether it may stop.
extension Shard {
    // MARK: Ready

    /// Why clients should rather go elsewhere; nil when there is no reason.
    ///
    /// An answer of nil says that every copy that was lost with an earlier data directory is whole again, and that the
    /// others have what was committed while the node was down: by it people stop nodes and replace disks one after the
    /// other. It costs the same with any number of queues, but for a node that comes back.
    package var serviceObstacle: ServiceObstacle? {
        if let historyObstacle { return historyObstacle }
        // A start tells of the past first. Once it has come to itself, every queue of before has its replica here.
        guard let metadata = replicas[.topology], isMetadataCurrent else { return .metadataBehind }
        guard let leader = metadata.knownLeader, reaches(leader) else { return .noMetadataLeader }
        guard clusterStore(of: node) == store else { return .notTakenIn }
        guard metadata.raft.configuration.voters.count(where: { reaches($0) }) >= metadata.quorum else {
            return .cutOff
        }
        if case let queues = partitionedQueues, queues > 0 { return .partitioned(queues) }
        guard mayVote else { return .recordsLost }
        // These never get whole, and no progress would say so.
        if votelessCopies > 0 { return .voteless(votelessCopies) }
        if let progress = rejoinProgress { return .refilling(progress) }
        let late = lateSinceStart
        if late > 0 { return .late(late) }
        // The metadata's group comes last, behind the queues.
        return metadata.isVoter ? nil : .notTakenIn
    }

    /// Copies here that should vote, and do not as their logs are in doubt.
    package var votelessCopies: Int {
        copies.voteless.count { group in
            replicas[group]?.isVoter ?? false
                || topology.queue(group: group)?.copy(on: node).map { !$0.isLeaving } ?? false
        }
    }

    /// Whether the data connection to another node stands.
    package func isLinked(_ other: NodeID) -> Bool { peers[other]?.isLinked ?? false }

    /// Nil when no copy is missing that was in an earlier data directory.
    private var rejoinProgress: RejoinProgress? {
        guard !copies.outsiders.isEmpty else { return nil }
        let missing = copies.outsiders.compactMap { topology.queue(group: $0) }.filter { wasLost($0) }
        guard !missing.isEmpty else { return nil }
        let whole = groups.count { group in
            group != .topology && replicas[group].map { $0.isVoter && !$0.isVolatile } ?? false
        }
        let orphans = missing.filter { queue in queue.copies.allSatisfy { $0.node == node } }
        return RejoinProgress(queues: whole + missing.count, whole: whole, orphans: orphans.map(\.group).sorted())
    }

    /// Whether the node had its copy of a queue in an earlier data directory. Copies that it was given since are none
    /// that anybody counts on: who had the queue before keeps it until they are whole.
    private func wasLost(_ queue: QueueRecord) -> Bool {
        guard let copy = queue.copy(on: node), !copy.isLeaving else { return false }
        // Queues, changes of their members and data directories are numbered by one counter. A directory that is back
        // counts as a later one: it has not what was confirmed while another had its place.
        return topology.stores(of: node).dropFirst().contains { $0.since >= max(queue.id, copy.since) }
    }

    // MARK: Quorum

    /// The groups that would be without a majority if this node stopped, ascending.
    package var groupsThatNeedThisNode: [GroupID] { groupsThatNeedThisNode(apart: [:]) }

    /// The groups that would be without a majority if this node stopped, ascending. Of the other voters those count
    /// that are heard and linked, on the data directories that they are known with: one that is merely heard takes no
    /// part in anything. A group needs all while a change of its members is not committed.
    ///
    /// - Parameter apart: nodes with whom a node is not linked, by that node, both ways: whoever leads then has to
    ///   reach a majority.
    package func groupsThatNeedThisNode(apart: [NodeID: Set<NodeID>]) -> [GroupID] {
        groups.filter { group in
            guard let replica = replicas[group], !replica.isVolatile else { return false }
            // The others may still go by the members of before.
            guard replica.raft.configurationIndex <= replica.raft.commit else { return true }
            let voters = replica.raft.configuration.voters
            guard voters.contains(node) else { return false }
            let others = voters.filter { $0 != node && isUp($0) && isReachable($0, of: replica) }
            return !others.contains { leader in
                others.count { !(apart[leader]?.contains($0) ?? false) } >= replica.quorum
            }
        }
    }
}

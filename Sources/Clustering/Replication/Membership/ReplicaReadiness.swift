import NodeTypes
package import Primitives
import Raft
import Topology

/// Tracks the local replicas that cannot be relied on yet, and derives from them whether the node is ready for clients
/// and whether it can be stopped. The answers of the main shard include its worker shards.
package final class ReplicaReadiness {
    /// Readiness waits for the idle replicas of a shard with up to this many times `sweepLimit` replicas, because they
    /// catch up in little more than a second.
    private static let waitingFactor = 16

    private unowned let shard: Shard
    /// Replicas that may not vote because their logs may lack acknowledged entries.
    private var votelessGroups: Set<GroupID> = []
    /// Replicas that have yet to become voters, or permanent learners of the metadata group.
    private var nonVoters: Set<GroupID> = []
    private var laggingReplicas = LaggingReplicas()
    /// Set once the replicas with clients have caught up, on a shard with many replicas. Later clients do not reset it.
    private var hasCaughtUpWithClients = false
    /// When the node returned without its data; nil once the rejoin is complete.
    private var rejoiningSince: Instant?

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Changes of replicas

    func replicaAdded(_ replica: Replica) {
        if !replica.hasJoined { nonVoters.insert(replica.group) }
        if !replica.raft.mayVoteNow && !replica.isVolatile { votelessGroups.insert(replica.group) }
    }

    func replicaRemoved(_ group: GroupID) {
        votelessGroups.remove(group)
        nonVoters.remove(group)
        laggingReplicas.remove(group)
    }

    func configurationChanged(_ replica: Replica) {
        if replica.hasJoined { nonVoters.remove(replica.group) } else { nonVoters.insert(replica.group) }
    }

    func voteLost(_ group: GroupID) { votelessGroups.insert(group) }

    func voteRegained(_ group: GroupID) { votelessGroups.remove(group) }

    // MARK: Rejoining

    /// Whether the node has returned without its data and is still restoring its replicas.
    package var isRejoining: Bool { rejoiningSince != nil }

    func beginRejoining() { rejoiningSince = shard.now }

    /// Called when the replicas are restored. Continues a rejoin that the previous process did not finish.
    func replicasRestored() {
        if !nonVoters.isEmpty { beginRejoining() }
        for replica in shard.allReplicas { markLagging(replica) }
    }

    /// Ends the rejoin once the node is a voter wherever it should be.
    func checkRejoined() {
        guard let since = rejoiningSince, nonVoters.isEmpty,
            shard.topology.directoryID(of: shard.node) == shard.directoryID,
            let replica = shard.replicas[.topology], replica.applied == replica.raft.commit,
            shard.workers.sum(\.readiness.nonVoters.count) == 0
        else { return }
        rejoiningSince = nil
        shard.output.events.append(.rejoined(queues: shard.workers.sum(\.groups.count) - 1, after: shard.now - since))
    }

    /// The progress of restoring the replicas of a lost data directory; nil if none is missing.
    private var rejoinProgress: RejoinProgress? {
        let nonVoters = shard.workers.fromAll(\.readiness.nonVoters).joined()
        let missingQueues = nonVoters.compactMap { shard.topology.queue(group: $0) }.filter { wasLost($0) }
        guard !missingQueues.isEmpty else { return nil }
        let restoredCount = shard.workers.sum {
            $0.allReplicas.count { $0.group != .topology && $0.isVoter && !$0.isVolatile }
        }
        let orphans = missingQueues.filter { queue in queue.replicas.allSatisfy { $0.node == shard.node } }
        return RejoinProgress(
            queues: restoredCount + missingQueues.count, whole: restoredCount, orphans: orphans.map(\.group).sorted(),
            pairs: missingQueues.filter { $0.holders.count == 2 }.map(\.group).sorted())
    }

    /// Whether this node's replica of a queue was lost with an earlier data directory. A replica assigned after the
    /// disk was replaced does not count: the queue keeps its previous members until the new replica has caught up.
    private func wasLost(_ queue: QueueRecord) -> Bool {
        guard let assignedReplica = queue.replica(on: shard.node), !assignedReplica.isLeaving else { return false }
        // Check whether the node changed data directories after it was assigned the replica; one counter numbers both
        // events. Going back to an old directory is a change too, because it lacks what was confirmed in its absence.
        return shard.topology.dataDirectories(of: shard.node).dropFirst().contains {
            $0.since >= max(queue.id, assignedReplica.since)
        }
    }

    // MARK: Lagging replicas

    /// Whether some replica may lack entries that were committed while the node was down.
    var hasLagging: Bool { !laggingReplicas.isEmpty }

    /// Marks a replica as lagging, because its group may have committed entries while this node was down.
    func markLagging(_ replica: Replica) {
        if !replica.isVolatile && !replica.isSoleVoter { laggingReplicas.insert(replica.group) }
    }

    /// A replica counts as lagging until it has replayed its own log and has stored everything that its leader had
    /// committed when this process first heard from it.
    func noteProgress(_ replica: Replica) {
        guard laggingReplicas.contains(replica.group) else { return }
        if replica.isServing { return laggingReplicas.remove(replica.group) }
        guard !replica.isCatchingUp, let commit = replica.raft.knownLeaderCommit else { return }
        laggingReplicas.update(replica.group, has: replica.raft.acknowledgedIndex, of: commit)
    }

    /// The number of replicas that are far behind or have not caught up since startup. Groups without a majority are
    /// excluded, because they have no leader to catch up from.
    package var lateReplicas: Int { shard.workers.sum { $0.readiness.lateReplicas(among: $0.groups[...]) } }

    /// Counts the replicas among these groups that are far behind or have not caught up since startup.
    package func lateReplicas(among groups: ArraySlice<GroupID>) -> Int {
        groups.count { group in
            guard let replica = shard.replicas[group], laggingReplicas.contains(group) || isBehind(replica) else {
                return false
            }
            return replica.isVoter && !replica.isVolatile && shard.isMajorityUp(replica)
        }
    }

    /// Counts this shard's voters that have not caught up since startup, in groups that have a majority. With many
    /// replicas, only those with clients count.
    private func countLateSinceStart() -> Int {
        func isCounted(_ replica: Replica) -> Bool { replica.isVoter && shard.isMajorityUp(replica) }
        guard shard.replicas.count / Self.waitingFactor > shard.configuration.sweepLimit else {
            return laggingReplicas.groups.count { shard.replicas[$0].map(isCounted) ?? false }
        }
        guard !hasCaughtUpWithClients else { return 0 }
        let count = shard.idle.inUse.count { laggingReplicas.contains($0.group) && $0.hasClients && isCounted($0) }
        hasCaughtUpWithClients = count == 0
        return count
    }

    private func isBehind(_ replica: Replica) -> Bool {
        !replica.isLeader && !replica.raft.isNearlyCaughtUp || shard.idle.isOutdated(replica) && !replica.isSoleVoter
    }

    // MARK: Readiness

    /// Why clients should use another node; nil if the node is ready.
    ///
    /// Operators rely on nil when they restart nodes or replace disks one at a time. It means that every replica from a
    /// lost data directory is complete again, and that the other replicas have all entries committed while the node was
    /// down. With thousands of replicas, only those with clients are considered; `lateReplicas` also counts idle ones.
    /// Except during a rejoin, the cost does not depend on the number of queues.
    package var serviceBlockingReason: ServiceBlockingReason? {
        if let reason = shard.trustEnforcer.blockingReason { return reason }
        // Until the metadata log is replayed up to this start, the node does not know which replicas it should have.
        guard let metadata = shard.replicas[.topology], !shard.workers.fromAll(\.isMetadataCurrent).contains(false)
        else { return .metadataBehind }
        guard let leader = metadata.knownLeader, shard.reaches(leader) else { return .noMetadataLeader }
        guard shard.registeredDirectory(of: shard.node) == shard.directoryID else { return .notTakenIn }
        guard metadata.raft.configuration.voters.count(where: { shard.reaches($0) }) >= metadata.quorum else {
            return .cutOff
        }
        if case let queues = shard.workers.sum(\.balancer.partitionedQueues), queues > 0 { return .partitioned(queues) }
        guard shard.lifecycle.mayVote else { return .recordsLost }
        // Report replicas that are barred from voting first, or they would look like a catch-up that never advances.
        if case let count = votelessReplicas, count > 0 { return .voteless(count) }
        if let progress = rejoinProgress { return .refilling(progress) }
        if case let count = shard.workers.sum({ $0.readiness.countLateSinceStart() }), count > 0 { return .late(count) }
        // A rejoining node becomes a voter in the metadata group last, after it has rejoined its queues.
        guard metadata.hasJoined else { return .notTakenIn }
        // One queue without a majority can keep the node from gaining witnesses, but not from serving the others.
        return shard.counts.awaitsExchange && !shard.verifier.reliesOnReports ? .exchangingCounts : nil
    }

    /// Whether the node has worked in a majority since its start, and has what its groups committed before.
    var hasCaughtUp: Bool {
        shard.isMetadataCurrent && shard.workers.sum { $0.readiness.countLateSinceStart() } == 0
            && !shard.verifier.reliesOnReports
    }

    /// Whether this node's data directory counts towards the groups' majorities. Unlike the metadata, this reflects a
    /// wiped or restored directory at once.
    package var isReliable: Bool {
        shard.isMetadataCurrent && !isRejoining && shard.registeredDirectory(of: shard.node) == shard.directoryID
            && shard.trustEnforcer.blockingReason == nil && votelessReplicas == 0 && rejoinProgress == nil
    }

    /// The number of replicas that should vote but may not, because their logs may lack acknowledged entries.
    package var votelessReplicas: Int { shard.workers.sum(\.readiness.ownVotelessReplicas) }

    private var ownVotelessReplicas: Int {
        votelessGroups.count { group in
            shard.replicas[group]?.isVoter ?? false
                || shard.topology.queue(group: group)?.replica(on: shard.node).map { !$0.isLeaving } ?? false
        }
    }

    /// The groups that would lose their majority if this node stopped, ascending.
    package var groupsThatNeedThisNode: [GroupID] { groupsThatNeedThisNode(apart: [:]) }

    /// Returns the groups that would lose their majority if this node stopped, ascending. Another voter counts only if
    /// it is serving on its known data directory. A group with an uncommitted membership change needs every member.
    ///
    /// - Parameter apart: for each node, the nodes that it has no peer link to. The next leader must reach a majority.
    package func groupsThatNeedThisNode(apart: [NodeID: Set<NodeID>]) -> [GroupID] {
        shard.workers.fromAll { $0.readiness.groupsThatNeedThisNode(among: $0.groups[...], apart: apart) }.joined()
            .sorted()
    }

    package func groupsThatNeedThisNode(among groups: ArraySlice<GroupID>, apart: [NodeID: Set<NodeID>]) -> [GroupID] {
        groups.filter { group in
            guard let replica = shard.replicas[group], !replica.isVolatile else { return false }
            // While a membership change is uncommitted, the other members may still use the previous configuration.
            guard replica.raft.configurationIndex <= replica.raft.commit else { return true }
            let voters = replica.raft.configuration.voters
            guard voters.contains(shard.node) else { return false }
            let others = voters.filter {
                $0 != shard.node && shard.states[$0] == .serving && shard.isReachable($0, of: replica)
            }
            return !others.contains { leader in
                others.count { !(apart[leader]?.contains($0) ?? false) } >= replica.quorum
            }
        }
    }
}

import LogStore
import Primitives
import Replication

// Checks liveness while a node stays down. The other checks would pass a cluster that merely waits for its return.
extension Simulation {
    /// Crashes the damaged node and an undamaged one, and returns the undamaged node, which stays down at first.
    func beginLastingOutage() -> NodeID? {
        guard plan.damage != nil, lostNode == nil, strays.isSettled, strays.away.isEmpty, random.oneIn(2),
            let node = pick(nodes.filter { $0 != damagedNode })
        else { return nil }
        for node in [node, damagedNode] { crash(node, isMachine: false) }
        keptDown = [node]
        return node
    }

    /// A group has to elect a leader if its live members together hold every entry, or a snapshot that covers it.
    /// The snapshot of a stream includes its records.
    func endureOutage(of node: NodeID) {
        coverage.add(.lastingOutage)
        advance(to: now + .seconds(1))
        reach("a live majority serves while a node stays down", within: .seconds(8)) {
            expectedGroups.first { leader(of: $0) == nil && isWholeAmongLiveNodes($0) }
                .map { "\($0) has no leader; " + states(of: $0) }
        }
        keptDown = []
        start(node)
    }

    private func isWholeAmongLiveNodes(_ group: GroupID) -> Bool {
        let learners = cluster.hasLearners(group) ? Set(nodes).subtracting(cluster.metadataVoters) : []
        let live = processes.filter {
            $0.shard(of: group).replicaState(of: group) != nil && !learners.contains($0.node)
        }
        guard let descriptor = live.first?.shard(of: group).inspector.configurations(of: group).last?.descriptor,
            live.count > descriptor.members.count(where: { $0.role == .voter || !learners.contains($0.node) }) / 2,
            streams?.replicas.areComplete(live, in: group) ?? true
        else { return false }
        return live.allSatisfy { process in
            let shard = process.shard(of: group)
            guard let state = shard.replicaState(of: group), state.isVoter, state.mayVote, state.isJoined,
                shard.inspector.configurations(of: group).last?.descriptor == descriptor
            else { return false }
            return shard.inspector.damagedEntries(of: group).allSatisfy { index, term in
                live.allSatisfy { $0 === process || has(index, of: term, $0.shard(of: group), group) }
            }
        }
    }

    private func has(_ index: LogIndex, of term: Term?, _ shard: Shard, _ group: GroupID) -> Bool {
        shard.inspector.damagedEntries(of: group).isEmpty
            && (index <= shard.inspector.base(of: group)
                || term != nil && shard.inspector.location(of: group, at: index)?.term == term)
    }
}

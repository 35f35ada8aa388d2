import Primitives
import Replication
import Topology

/// Keeps a zone or a node down or partitioned in an otherwise healthy cluster, and checks the other nodes meanwhile.
struct LastingOutages: SimulationComponent {
    let script: Script
    var simulation: Simulation { script.simulation }
    private var layout: ClusterLayout { plan.layout }

    /// Runs one outage in the final phase of half of the runs with `--nodes` or `--zones`.
    func runIfDrawn() throws {
        guard simulation.failure == nil, options.choosesLayout, random.oneIn(2), simulation.lostNode == nil,
            directories.isSettled, health.canSpare([]), let voter = pick(cluster.metadataVoters)
        else { return }
        try awaitHealthyCluster()
        // The remaining nodes must have intact logs.
        let node = simulation.wasDamaged(faults.damagedNode) ? faults.damagedNode : voter
        // A node that was removed and added again gets no replicas while a late order of its departure holds.
        let placer = try script.process(node)
        let hasDeparture = nodes.contains { placer.shard.topology.isDeparting($0, at: placer.wall) }
        if layout.zones >= 3 && random.oneIn(2) && !hasDeparture {
            // Many seeds have slow disks and tiny windows.
            try loseZone(around: node, confirmLimit: .seconds(10))
        } else {
            try lose(node)
        }
    }

    // MARK: A zone

    /// Crashes a zone or cuts it off. This needs three zones.
    func loseZone(around node: NodeID, confirmLimit: Interval) throws {
        let zone = cluster.zone(around: node)
        let others = nodes.filter { !zone.contains($0) }
        let gateway = try script.unwrap(pick(others), "node in another zone")
        let queue = try ScriptedQueue(script, placedBy: node)
        try script.require(
            layout.spread(of: queue.record.members) == 3, invariant: "placement",
            "a new queue is placed on \(queue.record.members)")
        try queue.publish(through: gateway)
        try awaitHealthyCluster()
        let began = now
        let healedBefore = simulation.coverage[.healedReplica]
        if random.oneIn(2) {
            for lost in zone { simulation.crash(lost, isPowerLoss: true) }
            simulation.nodesKeptDown.formUnion(zone)
        } else {
            for lost in zone { for other in others { script.cut(lost, other) } }
        }
        try queue.publish(through: gateway, invariant: "zone loss", within: confirmLimit)
        try eventually("the other zones serve", invariant: "zone loss", within: .seconds(20)) {
            leaderlessGroup(without: zone)
        }
        if let delay = plan.shard.healing.after, zone.count > 1, zone.count * 3 >= simulation.size {
            simulation.advance(to: max(now, began + delay + .seconds(2)))
            try script.require(
                simulation.coverage[.healedReplica] == healedBefore, invariant: "no healing in a partition",
                "replicas are moved while \(zone) are away")
            simulation.coverage.add(.suspendedHealing)
        }
        try queue.publish(through: gateway, invariant: "zone loss", within: confirmLimit)
        simulation.coverage.add(.servedWithoutZone)
        try endOutage()
    }

    private func leaderlessGroup(without absent: [NodeID]) -> String? {
        for group in cluster.expectedGroups {
            let members = cluster.members(of: group)
            let remainingProcesses = members.filter { !absent.contains($0) }.compactMap(simulation.process)
            guard group == .topology || remainingProcesses.count > members.count / 2,
                !remainingProcesses.contains(where: { $0.serves(group) })
            else { continue }
            return "\(group) has no leader; " + health.states(of: group)
        }
        return nil
    }

    // MARK: A node

    /// Keeps a node down until its vote and its replicas have moved. The node may then return with an empty disk.
    func lose(_ node: NodeID) throws {
        let limits = plan.shard
        let replacesVoter = cluster.hasLearners(.topology) && cluster.metadataVoters.contains(node)
        let queues = limits.healing.after == nil ? [] : topology.groups.filter { canHeal($0, without: node) }
        guard replacesVoter || !queues.isEmpty else { return }
        let configurationCounts = simulation.raftChecker.configurations.mapValues(\.count)
        let voters = cluster.metadataVoters
        cluster.healing.resetPeak()
        simulation.crash(node, isPowerLoss: random.oneIn(2))
        simulation.nodesKeptDown.insert(node)
        if replacesVoter {
            try eventually("\(node) is replaced as a voter", invariant: "metadata voters", within: .seconds(20)) {
                cluster.voterProblem
            }
            let minimum = (voters.count, layout.spread(of: voters.filter { $0 != node }))
            try checkSteps(of: .topology, after: configurationCounts, minimum: minimum, invariant: "metadata voters")
            simulation.coverage.add(.replacedVoter)
        }
        try eventually("the replicas of \(node) are rebuilt", invariant: "healing finishes", within: .seconds(60)) {
            queues.first { topology.queue(group: $0.group)?.replica(on: node) != nil }
                .map { "\($0.name) has " + health.states(of: $0.group) }
        }
        for queue in queues {
            let minimum = (queue.members.count, layout.spread(of: queue.members))
            try checkSteps(
                of: queue.group, after: configurationCounts, minimum: minimum, invariant: HealingCheck.tolerance)
        }
        try script.require(
            cluster.healing.peakConcurrency <= limits.healing.concurrency, invariant: "healing is paced",
            "\(cluster.healing.peakConcurrency) queues are rebuilt at a time")
        if isUnused(node) && random.oneIn(2) { directories.replaceDisk(of: node) }
        try endOutage()
    }

    /// Whether the queue keeps its majority, and some node can take the replica without a worse spread over zones.
    private func canHeal(_ queue: QueueRecord, without node: NodeID) -> Bool {
        guard !queue.isTransient, queue.members.count >= 3, queue.members.contains(node) else { return false }
        let remainingMembers = queue.members.filter { $0 != node }
        return nodes.contains {
            !queue.members.contains($0)
                && layout.neighbors(of: $0, in: remainingMembers) <= layout.neighbors(of: node, in: remainingMembers)
        }
    }

    /// Checks that no configuration since the outage began had fewer voters, or voters in fewer zones.
    private func checkSteps(
        of group: GroupID, after configurationCounts: [GroupID: Int], minimum: (voters: Int, zones: Int),
        invariant: String
    ) throws {
        for step in (simulation.raftChecker.configurations[group] ?? []).dropFirst(configurationCounts[group] ?? 0) {
            let voters = step.descriptor.members.filter { $0.role == .voter }.map(\.node)
            try script.require(
                voters.count >= minimum.voters && layout.spread(of: voters) >= minimum.zones, invariant: invariant,
                "\(group) is left with the voters \(voters)")
        }
    }

    private func isUnused(_ node: NodeID) -> Bool {
        !cluster.metadataVoters.contains(node) && topology.groups.allSatisfy { $0.replica(on: node) == nil }
    }

    // MARK: Steps

    private func endOutage() throws {
        network.healAll()
        simulation.nodesKeptDown = []
        for node in nodes { simulation.start(node) }
        try awaitHealthyCluster()
    }

    private func awaitHealthyCluster() throws {
        try eventually("the cluster is complete", invariant: "liveness", within: .seconds(40)) {
            guard cluster.isConnected else { return "some nodes are not in contact" }
            return health.leaderlessGroup ?? health.missingVoter ?? health.remainingAlarm
        }
    }

    private func eventually(_ goal: String, invariant: String, within limit: Interval, _ problem: () -> String?) throws
    {
        simulation.eventually(goal, invariant: invariant, within: limit, problem)
        try script.sleep(.zero)
    }
}

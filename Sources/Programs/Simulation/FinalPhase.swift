import Gateway
import LogStore
import Primitives
import Replication
import Topology

/// Ends all faults, and then requires that the cluster recovers, drains its queues and converges.
struct FinalPhase: SimulationComponent {
    unowned let simulation: Simulation

    func run() {
        let space = SpaceCheck(simulation: simulation)
        simulation.hasFaults = false
        network.healAll()
        simulation.nodesKeptDown = []
        if plan.rawLoss > 0 || plan.clientLoss > 0 { network.resetAll() }
        directories.returnNeededDisk()
        cluster.releases.finishUpgrade()
        let downNode = beginLastingOutage()
        for node in nodes {
            process(node)?.diskSlowness = 1
            simulation.disk(of: node).recover()
            simulation.start(node)
        }
        simulation.trace.log("the faults are over")
        // Work that the faults have delayed must finish first.
        let busyTimes = processes.map { max($0.busyUntil, $0.diskBusyUntil) }
        simulation.advance(to: busyTimes.reduce(max(now, network.busyUntil), max))
        if let downNode { checkOutage(of: downNode) }
        if !directories.unmounted.isEmpty { directories.mountNeededDisks() }
        if plan.damage != nil { vouchDespiteDamage() }
        let healedAt = now
        eventually("every group has a leader in time", within: .seconds(2) + health.idlePassTime) {
            health.leaderlessGroup
        }
        // A node that changes its data directory twice in a row needs two or three seconds to get the metadata that
        // records its new incarnation.
        eventually("queues of one node alone are served or gone", within: .seconds(5)) { unservedLocalQueue }
        cluster.grow(by: plan.nodes - simulation.size)
        // The metadata group waits for the queues before it gives up an unmounted disk that may return.
        let timeout = Interval.seconds(plan.disks.away == nil ? 10 : 20)
        // A cluster with metadata learners changes one voter every three seconds.
        eventually("every member votes in time", within: timeout + .seconds(plan.layout.isChosen ? 20 : 0)) {
            health.missingVoter
        }
        eventually("the upgrade completes", within: .seconds(10)) { cluster.releases.unfinishedUpgrade }
        try? LastingOutages(script: Script(simulation: simulation)).runIfDrawn()
        try? LastingCuts(script: Script(simulation: simulation)).runIfDrawn()
        eventually("blocked dead letters delay no others", within: .seconds(30)) {
            FailingServices.delayedDeadLetter(simulation)
        }
        simulation.isDraining = true
        // An abandoned move keeps its messages reserved for a minute.
        let drainTime = Interval.seconds(options.hasSingleMessages ? 150 : options.hasWorkQueues ? 90 : 30)
        eventually("all queues drain, and every request is answered", within: drainTime) { undrainedQueue }
        simulation.transactions?.finish()
        simulation.applications?.finish()
        if let streams = simulation.streams {
            eventually("the clients of streams finish", within: .seconds(30)) { streams.unfinishedWork }
            eventually("retention applies", within: .seconds(15)) { streams.checker.excess }
            eventually("all replicas have all records in their files", within: .seconds(30)) { streams.missingRecord }
        }
        if let shovels = simulation.shovels {
            eventually("shovels drain their sources", within: .seconds(120)) { shovels.checker.unfinishedWork }
            if simulation.failure == nil { shovels.checker.checkFinalState() }
        }
        simulation.mqtt?.finish()
        // Runs with a planted bug skip this long wait, so that the search for a catching seed is fast.
        if plant == nil || options.scenario != nil {
            eventually("every queue is at its preferred leader", within: .seconds(60)) { health.misplacedQueue }
        }
        eventually("all replicas agree", within: .seconds(5)) { differingReplica }
        eventually("no copy passes for late", within: .seconds(5)) { laggingReplica }
        eventually("what rotted is repaired, read or not", within: .seconds(60)) { damagedEntry }
        eventually("disk use is back to what is needed", within: .seconds(60)) { space.overfullDisk }
        simulation.eventually(
            "alarms end, and gateways give their memory back", invariant: "memory", within: .seconds(10)
        ) { heldResource }
        space.checkDiskAlarm()
        eventually("idle queues hold no read buffers", within: .seconds(5)) { heldReadBuffers }
        guard simulation.failure == nil else { return }
        StateComparison(simulation: simulation).run()
        queueChecker.checkFinalState()
        simulation.trace.log("all is well after \(Trace.seconds(Instant(nanoseconds: (now - healedAt).nanoseconds)))")
    }

    private func eventually(_ goal: String, within limit: Interval, _ problem: () -> String?) {
        simulation.eventually(goal, within: limit, problem)
    }

    /// Follows the advice of a rebooted node that cannot catch up with the damaged one. If that dropped a confirmed
    /// entry, the checkers would fail the run.
    private func vouchDespiteDamage() {
        let wait = DirectoryWait(.damagedLog, for: [faults.damagedNode])
        for process in processes where process.shard.verifier.wait == wait { process.vouch() }
        simulation.scheduler.after(.seconds(1)) { vouchDespiteDamage() }
    }

    private var unservedLocalQueue: String? {
        topology.groups.first { $0.isTransient && process($0.members[0])?.serves($0.group) != true }
            .map { "\($0.members) do not serve \($0.group)" }
    }

    private var undrainedQueue: String? {
        if (1...plan.queues).contains(where: { topology.queue("q\($0)") == nil }) { return "a queue was not declared" }
        for group in cluster.expectedGroups where queueChecker.models[group]?.unconsumedCount ?? 0 > 0 {
            return "\(group) still holds \(queueChecker.models[group]?.description ?? "")"
        }
        for process in processes {
            if !process.clients.isSettled {
                return "\(process.node) waits for answers: \(process.clients.unsettled); "
                    + (process.clients.unsettledGroup.map { health.states(of: $0) } ?? "")
            }
            if !process.clients.isIdle { return "\(process.node) has deliveries to answer" }
        }
        return simulation.reconnectingClients.lazy.compactMap(\.unfinishedWork).first
    }

    /// Describes a node that reports lagging replicas, which load balancers and operators would avoid.
    private var laggingReplica: String? {
        processes.first { $0.shard.readiness.lateReplicas > 0 }
            .map { "\($0.node) considers \($0.shard.readiness.lateReplicas) replicas to be lagging" }
    }

    private var heldReadBuffers: String? {
        processes.flatMap(\.shards).first { $0.inspector.memoryUse.readBuffers + $0.inspector.memoryUse.reading > 0 }
            .map { "\($0.node) has \($0.inspector.memoryUse)" }
    }

    private var damagedEntry: String? {
        for process in processes {
            if let location = process.unreadableEntry { return "\(process.node) has a damaged entry at \(location)" }
        }
        return nil
    }

    private var differingReplica: String? {
        for group in cluster.expectedGroups {
            let intendedMembers = cluster.members(of: group)
            let processes = processes.filter { intendedMembers.contains($0.node) }
            let states = processes.map { $0.state(of: group) }
            guard let first = states.first, let first else { return "\(group) has no replica" }
            for (process, state) in zip(processes, states) {
                guard let state else { return "\(group) lacks a replica" }
                if state.applied != first.applied {
                    return "\(group) is applied to \(first.applied), but \(process.node) has \(state)"
                }
                if state.leader == nil || state.leader != first.leader {
                    return "the replicas disagree about the leader of \(group)"
                }
            }
            for process in processes {
                guard let last = process.state(of: group)?.lastIndex, last > process.base(of: group),
                    process.location(of: group, at: last) == nil
                else { continue }
                return "\(process.node) has no disk location for \(last) of \(group)"
            }
            if let model = queueChecker.models[group], model.applied != first.applied { return "\(group) lags" }
        }
        return nil
    }

    /// Describes an alarm, or memory that a gateway holds although its clients are idle.
    private var heldResource: String? {
        if let alarm = health.remainingAlarm { return alarm }
        for process in processes {
            let heldBytes = process.broker.loops.reduce(process.broker.loop.clientBudget.heldBytes) {
                $0 + $1.publishedBytes
            }
            guard heldBytes == 0 else { return "\(process.node) holds \(heldBytes) bytes for its clients" }
        }
        return nil
    }

    // MARK: A node that stays down

    /// Crashes the damaged node and an undamaged one, and returns the undamaged node, which stays down at first. The
    /// other checks would pass a cluster that merely waits for that node.
    private func beginLastingOutage() -> NodeID? {
        guard plan.damage != nil, simulation.lostNode == nil, directories.isSettled, directories.unmounted.isEmpty,
            random.oneIn(2), let node = pick(nodes.filter { $0 != faults.damagedNode })
        else { return nil }
        for node in [node, faults.damagedNode] { simulation.crash(node, isPowerLoss: false) }
        simulation.nodesKeptDown = [node]
        return node
    }

    /// A group has to elect a leader if its live members together hold every entry, or a snapshot that covers it.
    /// The snapshot of a stream includes its records.
    private func checkOutage(of node: NodeID) {
        simulation.coverage.add(.lastingOutage)
        simulation.advance(to: now + .seconds(1))
        eventually("a live majority serves while a node stays down", within: .seconds(8)) {
            cluster.expectedGroups.first { cluster.leader(of: $0) == nil && isCompleteAmongLiveNodes($0) }
                .map { "\($0) has no leader; " + health.states(of: $0) }
        }
        simulation.nodesKeptDown = []
        simulation.start(node)
    }

    /// Whether the guarantee lets a rebooted node wait for the one that stays down: that node has shown it a longer
    /// log, or the disks of too few live voters hold one of its last counts.
    private func mayWait(_ process: SimulatedProcess) -> Bool {
        guard let wait = process.shard.verifier.wait, Set(wait.nodes) == simulation.nodesKeptDown else { return false }
        guard wait.cause == .noWitness else { return wait.cause == .longerLog }
        let recent = simulation.volume(of: process.node).counts?.recent ?? []
        let voters = process.configurations(of: .topology).last?.descriptor.members.filter { $0.role == .voter } ?? []
        let witnessCount = voters.count { voter in
            let volume = simulation.volume(of: voter.node)
            guard self.process(voter.node) != nil, volume.directoryID == voter.directoryID else { return false }
            return voter.node == process.node || recent.contains(volume.counts?.peers[process.node]?.count ?? 0)
        }
        return witnessCount < majority(of: voters.count)
    }

    private func isCompleteAmongLiveNodes(_ group: GroupID) -> Bool {
        let learners = cluster.hasLearners(group) ? Set(nodes).subtracting(cluster.metadataVoters) : []
        let live = processes.filter { $0.state(of: group) != nil && !learners.contains($0.node) && !mayWait($0) }
        guard let descriptor = live.first?.configurations(of: group).last?.descriptor,
            live.count > descriptor.members.count(where: { $0.role == .voter || !learners.contains($0.node) }) / 2,
            simulation.streams?.replicas.areComplete(live, in: group) ?? true
        else { return false }
        return live.allSatisfy { process in
            let shard = process.shard(of: group)
            guard let state = shard.replicaState(of: group), state.isVoter, state.mayVote, state.isLogVerified,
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

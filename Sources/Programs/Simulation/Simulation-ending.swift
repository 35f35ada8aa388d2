import Primitives
import Replication
import Topology

// The final phase ends all faults, and then requires that the cluster recovers, drains its queues and converges.
extension Simulation {
    func finish() {
        hasFaults = false
        network.healAll()
        keptDown = []
        if plan.rawLoss > 0 || plan.clientLoss > 0 { network.resetAll() }
        returnOwedDisk()
        cluster.releases.finishUpgrade()
        let absent = beginLastingOutage()
        for node in nodes {
            process(node)?.diskSlowness = 1
            disk(of: node).recover()
            start(node)
        }
        trace.log("the faults are over")
        // Work that the faults have delayed must finish first.
        let busy = processes.map { max($0.busyUntil, $0.diskBusyUntil) }
        advance(to: busy.reduce(max(now, network.busyUntil), max))
        if let absent { endureOutage(of: absent) }
        if !strays.away.isEmpty { mountMissedDisks() }
        let healed = now
        reach("every group has a leader in time", within: .seconds(2) + idlePassTime) { leaderlessGroup }
        // A node that changes its data directory twice in a row needs two or three seconds to get the metadata that
        // records its new incarnation.
        reach("queues of one node alone are served or gone", within: .seconds(5)) { unserved }
        cluster.grow(by: plan.nodes - size)
        // The metadata group waits for the queues before it gives up an unmounted disk that may return.
        let timeout = Interval.seconds(plan.disks.away == nil ? 10 : 20)
        // A cluster with metadata learners changes one voter every three seconds.
        reach("every member votes in time", within: timeout + .seconds(plan.layout.isChosen ? 20 : 0)) { voteless }
        reach("the upgrade completes", within: .seconds(10)) { cluster.releases.unfinishedUpgrade }
        try? LastingOutages(script: Script(simulation: self)).endureAny()
        try? LastingCuts(script: Script(simulation: self)).endureAny()
        reach("blocked dead letters delay no others", within: .seconds(30)) { FailingServices.delayedLetter(self) }
        isDraining = true
        // An abandoned move keeps its messages reserved for a minute.
        let drainTime = Interval.seconds(options.hasSingleMessages ? 150 : options.hasWorkQueues ? 90 : 30)
        reach("all queues drain, and every request is answered", within: drainTime) { undrained }
        transactions?.finish()
        applications?.finish()
        if let streams {
            reach("the clients of streams finish", within: .seconds(30)) { streams.unfinishedWork }
            reach("retention applies", within: .seconds(15)) { streams.checker.excess }
            reach("all replicas have all records in their files", within: .seconds(30)) { streams.missingRecord }
        }
        if let shovels {
            reach("shovels drain their sources", within: .seconds(120)) { shovels.checker.unfinishedWork }
            if failure == nil { shovels.checker.account() }
        }
        mqtt?.finish()
        // Runs with a planted bug skip this long wait, so that the search for a catching seed is fast.
        if plant == nil || options.scenario != nil {
            reach("every queue is at its preferred leader", within: .seconds(60)) { misplacedQueue }
        }
        reach("all replicas agree", within: .seconds(5)) { differing }
        reach("no copy passes for late", within: .seconds(5)) { late }
        reach("what rotted is repaired, read or not", within: .seconds(60)) { rotten }
        reach("disk use is back to what is needed", within: .seconds(60)) { overfull }
        reach("alarms end, and gateways give their memory back", invariant: "memory", within: .seconds(10)) {
            heldResource
        }
        checkDiskAlarm()
        reach("idle queues hold no read buffers", within: .seconds(5)) { reading }
        guard failure == nil else { return }
        checker.compareStates()
        checker.account()
        trace.log("all is well after \(Trace.seconds(Instant(nanoseconds: (now - healed).nanoseconds)))")
    }

    /// Advances time until `problem` returns nil, and fails the run if that takes longer than `limit`.
    func reach(_ aim: String, invariant: String = "liveness", within limit: Interval, _ problem: () -> String?) {
        let deadline = now + limit
        while failure == nil {
            guard let found = problem() else { return }
            if now >= deadline { return fail(invariant, "\(aim): \(found)") }
            advance(
                to: min(
                    deadline, now + .milliseconds(20 * plan.layout.pollingFactor + UInt64(plan.load.idleQueues / 10))))
        }
    }

    /// The extra time that idle replicas need to learn of an event, in a run with a tiny `sweepLimit`.
    var idlePassTime: Interval {
        guard plan.shard.sweepLimit < ShardConfiguration().sweepLimit else { return .zero }
        return plan.shard.sweepInterval * UInt64(expectedGroups.count)
    }

    /// The groups that should exist, except those of transient queues.
    var expectedGroups: [GroupID] { [.topology] + checker.topology.groups.filter { !$0.isTransient }.map(\.group) }

    func members(of group: GroupID) -> [NodeID] { checker.topology.queue(group: group)?.members ?? nodes }

    var leaderlessGroup: String? {
        if checker.topologyApplied == .zero { return "the cluster was not bootstrapped" }
        for group in expectedGroups
        where !processes.contains(where: { $0.shard(of: group).replicaState(of: group)?.isServing ?? false }) {
            return "\(group) has no leader; " + states(of: group)
        }
        return nil
    }

    /// Describes a queue that its preferred leader does not lead, unless that replica has lost its vote to damage.
    var misplacedQueue: String? {
        for queue in checker.topology.groups where !queue.isTransient {
            guard let preferred = nodes.first(where: { $0 == queue.preferredLeader }) else { continue }
            let state = process(preferred)?.shard(of: queue.group).replicaState(of: queue.group)
            if let state, state.isServing || !state.mayVote { continue }
            return "\(preferred) does not lead \(queue.group); " + states(of: queue.group)
        }
        return nil
    }

    private var unserved: String? {
        for queue in checker.topology.groups where queue.isTransient {
            let isServed =
                process(queue.members[0])?.shard(of: queue.group).replicaState(of: queue.group)?.isServing ?? false
            if !isServed { return "\(queue.members) do not serve \(queue.group)" }
        }
        return nil
    }

    /// Describes a member that should be a voter and is not. A replica that lost its vote to damage may stay a learner,
    /// and its configuration is ignored.
    var voteless: String? {
        if cluster.hasLearners(.topology), let flaw = cluster.flawOfVoters { return flaw }
        for group in expectedGroups where !cluster.hasLearners(group) {
            let intended = members(of: group)
            for process in processes where !intended.contains(process.node) {
                if process.shard(of: group).replicaState(of: group) != nil {
                    let known = process.shard(of: group).inspector.configurations(of: group).last?.descriptor.members
                    return "\(process.node) still has a replica of \(group), which should be on \(intended): "
                        + states(of: group) + "; its metadata places it on \(known ?? [])"
                }
            }
            for process in processes where intended.contains(process.node) {
                guard let state = process.shard(of: group).replicaState(of: group),
                    let members = process.shard(of: group).inspector.configurations(of: group).last?.descriptor.members
                else { return "\(group) has no replica on \(process.node)" }
                guard state.mayVote, group != .topology || !isHeldUp(process) else { continue }
                guard state.isVoter else {
                    let awaited = checker.topology.returningStores.map { "\($0.store): \($0.queues.sorted())" }
                    return "\(process.node) does not vote in \(group); queues count on \(awaited)"
                }
                let isWhole = members.allSatisfy { $0.role == .voter || !isCounted($0.node, in: group) }
                guard isWhole, members.count == intended.count else {
                    return "\(process.node) has \(members) in \(group)"
                }
            }
        }
        return nil
    }

    func isCounted(_ node: NodeID, in group: GroupID) -> Bool {
        guard let process = process(node) else { return true }
        return process.shard(of: group).replicaState(of: group)?.mayVote ?? true
            && (group != .topology || !isHeldUp(process))
    }

    /// Whether the metadata group can never retire a node's previous disk, because it waits for queue replicas that
    /// have lost their votes on the current disk.
    private func isHeldUp(_ process: SimulatedProcess) -> Bool {
        process.shard.readiness.votelessReplicas > 0
            && checker.topology.returningStores.contains { checker.topology.owner(of: $0.store) == process.node }
    }

    private var undrained: String? {
        if (1...plan.queues).contains(where: { checker.topology.queue("q\($0)", vhost: "/") == nil }) {
            return "a queue was not declared"
        }
        for group in expectedGroups where checker.models[group]?.owedCount ?? 0 > 0 {
            return "\(group) still holds \(checker.models[group]?.description ?? "")"
        }
        for process in processes {
            if !process.clients.isSettled {
                return "\(process.node) waits for answers: \(process.clients.unsettled); "
                    + (process.clients.unsettledGroup.map { states(of: $0) } ?? "")
            }
            if !process.clients.isIdle { return "\(process.node) has deliveries to answer" }
        }
        return reconnectingClients.lazy.compactMap(\.unfinishedWork).first
    }

    /// Describes a node that reports lagging replicas, which load balancers and operators would avoid.
    private var late: String? {
        for process in processes where process.shard.readiness.lateReplicas > 0 {
            return "\(process.node) considers \(process.shard.readiness.lateReplicas) replicas to be lagging"
        }
        return nil
    }

    private var reading: String? {
        processes.flatMap(\.shards).first { $0.inspector.memoryUse.readBuffers + $0.inspector.memoryUse.reading > 0 }
            .map { "\($0.node) has \($0.inspector.memoryUse)" }
    }

    private var rotten: String? {
        for process in processes {
            if let location = process.rottenEntry { return "\(process.node) has a damaged entry at \(location)" }
        }
        return nil
    }

    private var differing: String? {
        for group in expectedGroups {
            let intended = members(of: group)
            let processes = processes.filter { intended.contains($0.node) }
            let states = processes.map { $0.shard(of: group).replicaState(of: group) }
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
                guard let last = process.shard(of: group).replicaState(of: group)?.lastIndex,
                    last > process.shard(of: group).inspector.base(of: group),
                    process.shard(of: group).inspector.location(of: group, at: last) == nil
                else { continue }
                return "\(process.node) has no disk location for \(last) of \(group)"
            }
            if let model = checker.models[group], model.applied != first.applied { return "\(group) lags" }
        }
        return nil
    }
}

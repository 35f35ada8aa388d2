import LogStore
import Primitives
import Replication
import Topology

/// Destroys a majority of the disks, and recovers the rest as an operator would with `warren recover`.
struct MajorityLoss: SimulationComponent {
    unowned let simulation: Simulation

    /// Destroys all disks but one or two. If two survive, their configurations differ, because one of them misses a
    /// membership change that concerns the other.
    func begin() {
        guard topology.hasReachedFloor, now + .seconds(15) < simulation.end, health.missingVoter == nil,
            health.canSpare([])
        else { return }
        // No other fault may interfere.
        faults.pausedUntil = now + .seconds(3)
        let first = anyNode
        guard simulation.size > 3, let second = pick(nodes.filter { $0 != first }),
            let process = pick(
                processes.filter { $0.node != first && $0.node != second && !ledGroupsOnAllNodes($0).isEmpty }),
            let group = pick(ledGroupsOnAllNodes(process))
        else {
            if let process = process(first) { faults.membership.moveQueue(by: process) }
            return scheduler.after(randomTime(.milliseconds(1), .milliseconds(500))) { loseAll(except: [first]) }
        }
        process.loop(after: .zero) { faults.membership.removeMember(first, from: group, at: process) }
        simulation.wait(for: .seconds(1), step: .microseconds(100)) {
            !isVoter(first, in: group, as: second)
        } then: { _ in
            let others = nodes.filter { $0 != second }
            for other in others { network.cut(other, second) }
            simulation.wait(for: .seconds(1)) {
                isVoter(first, in: group, as: process.node) && isVoter(first, in: group, as: first)
            } then: { _ in
                scheduler.after(randomTime(.microseconds(100), .milliseconds(200))) {
                    loseAll(except: [first, second])
                    if hasFaults { for other in others { network.heal(other, second) } }
                }
            }
        }
    }

    private func ledGroupsOnAllNodes(_ process: SimulatedProcess) -> [GroupID] {
        faults.membership.ledGroups(of: process).filter { cluster.members(of: $0).count == simulation.size }
    }

    private func isVoter(_ member: NodeID, in group: GroupID, as other: NodeID) -> Bool {
        process(other)?.configurations(of: group).last?.descriptor.member(member)?.role == .voter
    }

    func loseAll(except survivors: [NodeID]) {
        guard hasFaults else { return }
        faults.pausedUntil = now
        for node in nodes { simulation.crash(node, isPowerLoss: true) }
        let lost = Set(nodes).subtracting(survivors)
        var dataDirectories: [(node: NodeID, contents: DirectoryContents)] = []
        for node in survivors.sorted() {
            simulation.disk(of: node).recover()
            guard let contents = try? DirectoryInspection(disk: simulation.disk(of: node)).contents() else { return }
            dataDirectories.append((node, contents))
        }
        let surviving = SurvivingReplicas(dataDirectories, lost: lost)
        // If the survivors cannot recover the metadata, the loss is cancelled.
        guard surviving.canRecover(.topology) else { return }
        simulation.trace.note(survivors[0], "majority lost", UInt64(lost.count), 0)
        simulation.coverage.add(.majorityLoss)
        let lostDirectories = lost.sorted().compactMap { simulation.volume(of: $0).directoryID }
        for node in lost.sorted() {
            directories.replaceDisk(of: node)
            simulation.nodesKeptDown.insert(node)
            scheduler.after(randomTime(.milliseconds(10), .seconds(5))) { simulation.nodesKeptDown.remove(node) }
        }
        let order = ForcedRecovery.lost(lost)
        for node in survivors.sorted() { recover(node, by: order) }
        simulation.raftChecker.logSafety.lostMajority(lostDirectories, surviving)
        simulation.rounds.restart()
        queueChecker.abandoned.formUnion(
            topology.groups.filter { !$0.isTransient && !survives($0, of: surviving) }.map(\.group))
        queueChecker.forgetMessages(lostWith: surviving)
        deleteAbandonedQueues()
        abandonQueues(declaredAfter: topology.groups.map(\.id).max() ?? 0, until: now + .seconds(20))
    }

    /// Abandons the queues that only the recovery has declared, if half of their replicas are on lost disks.
    private func abandonQueues(declaredAfter last: UInt64, until end: Instant) {
        for queue in topology.groups
        where queue.id > last && !queue.isTransient && !queueChecker.abandoned.contains(queue.group) {
            let lost = queue.holders.count {
                topology.dataDirectories(of: $0).dropFirst().contains { $0.since >= queue.id }
            }
            // A queue that has committed an entry since is only between two leaders.
            let hasWorked = !(simulation.raftChecker.committed[queue.group] ?? []).isEmpty
            if 2 * lost >= queue.holders.count, !hasWorked, cluster.leader(of: queue.group) == nil {
                abandon(queue.group)
            }
        }
        guard now < end else { return }
        scheduler.after(.milliseconds(500)) { abandonQueues(declaredAfter: last, until: end) }
    }

    func recover(_ node: NodeID, by order: ForcedRecovery) {
        var entropy = SeededRandom(seed: random.next())
        simulation.setVolume(of: node) { ($0.origin, $0.isTrusted) = (.original, true) }
        do throws(LogStoreFailure) {
            try NodeLog.amend(disk: simulation.disk(of: node), randomness: &entropy, order.records)
        } catch {
            fail("recovery", "cannot recover \(node): \(error)")
        }
    }

    /// Whether a queue survives. Its replicas must be the ones that the surviving metadata names.
    private func survives(_ queue: QueueRecord, of surviving: SurvivingReplicas) -> Bool {
        let nodes = queue.replicas.map(\.node)
        if nodes.allSatisfy({ surviving.survivors.contains($0) }) { return true }
        guard let longest = surviving.longest(of: queue.group), let replica = queue.replica(on: longest.node) else {
            return false
        }
        let since = longest.found.created.flatMap { try? GroupDescriptor(decoding: $0) }?.revision
        return replica.since == since && surviving.canRecover(queue.group)
    }

    func abandon(_ group: GroupID) {
        queueChecker.abandoned.insert(group)
        deleteAbandonedQueues()
    }

    /// Deletes the queues that can never have a leader again, as an operator would. Their clients redeclare them.
    private func deleteAbandonedQueues() {
        let abandonedQueues = queueChecker.abandoned.sorted().compactMap { topology.queue(group: $0) }
        guard !abandonedQueues.isEmpty, simulation.failure == nil else { return }
        if let process = cluster.leader(of: .topology).flatMap({ process($0) }) {
            for queue in abandonedQueues {
                if queue.vhost == simulation.rounds.vhostName { simulation.rounds.restart() }
                _ = process.propose(.deleteQueue(vhost: queue.vhost, name: queue.name, expected: queue.id))
            }
        }
        scheduler.after(.milliseconds(500)) { deleteAbandonedQueues() }
    }
}

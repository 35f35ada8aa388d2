import Primitives
import Raft
import Replication
import Topology

/// Removes members from their groups, and moves queues to other nodes.
final class MembershipFaults: SimulationComponent {
    unowned let simulation: Simulation
    /// The configuration with which the simulator has most recently removed a healthy member from each group.
    private(set) var memberRemovals: [GroupID: GroupConfiguration] = [:]

    init(_ simulation: Simulation) { self.simulation = simulation }

    func begin() {
        faults.every(plan.memberRemoval) { [unowned self] in
            if let process = process(anyNode) { removeAnyMember(at: process) }
        }
        faults.every(plan.move) { [unowned self] in
            if let process = process(anyNode) { moveQueue(by: process) }
        }
        faults.every(options.streamMemberChanges) { [unowned self] in
            if cluster.hasAdmittedAll, let process = process(anyNode) { simulation.streams?.changeMembers(by: process) }
        }
        faults.every(plan.readmission) { [unowned self] in readmit() }
    }

    /// Removes a member, possibly the leader, from a group that the process leads; the group then adds it again. In
    /// runs with disk damage this is the damaged node, so that the intact replicas stay.
    func removeAnyMember(at process: SimulatedProcess) {
        process.loop(after: .zero) { [unowned self] in
            let member = plan.damage == nil ? anyNode : faults.damagedNode
            let candidateGroups = ledGroups(of: process).filter { cluster.members(of: $0).contains(member) }
            guard hasFaults, let group = pick(candidateGroups), health.canSpare([member], in: group) else { return }
            removeMember(member, from: group, at: process)
        }
    }

    func removeMember(_ member: NodeID, from group: GroupID, at process: SimulatedProcess) {
        simulation.trace.note(process.node, "dismisses", group.rawValue, UInt64(member.rawValue))
        // All simulated shards run on one thread.
        nonisolated(unsafe) unowned let injector = self
        process.shard.workers.run(for: group) { shard in
            let before = shard.inspector.configurations(of: group).last
            shard.inspector.dismiss(member, from: group)
            let after = shard.inspector.configurations(of: group).last
            if after != before { injector.memberRemovals[group] = after }
        }
        process.setNeedsFlush()
    }

    /// Whether the process has missed the removal of another member of one of its groups. Its health checks then count
    /// on that voter, but only the simulator removes a voter without adding a successor first.
    func hasMissedMemberRemoval(_ member: SimulatedProcess) -> Bool {
        memberRemovals.contains { group, memberRemoval in
            let isInForce = processes.contains { $0.configurations(of: group).last == memberRemoval }
            return isInForce && memberRemoval.descriptor.member(member.node) != nil
                && member.configurations(of: group).allSatisfy { $0.index < memberRemoval.index }
        }
    }

    func ledGroups(of process: SimulatedProcess) -> [GroupID] {
        process.replicaGroups.filter { group in
            let members = process.configurations(of: group).last?.descriptor.members ?? []
            return process.state(of: group)?.role == .leader
                && members.count { $0.role == .voter } == cluster.voterCount(of: group)
        }
    }

    /// Moves a queue to three random nodes, or to one to three in runs without disk faults.
    func moveQueue(by process: SimulatedProcess) {
        process.loop(after: .zero) { [unowned self] in
            guard hasFaults, cluster.hasAdmittedAll,
                let queue = pick(process.shard.topology.groups.filter { !$0.isTransient })
            else { return }
            var members = nodes
            let count = plan.hasNoDiskFaults ? 1 + Int(random.next(below: 3)) : 3
            while members.count > count { members.remove(at: Int(random.next(below: UInt64(members.count)))) }
            guard let leader = pick(members) else { return }
            simulation.trace.note(process.node, "moves", queue.id, UInt64(leader.rawValue))
            simulation.coverage.add(.queueMove)
            _ = process.propose(.setQueueMembers(queue.id, members, preferredLeader: leader))
        }
    }

    // MARK: Readmission

    /// Removes a queue's replica from a node and adds it again, while that node is cut off from the metadata leader.
    /// The node therefore keeps running the removed replica.
    private func readmit() {
        guard cluster.hasAdmittedAll, let metadataLeader = cluster.leader(of: .topology),
            let process = process(metadataLeader),
            let queue = pick(topology.queues(vhost: "/").filter { isReadmittable($0) }),
            let leader = cluster.leader(of: queue.group),
            let node = pick(queue.members.filter { $0 != metadataLeader && $0 != leader }),
            let substitute = pick(nodes.filter { !queue.members.contains($0) }),
            health.canSpare([node], in: queue.group)
        else { return }
        let interimMembers = (queue.members.filter { $0 != node } + [substitute]).sorted()
        simulation.trace.note(node, "readmitted", queue.id, 0)
        network.cut(metadataLeader, node)
        network.cut(node, metadataLeader)
        func heal() {
            guard hasFaults else { return }
            network.heal(metadataLeader, node)
            network.heal(node, metadataLeader)
        }
        _ = process.propose(.setQueueMembers(queue.id, interimMembers, preferredLeader: leader))
        simulation.wait(for: .seconds(3)) { [unowned self] in
            topology.queue(group: queue.group)?.replica(on: node) == nil
        } then: { [unowned self] isGone in
            guard isGone, process.isAlive else { return heal() }
            _ = process.propose(.setQueueMembers(queue.id, queue.members, preferredLeader: leader))
            simulation.coverage.add(.readmission)
            scheduler.after(randomTime(.milliseconds(300), .seconds(4))) { heal() }
        }
    }

    private func isReadmittable(_ queue: QueueRecord) -> Bool {
        queue.name != "passing" && !queue.isTransient && queue.replicas.count == 3
            && queue.replicas.allSatisfy { !$0.isLeaving }
    }
}

import Primitives
import Raft
import Replication
import Topology

extension Simulation {
    func beginMoves() {
        chain(plan.memberRemoval) { [unowned self] in
            if let process = process(anyNode) { removeAnyMember(at: process) }
        }
        chain(plan.move) { [unowned self] in
            if let process = process(anyNode) { moveQueue(by: process) }
        }
        chain(options.streamMemberChanges) { [unowned self] in
            if cluster.hasAdmittedAll, let process = process(anyNode) { streams?.changeMembers(by: process) }
        }
        chain(plan.readmission) { [unowned self] in readmit() }
    }

    /// Removes a member, possibly the leader, from a group that the process leads; the group then adds it again. In
    /// runs with disk damage this is the damaged node, so that the intact replicas stay.
    func removeAnyMember(at process: SimulatedProcess) {
        process.loop(after: .zero) { [unowned self] in
            let member = plan.damage == nil ? anyNode : damagedNode
            let led = ledGroups(of: process).filter { members(of: $0).contains(member) }
            guard hasFaults, let group = pick(led), canSpare([member], in: group) else { return }
            removeMember(member, from: group, at: process)
        }
    }

    func removeMember(_ member: NodeID, from group: GroupID, at process: SimulatedProcess) {
        trace.note(process.node, "dismisses", group.rawValue, UInt64(member.rawValue))
        // All simulated shards run on one thread.
        nonisolated(unsafe) unowned let simulation = self
        process.shard.workers.run(for: group) { shard in
            let before = shard.inspector.configurations(of: group).last
            shard.inspector.dismiss(member, from: group)
            let after = shard.inspector.configurations(of: group).last
            if after != before { simulation.cluster.memberRemovals[group] = after }
        }
        process.setNeedsFlush()
    }

    /// Whether the process has missed the removal of another member of one of its groups. Its health checks then count
    /// on that voter, but only the simulator removes a voter without adding a successor first.
    func hasMissedItsRemoval(_ member: SimulatedProcess) -> Bool {
        cluster.memberRemovals.contains { group, memberRemoval in
            let isInForce = processes.contains {
                $0.shard(of: group).inspector.configurations(of: group).last == memberRemoval
            }
            return isInForce && memberRemoval.descriptor.member(member.node) != nil
                && member.shard(of: group).inspector.configurations(of: group).allSatisfy {
                    $0.index < memberRemoval.index
                }
        }
    }

    /// The groups that the process leads and that have all of their voters.
    func ledGroups(of process: SimulatedProcess) -> [GroupID] {
        process.replicaGroups.filter { group in
            let members = process.shard(of: group).inspector.configurations(of: group).last?.descriptor.members ?? []
            return process.shard(of: group).replicaState(of: group)?.role == .leader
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
            let count = plan.keepsDisks ? 1 + Int(random.next(below: 3)) : 3
            while members.count > count { members.remove(at: Int(random.next(below: UInt64(members.count)))) }
            guard let leader = pick(members) else { return }
            trace.note(process.node, "moves", queue.id, UInt64(leader.rawValue))
            coverage.add(.queueMove)
            _ = process.propose(.setQueueMembers(queue.id, members, preferredLeader: leader))
        }
    }

    // MARK: Readmission

    /// Removes a queue's replica from a node and adds it again, while that node is cut off from the metadata leader.
    /// The node therefore keeps running the removed replica.
    private func readmit() {
        guard cluster.hasAdmittedAll, let metadata = leader(of: .topology), let process = process(metadata),
            let queue = pick(checker.topology.queues(vhost: "/").filter { isReadmittable($0) }),
            let leader = leader(of: queue.group),
            let node = pick(queue.members.filter { $0 != metadata && $0 != leader }),
            let standIn = pick(nodes.filter { !queue.members.contains($0) }), canSpare([node], in: queue.group)
        else { return }
        let others = (queue.members.filter { $0 != node } + [standIn]).sorted()
        trace.note(node, "readmitted", queue.id, 0)
        network.cut(metadata, node)
        network.cut(node, metadata)
        func heal() {
            guard hasFaults else { return }
            network.heal(metadata, node)
            network.heal(node, metadata)
        }
        _ = process.propose(.setQueueMembers(queue.id, others, preferredLeader: leader))
        wait(for: .seconds(3)) { [unowned self] in
            checker.topology.queue(group: queue.group)?.replica(on: node) == nil
        } then: { [unowned self] isGone in
            guard isGone, process.isAlive else { return heal() }
            _ = process.propose(.setQueueMembers(queue.id, queue.members, preferredLeader: leader))
            coverage.add(.readmission)
            scheduler.after(some(.milliseconds(300), .seconds(4))) { heal() }
        }
    }

    private func isReadmittable(_ queue: QueueRecord) -> Bool {
        queue.name != "passing" && !queue.isTransient && queue.replicas.count == 3
            && queue.replicas.allSatisfy { !$0.isLeaving }
    }

    func leader(of group: GroupID) -> NodeID? {
        processes.first { $0.shard(of: group).replicaState(of: group)?.isServing ?? false }?.node
    }

    /// Calls `action` when the condition holds or `limit` has passed, and passes whether it holds.
    func wait(
        for limit: Interval, step: Interval = .milliseconds(1), until isMet: @escaping () -> Bool,
        then action: @escaping (_ isMet: Bool) -> Void
    ) { wait(until: now + limit, step, isMet, action) }

    private func wait(
        until deadline: Instant, _ step: Interval, _ isMet: @escaping () -> Bool, _ action: @escaping (Bool) -> Void
    ) {
        let isThere = isMet()
        guard !isThere && now < deadline else { return action(isThere) }
        scheduler.after(step) { [unowned self] in wait(until: deadline, step, isMet, action) }
    }
}

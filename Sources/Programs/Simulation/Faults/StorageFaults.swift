import LogStore
import Primitives
import Replication

/// Injects disk faults. Only one node's disk is damaged until that node is repaired, so a majority keeps all data.
struct StorageFaults: SimulationComponent {
    unowned let simulation: Simulation

    func begin() {
        faults.every(plan.damage) { DiskDamage(simulation, on: faults.damagedNode).damageAnything() }
        if let streams = simulation.streams {
            let interval = plan.damage.map { $0 * 3 } ?? options.streamMemberChanges.map { $0 / 2 }
            faults.every(interval) { streams.damage(faults.damagedNode) }
        }
        faults.every(plan.diskLoss) { loseDisk() }
        faults.every(plan.hasSingleDiskFaults ? .seconds(3) : nil) {
            guard simulation.lostNode == nil, directories.isSettled, votesEverywhere(faults.damagedNode),
                DiskDamage(simulation, on: faults.damagedNode).isRepaired,
                process(faults.damagedNode).flatMap({ simulation.streams?.checker.fault(of: $0, isFinal: false) })
                    == nil,
                // A second disk may have been rolled back together with this one.
                plan.disks.copies == nil || health.missingVoter == nil
            else { return }
            if simulation.wasDamaged(faults.damagedNode) { simulation.coverage.add(.healedNode) }
            // The node's unmounted disk and its older copy are no longer needed.
            directories.forget(faults.damagedNode)
            faults.damagedNode = anyNode
        }
        faults.every(plan.readErrors) {
            // The log retries a read more often than it fails here.
            simulation.disk(of: anyNode).readErrorsLeft = 1 + Int(random.next(below: 2))
        }
        faults.every(plan.syncFailure) { simulation.disk(of: anyNode).failsNextSync = true }
        faults.every(plan.diskStall) {
            guard let process = process(anyNode) else { return }
            simulation.coverage.add(.stall)
            process.diskStalledUntil = now + randomTime(.milliseconds(200), .seconds(2))
        }
        faults.every(plan.powerLoss) {
            let node = anyNode
            let disk = simulation.disk(of: node)
            // Power may fail between any two disk operations of one step.
            disk.changesLeft = Int(random.next(below: 64))
            disk.onPowerLoss = { scheduler.after(.zero) { simulation.crash(node, isPowerLoss: true) } }
        }
        faults.every(plan.fullDisk) { fillDisk(of: anyNode) }
    }

    /// Replaces the damaged node's disk with an empty one. All members of all groups must be able to vote, so that the
    /// other nodes are a majority with all committed entries.
    private func loseDisk() {
        guard simulation.lostNode == nil || simulation.lostNode == faults.damagedNode, directories.isSettled,
            health.missingVoter == nil, health.canSpare([faults.damagedNode])
        else { return }
        directories.replaceDisk(of: faults.damagedNode)
    }

    /// Whether the node can vote in all of its groups. The other members must agree, because a removed member may not
    /// know of its removal yet.
    private func votesEverywhere(_ node: NodeID) -> Bool {
        guard let process = process(node), processes.count == simulation.size else { return false }
        return cluster.expectedGroups.allSatisfy { group in
            guard cluster.members(of: group).contains(node) else { return true }
            guard let state = process.state(of: group), state.mayVote, state.isLogVerified else { return false }
            return cluster.members(of: group).allSatisfy { member in
                guard let memberView = self.process(member)?.configurations(of: group).last?.descriptor else {
                    return false
                }
                guard let ownMember = memberView.member(node), ownMember.directoryID == process.shard.directoryID else {
                    return false
                }
                let voters = memberView.members.count { $0.role == .voter }
                return ownMember.role == .voter || cluster.hasLearners(group) && voters >= cluster.voterCount(of: group)
            }
        }
    }

    private func fillDisk(of node: NodeID) {
        let disk = simulation.disk(of: node)
        disk.fill(leaving: random.oneIn(2) ? 0 : Int(random.next(below: 256 << 10)))
        simulation.trace.note(node, "full", 0, 0)
        simulation.disturbed(node, until: now + .seconds(8))
        // Otherwise the node notices the full disk only when a write of its log fails.
        if random.oneIn(2) { process(node)?.broker.resources.isDiskLow = true }
        scheduler.after(randomTime(.milliseconds(200), .seconds(6))) {
            disk.free()
            process(node)?.broker.resources.isDiskLow = false
        }
    }

    /// Ends a process after a failed fdatasync. The next process may find the data in the page cache until power fails.
    func syncFailed(_ node: NodeID) {
        simulation.crash(node, isPowerLoss: false)
        guard random.oneIn(2) else { return }
        scheduler.after(randomTime(.milliseconds(1), .seconds(2))) {
            guard hasFaults else { return }
            simulation.start(node)
            losePower(node)
        }
    }

    func losePower(_ node: NodeID) {
        scheduler.after(randomTime(.milliseconds(1), .seconds(1))) {
            if hasFaults { simulation.crash(node, isPowerLoss: true) }
        }
    }
}

extension RecoveredDirectory {
    /// For a planted bug: hides that recovery found lost records.
    mutating func forgetLoss() {
        guard !mayVote else { return }
        mayVote = true
        for position in groups.indices {
            groups[position].mayVote = true
            groups[position].mayLead = groups[position].damaged.isEmpty && groups[position].missing.isEmpty
        }
    }

    /// For a planted bug: treats an empty log that was receiving a snapshot as one that has lost its beginning.
    mutating func treatTransfersAsLosses() {
        for (position, group) in groups.enumerated() where group.lastIndex == .zero {
            guard let metadata = group.configuration.flatMap({ try? ReplicaMetadata(decoding: $0) }) else { continue }
            groups[position].lostThrough = max(group.lostThrough, metadata.unverified.transferredThrough)
        }
    }
}

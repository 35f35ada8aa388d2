import LogStore
import Primitives
import Replication

// Injects disk faults. Only one node's disk is damaged until that node is repaired, so a majority keeps all data.
extension Simulation {
    func beginDamage() {
        chain(plan.damage) { [unowned self] in DiskDamage(self, on: damagedNode).damageAnything() }
        if let streams {
            let interval = plan.damage.map { $0 * 3 } ?? options.streamMemberChanges.map { $0 / 2 }
            chain(interval) { [unowned self] in streams.damage(damagedNode) }
        }
        chain(plan.diskLoss) { [unowned self] in loseDisk() }
        chain(plan.harmsOneDisk ? .seconds(3) : nil) { [unowned self] in
            guard lostNode == nil, strays.isSettled, votesEverywhere(damagedNode),
                DiskDamage(self, on: damagedNode).isRepaired,
                process(damagedNode).flatMap({ streams?.checker.fault(of: $0, isFinal: false) }) == nil,
                // A second disk may have been rolled back together with this one.
                plan.disks.copies == nil || voteless == nil
            else { return }
            if isSuspect(damagedNode) { coverage.add(.healedNode) }
            // The node's unmounted disk and its older copy are no longer needed.
            strays.forget(damagedNode)
            damagedNode = anyNode
        }
        chain(plan.readErrors) { [unowned self] in
            // The log retries a read more often than it fails here.
            disk(of: anyNode).readErrorsLeft = 1 + Int(random.next(below: 2))
        }
        chain(plan.syncFailure) { [unowned self] in disk(of: anyNode).failsNextSync = true }
        chain(plan.diskStall) { [unowned self] in
            guard let process = process(anyNode) else { return }
            coverage.add(.stall)
            process.diskStalledUntil = now + some(.milliseconds(200), .seconds(2))
        }
        chain(plan.powerLoss) { [unowned self] in
            let node = anyNode
            let disk = disk(of: node)
            // Power may fail between any two disk operations of one step.
            disk.changesLeft = Int(random.next(below: 64))
            disk.onPowerLoss = { [unowned self] in
                scheduler.after(.zero) { [unowned self] in crash(node, isMachine: true) }
            }
        }
        chain(plan.fullDisk) { [unowned self] in fillDisk(of: anyNode) }
    }

    /// Replaces the damaged node's disk with an empty one. All members of all groups must be able to vote, so that the
    /// other nodes are a majority with all committed entries.
    private func loseDisk() {
        guard lostNode == nil || lostNode == damagedNode, strays.isSettled, voteless == nil, canSpare([damagedNode])
        else { return }
        replaceDisk(of: damagedNode)
    }

    /// Whether every group has a running majority of voters without the `excluded` nodes.
    func canSpare(_ few: [NodeID]) -> Bool {
        checker.topologyApplied > .zero
            && expectedGroups.allSatisfy { group in
                let voters = cluster.voters(of: group)
                return voters.count { !few.contains($0) } > voters.count / 2 && canSpare(few, in: group)
            }
    }

    /// Whether all nodes are up, and every member of the group that is not `excluded` votes or could be promoted.
    func canSpare(_ few: [NodeID], in group: GroupID) -> Bool {
        let voters = cluster.voters(of: group)
        return processes.count == size && voters.count >= cluster.voterCount(of: group)
            && members(of: group).allSatisfy { member in
                guard !few.contains(member) else { return true }
                guard let state = process(member)?.shard(of: group).replicaState(of: group) else { return false }
                return state.mayVote && state.isJoined && (state.isVoter || !voters.contains(member))
            }
    }

    /// Whether the node can vote in all of its groups. The other members must agree, because a removed member may not
    /// know of its removal yet.
    private func votesEverywhere(_ node: NodeID) -> Bool {
        guard let process = process(node), processes.count == size else { return false }
        return expectedGroups.allSatisfy { group in
            guard members(of: group).contains(node) else { return true }
            guard let state = process.shard(of: group).replicaState(of: group), state.mayVote, state.isJoined else {
                return false
            }
            return members(of: group).allSatisfy { member in
                guard
                    let known = self.process(member)?.shard(of: group).inspector.configurations(of: group).last?
                        .descriptor
                else {
                    return false
                }
                guard let own = known.member(node), own.store == process.shard.store else { return false }
                let voters = known.members.count { $0.role == .voter }
                return own.role == .voter || cluster.hasLearners(group) && voters >= cluster.voterCount(of: group)
            }
        }
    }

    /// Fills a node's disk, and frees it after a while.
    private func fillDisk(of node: NodeID) {
        let disk = disk(of: node)
        disk.fill(leaving: random.oneIn(2) ? 0 : Int(random.next(below: 256 << 10)))
        trace.note(node, "full", 0, 0)
        disturbed(node, until: now + .seconds(8))
        // Otherwise the node notices the full disk only when a write of its log fails.
        if random.oneIn(2) { process(node)?.broker.resources.isDiskLow = true }
        scheduler.after(some(.milliseconds(200), .seconds(6))) { [unowned self] in
            disk.free()
            process(node)?.broker.resources.isDiskLow = false
        }
    }

    func pick<T>(_ choice: [T]) -> T? { random.element(of: choice) }

    /// Ends a process after a failed fdatasync. The next process may find the data in the page cache until power fails.
    func syncFailed(_ node: NodeID) {
        crash(node, isMachine: false)
        guard random.oneIn(2) else { return }
        scheduler.after(some(.milliseconds(1), .seconds(2))) { [unowned self] in
            guard hasFaults else { return }
            start(node)
            losePower(node)
        }
    }

    func losePower(_ node: NodeID) {
        scheduler.after(some(.milliseconds(1), .seconds(1))) { [unowned self] in
            if hasFaults { crash(node, isMachine: true) }
        }
    }
}

extension RecoveredStore {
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

import LogStore
import Primitives
import Replication
import Topology

extension RaftChecker {
    /// Checks that a recovered data directory has every term, vote and entry that it has acknowledged to its peers.
    func recovered(_ node: NodeID, _ recoveredDirectory: RecoveredDirectory) {
        if !recoveredDirectory.mayVote {
            guard simulation.lostNode == node else { return fail("recovery", "\(node) lost records to a crash") }
            // The node no longer votes, so no group relies on its acknowledgements.
            forgetPromises(of: recoveredDirectory.directoryID)
        }
        disks[recoveredDirectory.directoryID] = DiskLog(recoveredDirectory)
        removedReplicas.restarted(on: recoveredDirectory.directoryID)
        seen = seen.filter { $0.key.node != node }
        for group in recoveredDirectory.groups {
            guard let created = group.created.flatMap({ try? GroupDescriptor(decoding: $0) }) else { continue }
            instances[StoredReplica(directoryID: recoveredDirectory.directoryID, group: group.group)] = created.revision
        }
        // A rolled-back data directory is expected to have lost acknowledged data.
        if !rolledBack.contains(recoveredDirectory.directoryID) { checkPromises(of: node, recoveredDirectory) }
    }

    /// Checks that every recovered replica may vote, unless the disk was damaged or rolled back.
    func restored(_ process: SimulatedProcess) {
        guard !simulation.wasDamaged(process.node), !rolledBack.contains(process.shard.directoryID) else { return }
        for group in process.replicaGroups where process.state(of: group)?.mayVote == false {
            fail("a crash costs no vote", "\(process.node) starts without a vote in \(group)")
        }
    }

    private func checkPromises(of node: NodeID, _ recoveredDirectory: RecoveredDirectory) {
        let metadata = RaftChecker.metadata(in: recoveredDirectory)
        for (group, promise) in promises(of: recoveredDirectory.directoryID) {
            guard let recoveredGroup = recoveredDirectory.groups.first(where: { $0.group == group }) else {
                // The log needs no removal record once the metadata snapshot contains the queue's deletion.
                let isRemoved = recoveredDirectory.removedGroups.contains(group) || metadata?.isDeleted(group) ?? false
                if !isRemoved && (promise.term > .zero || promise.acknowledged > .zero) {
                    fail("durable ⊇ acknowledged", "\(node) lost its replica of \(group)")
                }
                continue
            }
            let unverifiedRange =
                recoveredGroup.configuration.flatMap { try? ReplicaMetadata(decoding: $0) }?.unverified ?? .none
            if !recoveredGroup.mayLead && !simulation.wasDamaged(node) {
                fail("recovery", "\(node) found damage in \(group)")
            }
            if recoveredGroup.term < promise.term {
                fail(
                    "durable ⊇ acknowledged",
                    "\(node) spoke in \(promise.term) of \(group), recovered \(recoveredGroup.term)")
            }
            let instance = ReplicaInstance(
                directoryID: recoveredDirectory.directoryID,
                since: instances[StoredReplica(directoryID: recoveredDirectory.directoryID, group: group)] ?? 0)
            if let vote = votes[Ballot(group: group, term: recoveredGroup.term, voter: instance)],
                recoveredGroup.vote != vote
            {
                fail("vote uniqueness", "\(node) forgot its vote for \(vote) in \(recoveredGroup.term) of \(group)")
            }
            guard promise.acknowledged > .zero, unverifiedRange.lostThrough == .zero, recoveredGroup.mayVote else {
                continue
            }
            if unverifiedRange.transferredThrough > .zero {
                checkInterruptedTransfer(of: promise, in: recoveredGroup, at: node); continue
            }
            let index = promise.acknowledged
            let base = recoveredGroup.snapshot?.index ?? .zero
            // The entries that a snapshot covers are committed.
            guard index > base else { continue }
            let term = index <= recoveredGroup.lastIndex ? recoveredGroup.entries[Int(index - base) - 1].term : nil
            if term != promise.acknowledgedTerm {
                fail(
                    "durable ⊇ acknowledged",
                    "\(node) acknowledged \(index) of \(promise.acknowledgedTerm) in \(group), recovered "
                        + (term.map { "\($0) there" } ?? "up to \(recoveredGroup.lastIndex)"))
            }
        }
    }

    private static func metadata(in recoveredDirectory: RecoveredDirectory) -> Topology? {
        guard let snapshot = recoveredDirectory.groups.first(where: { $0.group == .topology })?.snapshot,
            let state = try? LZ4Frame.decompress(snapshot.bytes, limit: 1 << 30)
        else { return nil }
        return try? Topology(snapshot: state)
    }

    func forgetPromises(of directoryID: StoreID) {
        for (group, _) in promises(of: directoryID) {
            promises[StoredReplica(directoryID: directoryID, group: group)] = nil
        }
    }

    private func promises(of directoryID: StoreID) -> [(GroupID, Promise)] {
        promises.filter { $0.key.directoryID == directoryID }.map { ($0.key.group, $0.value) }.sorted { $0.0 < $1.0 }
    }

    /// An interrupted snapshot transfer may overwrite only uncommitted entries. The recovered log must therefore be at
    /// least as up to date as any committed entry that the replica has acknowledged.
    private func checkInterruptedTransfer(of promise: Promise, in recoveredGroup: RecoveredGroup, at node: NodeID) {
        let committed = committed[recoveredGroup.group] ?? []
        let index = promise.acknowledged
        guard let last = recoveredGroup.usableEntries.last,
            recoveredGroup.usableEntries.count == recoveredGroup.entries.count,
            index.rawValue <= UInt64(committed.count), index > recoveredGroup.snapshot?.index ?? .zero,
            committed[Int(index.rawValue) - 1].term == promise.acknowledgedTerm
        else { return }
        if (last.term, last.index) < (promise.acknowledgedTerm, index) {
            fail(
                "durable ⊇ acknowledged",
                "\(node) acknowledged \(index) of \(promise.acknowledgedTerm) in \(recoveredGroup.group), found up to "
                    + "\(last.index) of \(last.term) in a transfer")
        }
    }
}

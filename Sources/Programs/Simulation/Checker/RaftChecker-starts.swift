import LogStore
import Primitives
import Replication
import Topology

extension RaftChecker {
    /// Checks that a recovered data directory has every term, vote and entry that it has acknowledged to its peers.
    func recovered(_ node: NodeID, _ store: RecoveredStore) {
        if !store.mayVote {
            guard simulation.lostNode == node else { return fail("recovery", "\(node) lost records to a crash") }
            // The node no longer votes, so no group relies on its acknowledgements.
            forgetPromises(of: store.storeID)
        }
        disks[store.storeID] = DiskLog(store)
        removedReplicas.restarted(on: store.storeID)
        seen = seen.filter { $0.key.node != node }
        for group in store.groups {
            guard let created = group.created.flatMap({ try? GroupDescriptor(decoding: $0) }) else { continue }
            instances[StoredReplica(store: store.storeID, group: group.group)] = created.revision
        }
        // A rolled-back data directory is expected to have lost acknowledged data.
        if !rolledBack.contains(store.storeID) { checkPromises(of: node, store) }
    }

    /// Checks that every recovered replica may vote, unless the disk was damaged or rolled back.
    func restored(_ process: SimulatedProcess) {
        guard !simulation.wasDamaged(process.node), !rolledBack.contains(process.shard.store) else { return }
        for group in process.replicaGroups where process.state(of: group)?.mayVote == false {
            fail("a crash costs no vote", "\(process.node) starts without a vote in \(group)")
        }
    }

    private func checkPromises(of node: NodeID, _ store: RecoveredStore) {
        let metadata = RaftChecker.metadata(in: store)
        for (group, promise) in promises(of: store.storeID) {
            guard let found = store.groups.first(where: { $0.group == group }) else {
                // The log needs no removal record once the metadata snapshot contains the queue's deletion.
                let isRemoved = store.removedGroups.contains(group) || metadata?.isDeleted(group) ?? false
                if !isRemoved && (promise.term > .zero || promise.acknowledged > .zero) {
                    fail("durable ⊇ acknowledged", "\(node) lost its replica of \(group)")
                }
                continue
            }
            let noted = found.configuration.flatMap { try? ReplicaMetadata(decoding: $0) }?.unverified ?? .none
            if !found.mayLead && !simulation.wasDamaged(node) { fail("recovery", "\(node) found damage in \(group)") }
            if found.term < promise.term {
                fail("durable ⊇ acknowledged", "\(node) spoke in \(promise.term) of \(group), recovered \(found.term)")
            }
            let instance = ReplicaInstance(
                store: store.storeID, since: instances[StoredReplica(store: store.storeID, group: group)] ?? 0)
            if let vote = votes[Ballot(group: group, term: found.term, voter: instance)], found.vote != vote {
                fail("vote uniqueness", "\(node) forgot its vote for \(vote) in \(found.term) of \(group)")
            }
            guard promise.acknowledged > .zero, noted.lostThrough == .zero, found.mayVote else { continue }
            if noted.transferredThrough > .zero { checkBound(of: promise, in: found, at: node); continue }
            let index = promise.acknowledged
            let base = found.snapshot?.index ?? .zero
            // The entries that a snapshot covers are committed.
            guard index > base else { continue }
            let term = index <= found.lastIndex ? found.entries[Int(index - base) - 1].term : nil
            if term != promise.acknowledgedTerm {
                fail(
                    "durable ⊇ acknowledged",
                    "\(node) acknowledged \(index) of \(promise.acknowledgedTerm) in \(group), recovered "
                        + (term.map { "\($0) there" } ?? "up to \(found.lastIndex)"))
            }
        }
    }

    private static func metadata(in store: RecoveredStore) -> Topology? {
        guard let snapshot = store.groups.first(where: { $0.group == .topology })?.snapshot,
            let state = try? LZ4Frame.decompress(snapshot.bytes, limit: 1 << 30)
        else { return nil }
        return try? Topology(snapshot: state)
    }

    func forgetPromises(of store: StoreID) {
        for (group, _) in promises(of: store) { promises[StoredReplica(store: store, group: group)] = nil }
    }

    private func promises(of store: StoreID) -> [(GroupID, Promise)] {
        promises.filter { $0.key.store == store }.map { ($0.key.group, $0.value) }.sorted { $0.0 < $1.0 }
    }

    /// An interrupted snapshot transfer may overwrite only uncommitted entries. The recovered log must therefore be at
    /// least as up to date as any committed entry that the replica has acknowledged.
    private func checkBound(of promise: Promise, in found: RecoveredGroup, at node: NodeID) {
        let committed = committed[found.group] ?? []
        let index = promise.acknowledged
        guard let last = found.usableEntries.last, found.usableEntries.count == found.entries.count,
            index.rawValue <= UInt64(committed.count), index > found.snapshot?.index ?? .zero,
            committed[Int(index.rawValue) - 1].term == promise.acknowledgedTerm
        else { return }
        if (last.term, last.index) < (promise.acknowledgedTerm, index) {
            fail(
                "durable ⊇ acknowledged",
                "\(node) acknowledged \(index) of \(promise.acknowledgedTerm) in \(found.group), found up to "
                    + "\(last.index) of \(last.term) in a transfer")
        }
    }
}

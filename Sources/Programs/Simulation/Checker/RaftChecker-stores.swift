import LogStore
import PeerLink
import Primitives
import Raft
import Replication
import Topology

// Checks for data directories that are unmounted, replaced or rolled back, and for the processes on them.
extension RaftChecker {
    /// Records that a data directory is permanently lost or set aside.
    func lost(_ store: StoreID) {
        rolledBack.remove(store)
        forgetPromises(of: store)
    }

    func noteRollback(_ store: StoreID?) { if let store { rolledBack.insert(store) } }

    /// Whether the data directory has ever voted or acknowledged an entry in the metadata group.
    func hasCounted(_ store: StoreID) -> Bool {
        acknowledgements.keys.contains { $0.group == .topology && $0.instance.store == store }
            || votes.keys.contains { $0.group == .topology && $0.voter.store == store }
    }

    /// Runs the checks of every tick, and returns whether the Raft checks apply too. They do not apply to a stranded
    /// witness, whose log the checker has discarded. That process must never write an entry.
    func checkTick(_ process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) -> Bool {
        bounds.checkTick(of: process, shard, output)
        guard process.node == directories.strandedWitness else { return true }
        for case .entry(let entry) in output.records {
            fail(
                "histories never merge", "\(process.node) writes \(entry.index) of \(entry.group) into its old history")
        }
        return false
    }

    /// Records that directories were rolled back without a witness, so the cluster continues from the surviving logs.
    func restored(_ stores: [StoreID], _ surviving: SurvivingReplicas) {
        for store in stores { forgetPromises(of: store) }
        votes = votes.filter { !stores.contains($0.key.voter.store) }
        lostMajority([], surviving)
        queueChecker.forgetMessages(lostWith: surviving)
    }

    // MARK: Processes

    /// Checks the incarnation of a process that has opened a peer link.
    func linked(_ process: SimulatedProcess) {
        // Acknowledgements from before a rollback are void, but those from now on are binding.
        if rolledBack.remove(process.shard.store) != nil { forgetPromises(of: process.shard.store) }
        let name = (incarnation: process.shard.incarnation, since: process.startedAt)
        guard let known = linkedProcesses[process.node], known.incarnation >= name.incarnation else {
            linkedProcesses[process.node] = name
            return
        }
        // A lower incarnation is harmless, because peers soon refuse it.
        if known.incarnation == name.incarnation && known.since != name.since {
            fail(
                "incarnations",
                "\(process.node) uses \(name.incarnation), which another of its processes has already used")
        }
    }

    /// Records that a leader has met or refused a new process of a node. The acknowledgements of the node's earlier
    /// processes in this term no longer count until the new one repeats them.
    func restarted(_ process: SimulatedProcess, at leader: SimulatedProcess) {
        restarts[leader.node, default: [:]][0, default: []].append(process.identity)
    }

    /// Voids the acknowledgements of restarted peers after the tick, whose commits may still have relied on them.
    func forgetRestarted(at leader: SimulatedProcess, _ shard: Shard) {
        for process in restarts[leader.node]?.removeValue(forKey: shard.number) ?? [] {
            // The worker shards learn of the restart from this tick of the main shard.
            for worker in leader.workers where shard.number == 0 {
                restarts[leader.node]?[worker.shard.number, default: []].append(process)
            }
            guard !leader.shard.stores.isRetired(process.store, of: process.node) else { continue }
            for group in shard.replicaGroups {
                guard let state = shard.replicaState(of: group), state.role == .leader else { continue }
                let since = instances[StoredReplica(store: process.store, group: group)] ?? 0
                let instance = ReplicaInstance(store: process.store, since: since)
                acknowledgements[AcknowledgementKey(group: group, term: state.term, instance: instance)] = nil
            }
        }
    }

    // MARK: Data directories

    /// Checks that no group needs a data directory that is permanently refused.
    func checkRetirement(of store: StoreID, at node: NodeID) {
        for group in cluster.expectedGroups {
            guard let member = configurations[group]?.last?.descriptor.member(node), member.store == store,
                member.role == .voter
            else { continue }
            let hasCompleteMajority = hasCompleteMajority(group) {
                $0.node != node && simulation.volume(of: $0.node).store == $0.store
            }
            if !hasCompleteMajority { fail("retirement", "\(node) is refused with its disk, which \(group) needs") }
        }
    }

    /// Whether a data directory has the group's last committed entry.
    func hasAllCommitted(_ store: StoreID, _ group: GroupID) -> Bool {
        guard let last = committed[group]?.last else { return true }
        return disks[store]?.has(group, LogIndex(UInt64(committed[group]?.count ?? 0)), of: last.term) ?? false
    }

    /// Whether the members selected by `counts` include a majority that has all committed entries on disk.
    func hasCompleteMajority(_ group: GroupID, by counts: (GroupDescriptor.Member) -> Bool) -> Bool {
        guard let last = committed[group]?.last else { return true }
        let index = LogIndex(UInt64(committed[group]?.count ?? 0))
        // A leader uses a new configuration before it is committed.
        let known = processes.compactMap { $0.configurations(of: group).last }
        return ([configurations[group]?.last].compactMap(\.self) + known).contains { configuration in
            let voters = configuration.descriptor.members.filter {
                $0.role == .voter && !lostDirectories.contains($0.store)
            }
            let count = voters.count { counts($0) && disks[$0.store]?.has(group, index, of: last.term) ?? false }
            return count > voters.count / 2
        }
    }
}

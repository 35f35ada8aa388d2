import LogStore
import PeerLink
import Primitives
import Raft
import Replication
import Topology

// Checks for data directories that are unmounted, replaced or rolled back, and for the processes on them.
extension RaftChecker {
    func lost(_ directoryID: StoreID) {
        rolledBack.remove(directoryID)
        forgetPromises(of: directoryID)
    }

    func noteRollback(_ directoryID: StoreID?) { if let directoryID { rolledBack.insert(directoryID) } }

    func hasVotedOrAcknowledged(_ directoryID: StoreID) -> Bool {
        acknowledgements.keys.contains { $0.group == .topology && $0.instance.directoryID == directoryID }
            || votes.keys.contains { $0.group == .topology && $0.voter.directoryID == directoryID }
    }

    /// Runs the checks of every tick, and returns whether the Raft checks apply too. They do not apply to a stranded
    /// witness, whose log the checker has discarded. That process must never write an entry.
    func checkTick(_ process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) -> Bool {
        bounds.checkTick(of: process, shard, output)
        if !rolledBack.isEmpty, process.shard.trust.comparesLogs, process.shard.trust.state == .trusted {
            accept(process)
        }
        guard process.node == directories.strandedWitness else { return true }
        for case .entry(let entry) in output.records {
            fail(
                "histories never merge", "\(process.node) writes \(entry.index) of \(entry.group) into its old history")
        }
        return false
    }

    /// Records that directories were rolled back without a witness, so the cluster continues from the surviving logs.
    func restored(_ directories: [StoreID], _ surviving: SurvivingReplicas) {
        for directoryID in directories { forgetPromises(of: directoryID) }
        votes = votes.filter { !directories.contains($0.key.voter.directoryID) }
        lostMajority([], surviving)
        queueChecker.forgetMessages(lostWith: surviving)
    }

    // MARK: Processes

    /// Acknowledgements from before a rollback are void, but those from now on are binding.
    private func accept(_ process: SimulatedProcess) {
        if rolledBack.remove(process.shard.directoryID) != nil { forgetPromises(of: process.shard.directoryID) }
    }

    func linked(_ process: SimulatedProcess) {
        if !process.shard.trust.comparesLogs { accept(process) }
        let processStart = (incarnation: process.shard.incarnation, since: process.startedAt)
        guard let recorded = linkedProcesses[process.node], recorded.incarnation >= processStart.incarnation else {
            linkedProcesses[process.node] = processStart
            return
        }
        // A lower incarnation is harmless, because peers soon refuse it.
        if recorded.incarnation == processStart.incarnation && recorded.since != processStart.since {
            fail(
                "incarnations",
                "\(process.node) uses \(processStart.incarnation), which another of its processes has already used")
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
            guard !leader.shard.directories.isRetired(process.directoryID, of: process.node) else { continue }
            for group in shard.groups {
                guard let state = shard.replicaState(of: group), state.role == .leader else { continue }
                let since = instances[StoredReplica(directoryID: process.directoryID, group: group)] ?? 0
                let instance = ReplicaInstance(directoryID: process.directoryID, since: since)
                acknowledgements[AcknowledgementKey(group: group, term: state.term, instance: instance)] = nil
            }
        }
    }

    // MARK: Data directories

    /// Checks that no group needs a data directory that is permanently refused.
    func checkRetirement(of directoryID: StoreID, at node: NodeID) {
        for group in cluster.expectedGroups {
            guard let member = configurations[group]?.last?.descriptor.member(node), member.directoryID == directoryID,
                member.role == .voter
            else { continue }
            let hasCompleteMajority = hasCompleteMajority(group) {
                $0.node != node && simulation.volume(of: $0.node).directoryID == $0.directoryID
            }
            if !hasCompleteMajority { fail("retirement", "\(node) is refused with its disk, which \(group) needs") }
        }
    }

    func hasAllCommitted(_ directoryID: StoreID, _ group: GroupID) -> Bool {
        guard let last = committed[group]?.last else { return true }
        return disks[directoryID]?.has(group, LogIndex(UInt64(committed[group]?.count ?? 0)), of: last.term) ?? false
    }

    /// Whether the members selected by `isCounted` include a majority that has all committed entries on disk.
    func hasCompleteMajority(_ group: GroupID, by isCounted: (GroupDescriptor.Member) -> Bool) -> Bool {
        guard let last = committed[group]?.last else { return true }
        let index = LogIndex(UInt64(committed[group]?.count ?? 0))
        // A leader uses a new configuration before it is committed.
        let recorded = processes.compactMap { $0.configurations(of: group).last }
        return ([configurations[group]?.last].compactMap(\.self) + recorded).contains { configuration in
            let voters = configuration.descriptor.members.filter {
                $0.role == .voter && !lostDirectories.contains($0.directoryID)
            }
            let count = voters.count {
                isCounted($0) && disks[$0.directoryID]?.has(group, index, of: last.term) ?? false
            }
            return count > voters.count / 2
        }
    }
}

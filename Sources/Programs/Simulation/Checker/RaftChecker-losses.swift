import Primitives
import Replication
import Topology

// After the permanent loss of a majority, only data that no surviving disk holds may be gone.
extension RaftChecker {
    /// Rewinds the checker to the surviving logs. All processes are down, and the data directories `stores` are lost.
    func lostMajority(_ stores: [StoreID], _ surviving: SurvivingReplicas) {
        lostDirectories.formUnion(stores)
        cluster.operatorChecks.recovered = surviving
        for group in configurations.keys { configurations[group] = configurations[group]?.map { demotingLost($0) } }
        let brokenGroups = committed.keys.sorted().filter { surviving.isBroken($0) }
        for group in brokenGroups {
            longestLogEnds[group] = surviving.longest(of: group).map { ($0.end.1, $0.end.0) }
            rewind(group, to: surviving.count(of: committed[group] ?? [], in: group))
        }
        // The declarations of these queues were lost, so their group IDs may be reused.
        let undeclaredGroups = Set(committed.keys).union(entries.keys.map(\.group)).filter {
            $0 != .topology && topology.queue(group: $0) == nil && !topology.isDeleted($0)
        }
        for group in undeclaredGroups {
            committed[group] = nil
            configurations[group] = nil
            appliedEntries[group] = nil
            queueChecker.forget(group)
            simulation.mqtt?.model.remove(group)
        }
        // Indices and terms that only the lost disks knew may be reused for other entries and leaders.
        let affectedGroups = Set(brokenGroups + undeclaredGroups)
        entries = entries.filter { entryID, _ in
            !affectedGroups.contains(entryID.group) || surviving.has(entryID) || isCommitted(entryID)
        }
        unapplied = unapplied.filter { entryID, _ in !affectedGroups.contains(entryID.group) || surviving.has(entryID) }
        leaders = leaders.filter { !affectedGroups.contains($0.key.group) }
        acknowledgements = acknowledgements.filter { !affectedGroups.contains($0.key.group) }
        uncommitted = []
        elections.leaderTerms = [:]
    }

    private func isCommitted(_ entryID: EntryID) -> Bool {
        let index = Int(entryID.index.rawValue) - 1
        return committed[entryID.group].map { index < $0.count && $0[index].term == entryID.term } ?? false
    }

    /// Keeps only the first `count` committed entries of a group, and rebuilds its model from them.
    private func rewind(_ group: GroupID, to count: Int) {
        simulation.trace.log("\(group) continues with \(count) of \(committed[group]?.count ?? 0) committed entries")
        let survivingEntries = (committed[group] ?? []).prefix(count).map { entry in
            // With `commitSeenInTerm` zero, a leader of any term must have the entry.
            Committed(term: entry.term, commitSeenInTerm: .zero, checksum: entry.checksum)
        }
        committed[group] = survivingEntries
        configurations[group] = configurations[group]?.filter { $0.index.rawValue <= UInt64(count) }
        guard let entries = appliedEntries[group], entries.count > count else { return }
        appliedEntries[group] = Array(entries.prefix(count))
        guard group != .topology else { return simulation.metadataChecker.rewind(to: entries.prefix(count)) }
        queueChecker.forget(group)
        simulation.mqtt?.model.forget(group)
        for entry in entries.prefix(count) { queueChecker.apply(entry) }
    }

    /// Checks that the first leader after the loss of a majority has the longest surviving log.
    func checkFirstLeader(_ process: SimulatedProcess, _ group: GroupID, in term: Term) {
        guard let longest = longestLogEnds.removeValue(forKey: group), longest.index > process.base(of: group)
        else { return }
        let leaderEntryTerm = process.term(of: group, at: longest.index)
        if leaderEntryTerm != longest.term {
            fail(
                "longest survivor",
                "\(process.node) leads \(group) in \(term); another disk has it up to \(longest.index) of "
                    + "\(longest.term), and it has " + (leaderEntryTerm.map { "one of \($0)" } ?? "nothing") + " there")
        }
    }
}

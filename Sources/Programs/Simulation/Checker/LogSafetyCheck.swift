import LogStore
import Primitives
import Raft
import Replication
import Topology

struct EntryID: Hashable {
    var group: GroupID
    var index: LogIndex
    var term: Term

    /// Combining the fields into one number makes hashing three times as fast.
    func hash(into hasher: inout Hasher) {
        hasher.combine(index.rawValue ^ group.rawValue << 40 ^ term.rawValue << 52)
    }
}

struct Committed {
    var term: Term
    /// The term of the first replica that knew of the commit. Every leader of a later term must have the entry.
    var commitSeenInTerm: Term
    /// The CRC32C of the whole entry, once some replica has applied it.
    var checksum: UInt32?
}

/// Checks log matching, the commit rule and state machine safety, and passes applied entries to the other checkers.
final class LogSafetyCheck: RaftCheck {
    private var entries: [EntryID: (checksum: UInt32, previous: Term?)] = [:]
    /// The entries that no replica has applied yet. They are kept because a replica's own copy may become unreadable.
    private var unapplied: [EntryID: Entry] = [:]
    private(set) var committed: [GroupID: [Committed]] = [:]
    /// All applied entries, kept only in runs that may lose committed entries.
    private var appliedEntries: [GroupID: [Entry]] = [:]

    /// - Parameter isCertain: whether the preceding entry is unchanged since this one was appended.
    func checkAppendedEntry(_ process: SimulatedProcess, _ entry: Entry, isCertain: Bool) {
        // Entries that arrive with a snapshot may appear in the log after a restart during the transfer. Above the
        // commit index, log matching holds again only when all of them are known to be committed.
        let state = process.state(of: entry.group)
        let isLogMatchingChecked =
            state.map { $0.mayVote && $0.isLogVerified || entry.index <= $0.commit.next } ?? false
        let isInOwnLog = isLogMatchingChecked && process.term(of: entry.group, at: entry.index) == entry.term
        let previous = isCertain && isInOwnLog ? process.term(of: entry.group, at: entry.index - 1) : nil
        let key = EntryID(group: entry.group, index: entry.index, term: entry.term)
        guard let recorded = entries[key] else {
            entries[key] = (entry.header.checksum, previous)
            unapplied[key] = entry
            return
        }
        if recorded.checksum != entry.header.checksum {
            fail("log matching", "\(process.node) has another \(key.index) of \(key.term) in \(key.group)")
        }
        guard let previous else { return }
        if let expected = recorded.previous, expected != previous {
            fail(
                "log matching",
                "before \(key.index) of \(key.term) in \(key.group) \(process.node) has one of \(previous), "
                    + "another replica one of \(expected)")
        }
        entries[key]?.previous = previous
    }

    func checkStateChange(_ process: SimulatedProcess, _ state: ReplicaState, from before: ReplicaState?) {
        let group = state.group
        if let before {
            if state.term < before.term { fail("monotone term", "\(process.node) in \(group)") }
            if state.commit < before.commit { fail("monotone commit", "\(process.node) in \(group)") }
            if state.applied < before.applied { fail("monotone apply", "\(process.node) in \(group)") }
        }
        if state.role == .leader, let before, before.role == .leader, before.term == state.term,
            state.commit > before.commit, process.term(of: group, at: state.commit) != state.term
        {
            fail(
                "commit rule",
                "\(process.node) leads \(group) in \(state.term), commits \(state.commit) of an earlier term by itself"
            )
        }
        if state.role == .leader, let before, state.commit > before.commit {
            checker.electionSafety.noteCommit(by: process, in: group)
        }
        if let before {
            checker.acknowledgements.checkCommit(process, state, from: before)
            if before.role == .leader, state.role != .leader, state.term == before.term {
                checker.elections.leaderTerms[group]?.recordStepDown(process.node, in: state.term)
            }
        }
        if state.applied > state.commit { fail("apply after commit", "\(process.node) in \(group)") }
        var committedEntries: [Committed] = []
        swap(&committedEntries, &committed[group, default: []])
        let base = process.base(of: group)
        if base.rawValue > UInt64(committedEntries.count) {
            fail("snapshot", "\(process.node) has one of \(group) at \(base), committed is \(committedEntries.count)")
            return
        }
        var index = max(before?.commit ?? .zero, base).next
        while index <= state.commit {
            let term = process.term(of: group, at: index) ?? .zero
            let position = Int(index.rawValue) - 1
            if position < committedEntries.count {
                if committedEntries[position].term != term {
                    fail(
                        "state machine safety",
                        "\(process.node) commits \(index) of \(term) in \(group), committed was that of "
                            + "\(committedEntries[position].term)")
                }
            } else {
                committedEntries.append(Committed(term: term, commitSeenInTerm: state.term))
            }
            index = index.next
        }
        index = max(before?.applied ?? .zero, base).next
        while index <= state.applied && simulation.failure == nil {
            checker.bounds.noteApplied(index, of: group, at: process)
            checkAppliedEntry(process, group, index, &committedEntries[Int(index.rawValue) - 1])
            index = index.next
        }
        committed[group] = committedEntries
        checker.membership.checkConfigurations(process, state, from: before)
    }

    private func checkAppliedEntry(
        _ process: SimulatedProcess, _ group: GroupID, _ index: LogIndex, _ committed: inout Committed
    ) {
        let checksum: UInt32
        if let location = process.location(of: group, at: index) {
            checksum = location.checksum
        } else if let entry = process.shard(of: group).inspector.entryInMemory(of: group, at: index) {
            checksum = CRC32C.checksum(entry.bytes)
        } else {
            return fail("checker", "\(process.node) applied \(index) of \(group), which cannot be found")
        }
        if let recorded = committed.checksum {
            if recorded != checksum {
                fail("state machine safety", "\(process.node) applied another \(index) of \(group)")
            }
            return
        }
        committed.checksum = checksum
        let key = EntryID(group: group, index: index, term: committed.term)
        guard let entry = unapplied.removeValue(forKey: key) else {
            return fail("checker", "\(process.node) applied \(index) of \(group), which was never appended")
        }
        if plan.disks.losesEntries { appliedEntries[group, default: []].append(entry) }
        if group == .topology { simulation.metadataChecker.apply(entry) } else { queueChecker.apply(entry) }
    }

    /// Rewinds the checker to the surviving logs. All processes are down, and the data directories `stores` are lost.
    /// Only data that no surviving disk holds may be gone.
    func lostMajority(_ directories: [DirectoryID], _ surviving: SurvivingReplicas) {
        checker.membership.lost(directories)
        cluster.operatorChecks.recovered = surviving
        let brokenGroups = committed.keys.sorted().filter { surviving.isBroken($0) }
        for group in brokenGroups { rewind(group, to: surviving.count(of: committed[group] ?? [], in: group)) }
        // The declarations of these queues were lost, so their group IDs may be reused.
        let undeclaredGroups = Set(committed.keys).union(entries.keys.map(\.group)).filter {
            $0 != .topology && topology.queue(group: $0) == nil && !topology.isDeleted($0)
        }
        for group in undeclaredGroups {
            committed[group] = nil
            appliedEntries[group] = nil
            checker.membership.forget(group)
            queueChecker.forget(group)
            simulation.mqtt?.model.remove(group)
        }
        // Indices and terms that only the lost disks knew may be reused for other entries and leaders.
        let affectedGroups = Set(brokenGroups + undeclaredGroups)
        entries = entries.filter { entryID, _ in
            !affectedGroups.contains(entryID.group) || surviving.has(entryID) || isCommitted(entryID)
        }
        unapplied = unapplied.filter { entryID, _ in !affectedGroups.contains(entryID.group) || surviving.has(entryID) }
        checker.electionSafety.lostMajority(of: affectedGroups, broken: brokenGroups, surviving)
        checker.acknowledgements.forget(affectedGroups)
    }

    /// Keeps only the first `count` committed entries of a group, and rebuilds its model from them.
    private func rewind(_ group: GroupID, to count: Int) {
        simulation.trace.log("\(group) continues with \(count) of \(committed[group]?.count ?? 0) committed entries")
        committed[group] = (committed[group] ?? []).prefix(count).map { entry in
            // With `commitSeenInTerm` zero, a leader of any term must have the entry.
            Committed(term: entry.term, commitSeenInTerm: .zero, checksum: entry.checksum)
        }
        checker.membership.rewind(group, to: count)
        guard let entries = appliedEntries[group], entries.count > count else { return }
        appliedEntries[group] = Array(entries.prefix(count))
        guard group != .topology else { return simulation.metadataChecker.rewind(to: entries.prefix(count)) }
        queueChecker.forget(group)
        simulation.mqtt?.model.forget(group)
        for entry in entries.prefix(count) { queueChecker.apply(entry) }
    }

    func isCommitted(_ entryID: EntryID) -> Bool {
        let index = Int(entryID.index.rawValue) - 1
        return committed[entryID.group].map { index < $0.count && $0[index].term == entryID.term } ?? false
    }
}

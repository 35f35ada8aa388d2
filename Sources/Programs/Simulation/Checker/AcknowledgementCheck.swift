import LogStore
import PeerLink
import Primitives
import Raft
import Replication

/// The Raft entries that are durable on a node's disk. The checker derives them from recovery and from completed syncs,
/// independently of what the process believes.
struct DiskLog {
    enum Record {
        case entry(GroupID, LogIndex, Term)
        case truncation(GroupID, LogIndex)
        case snapshot(GroupID, LogIndex)
        case vote(GroupID, Term)
    }

    private var terms: [GroupID: [LogIndex: Term]] = [:]
    private var snapshots: [GroupID: LogIndex] = [:]
    private(set) var votedTerms: [GroupID: Term] = [:]
    /// The records that await their sync, by shard.
    private var staged: [Int: Ring<(ticket: UInt64, records: [Record])>] = [:]
    private var removedGroups: Set<GroupID>

    init(_ recoveredDirectory: RecoveredDirectory) {
        removedGroups = Set(recoveredDirectory.removedGroups)
        for group in recoveredDirectory.groups {
            for entry in group.entries { terms[group.group, default: [:]][entry.index] = entry.term }
            snapshots[group.group] = group.snapshot?.index
        }
    }

    func term(of group: GroupID, at index: LogIndex) -> Term? { terms[group]?[index] }

    /// Whether the disk has an entry of any term at `index`, or a snapshot that covers it.
    func covers(_ group: GroupID, _ index: LogIndex) -> Bool {
        index <= snapshots[group] ?? .zero || term(of: group, at: index) != nil
    }

    /// Whether the disk has the entry of `term` at `index`, or a snapshot that covers it.
    func has(_ group: GroupID, _ index: LogIndex, of term: Term) -> Bool {
        index <= snapshots[group] ?? .zero || self.term(of: group, at: index) == term
    }

    /// Returns false for a record of a removed group, because recovery would give it to the group's next replica.
    mutating func admits(_ record: LogRecord) -> Bool {
        switch record {
        case .groupRemoved(let group, _): removedGroups.insert(group)
        case .groupCreated(let group, _): removedGroups.remove(group)
        default: return !removedGroups.contains(record.group)
        }
        return true
    }

    mutating func stage(_ records: [Record], ticket: UInt64) {
        staged[ShardLayout.shard(ofTicket: ticket), default: Ring()].append((ticket, records))
    }

    /// Marks the records of `ticket`, and of all earlier tickets of its shard, as durable.
    mutating func synced(_ ticket: UInt64) {
        let shard = ShardLayout.shard(ofTicket: ticket)
        while let first = staged[shard]?.first, first.ticket <= ticket {
            for record in first.records {
                switch record {
                case .entry(let group, let index, let term): terms[group, default: [:]][index] = term
                case .truncation(let group, let from):
                    var index = from
                    while terms[group]?.removeValue(forKey: index) != nil { index = index.next }
                case .snapshot(let group, let index): snapshots[group] = index
                case .vote(let group, let term): votedTerms[group] = term
                }
            }
            staged[shard]?.popFirst()
        }
    }
}

/// Checks that acknowledged entries are on disk and stay there, and that a leader commits only what a majority has.
final class AcknowledgementCheck: RaftCheck {
    /// The highest index that each replica has acknowledged to the leader of a term.
    private(set) var highest: [ReplicaTerm: LogIndex] = [:]
    /// The restarted peers that each shard of each node has met since its last observed tick.
    private var restarts: [NodeID: [Int: [PeerIdentity]]] = [:]
    private(set) var disks: [DirectoryID: DiskLog] = [:]

    func recovered(_ directory: RecoveredDirectory) { disks[directory.directoryID] = DiskLog(directory) }

    func stage(_ process: SimulatedProcess, _ output: ShardOutput) {
        var records: [DiskLog.Record] = []
        for record in output.records {
            if disks[process.shard.directoryID]?.admits(record) == false {
                fail(
                    "nothing behind a removal",
                    "\(process.node) writes a record for \(record.group) after removing that group")
            }
            switch record {
            case .entry(let entry):
                // Entries that arrive with a snapshot are not part of the replica's own log.
                if process.term(of: entry.group, at: entry.index) == entry.term {
                    records.append(.entry(entry.group, entry.index, entry.term))
                }
            case .truncate(let group, let from): records.append(.truncation(group, from))
            case .hardState(let group, let term, _?): records.append(.vote(group, term))
            case .snapshotCurrent(let mark): records.append(.snapshot(mark.group, mark.index))
            default: break
            }
        }
        if !records.isEmpty { disks[process.shard.directoryID]?.stage(records, ticket: output.ticket) }
    }

    func synced(_ ticket: UInt64, on directoryID: DirectoryID) { disks[directoryID]?.synced(ticket) }

    /// Whether the entry that the replica has at `index` is on its disk, by itself or covered by a snapshot.
    func isOnDisk(_ process: SimulatedProcess, _ group: GroupID, _ index: LogIndex) -> Bool {
        guard let disk = disks[process.shard.directoryID] else { return true }
        guard index > process.base(of: group) else { return disk.covers(group, index) }
        return disk.term(of: group, at: index) == process.term(of: group, at: index)
    }

    func checkAcknowledgement(_ reply: AppendReply, of process: SimulatedProcess, in group: GroupID) {
        // A replica that was deleted or replaced in the same tick can no longer be checked.
        guard reply.isAccepted, reply.mayVote, let state = process.state(of: group),
            state.isVoter || reply.index <= state.lastIndex, !isOnDisk(process, group, reply.index)
        else { return }
        let term = process.term(of: group, at: reply.index).map { " of \($0)" } ?? ""
        let termOnDisk =
            disks[process.shard.directoryID]?.term(of: group, at: reply.index).map { "one of \($0)" } ?? "none"
        fail(
            "durable ⊇ acknowledged",
            "\(process.node) acknowledges \(reply.index)\(term) in \(group), and its disk has \(termOnDisk)")
    }

    func record(_ reply: AppendReply, by instance: ReplicaInstance, in group: GroupID) {
        guard reply.isAccepted, reply.mayVote else { return }
        let key = ReplicaTerm(group: group, term: reply.term, instance: instance)
        highest[key] = max(highest[key] ?? .zero, reply.index)
    }

    /// Checks that a committed entry is durable in a majority of the data directories in the leader's configuration.
    func checkCommit(_ process: SimulatedProcess, _ state: ReplicaState, from before: ReplicaState) {
        guard before.role == .leader, state.term == before.term, state.commit > before.commit,
            // A configuration that was proposed in the same tick did not apply to this commit.
            state.configurationIndex <= state.commit || state.configurationIndex == before.configurationIndex
        else { return }
        let voters = checker.voters(process, of: state.group)
        let ownInstance = checker.instance(of: state.group, in: process)
        let holders = voters.filter { voter in
            if ReplicaInstance(voter) == ownInstance { return isOnDisk(process, state.group, state.commit) }
            let key = ReplicaTerm(group: state.group, term: state.term, instance: ReplicaInstance(voter))
            return highest[key] ?? .zero >= state.commit
        }
        if holders.count < voters.count / 2 + 1 {
            fail(
                "commit quorum",
                "\(process.node) commits \(state.commit) of \(state.group) by \(holders.map(\.node)) of "
                    + "\(voters.map(\.node)) disks")
        }
    }

    /// Checks that entries acknowledged in this term are not truncated. Rolled-back disks are exempt.
    func checkTruncation(_ process: SimulatedProcess, _ group: GroupID, _ index: LogIndex) {
        guard let state = process.state(of: group), state.mayVote,
            !checker.recovery.rolledBack.contains(process.shard.directoryID)
        else { return }
        let key = ReplicaTerm(group: group, term: state.term, instance: checker.instance(of: group, in: process))
        if let acknowledged = highest[key], acknowledged >= index {
            fail(
                "acknowledged entries stay",
                "\(process.node) drops \(index) of \(group), acknowledged up to \(acknowledged) in \(state.term)")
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
                let instance = checker.instance(of: group, on: process.directoryID)
                highest[ReplicaTerm(group: group, term: state.term, instance: instance)] = nil
            }
        }
    }

    func forget(_ groups: Set<GroupID>) { highest = highest.filter { !groups.contains($0.key.group) } }
}

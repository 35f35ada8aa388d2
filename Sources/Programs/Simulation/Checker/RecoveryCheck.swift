import LogStore
import Primitives
import Raft
import Replication
import Topology

/// Checks that a recovered data directory has every term, vote and entry that it has acknowledged to its peers,
/// and that a restarted node uses a new incarnation.
final class RecoveryCheck: RaftCheck {
    /// The term and the acknowledgement that a replica has sent to its peers, and must still have after a crash.
    private struct Promise {
        var term = Term.zero
        var acknowledged = LogIndex.zero
        var acknowledgedTerm = Term.zero
    }

    private var promises: [StoredReplica: Promise] = [:]
    private(set) var rolledBack: Set<DirectoryID> = []
    /// The incarnation and start time of each node's newest process that has had a peer link.
    private var linkedProcesses: [NodeID: (incarnation: Incarnation, since: Instant)] = [:]

    func noteTerm(_ term: Term, of replica: StoredReplica) {
        if term > promises[replica]?.term ?? .zero { promises[replica, default: Promise()].term = term }
    }

    func noteAcknowledgement(_ reply: AppendReply, of replica: StoredReplica, in process: SimulatedProcess) {
        guard reply.isAccepted, reply.index > promises[replica]?.acknowledged ?? .zero,
            let term = process.term(of: replica.group, at: reply.index)
        else { return }
        promises[replica, default: Promise()].acknowledged = reply.index
        promises[replica, default: Promise()].acknowledgedTerm = term
    }

    func lowerPromise(_ replica: StoredReplica, below index: LogIndex) {
        guard let promise = promises[replica], promise.acknowledged >= index else { return }
        // Earlier entries were durable too, but only the last acknowledged one is tracked.
        promises[replica]?.acknowledged = .zero
    }

    func noteRollback(_ directoryID: DirectoryID?) { if let directoryID { rolledBack.insert(directoryID) } }

    /// Acknowledgements from before a rollback are void, but those from now on are binding.
    func accept(_ process: SimulatedProcess) {
        if rolledBack.remove(process.shard.directoryID) != nil { forgetPromises(of: process.shard.directoryID) }
    }

    func lost(_ directoryID: DirectoryID) {
        rolledBack.remove(directoryID)
        forgetPromises(of: directoryID)
    }

    func forget(_ replica: StoredReplica) { promises[replica] = nil }

    func forgetPromises(of directoryID: DirectoryID) {
        promises = promises.filter { $0.key.directoryID != directoryID }
    }

    /// Checks that every recovered replica may vote, unless the disk was damaged or rolled back.
    func restored(_ process: SimulatedProcess) {
        guard !simulation.wasDamaged(process.node), !rolledBack.contains(process.shard.directoryID) else { return }
        for group in process.replicaGroups where process.state(of: group)?.mayVote == false {
            fail("a crash costs no vote", "\(process.node) starts without a vote in \(group)")
        }
    }

    func checkPromises(of node: NodeID, _ recoveredDirectory: RecoveredDirectory) {
        // A rolled-back data directory is expected to have lost acknowledged data.
        guard !rolledBack.contains(recoveredDirectory.directoryID) else { return }
        let metadata = Self.metadata(in: recoveredDirectory)
        let made = promises.filter { $0.key.directoryID == recoveredDirectory.directoryID }.map { ($0.group, $1) }
        for (group, promise) in made.sorted(by: { $0.0 < $1.0 }) {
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
            let instance = checker.instance(of: group, on: recoveredDirectory.directoryID)
            let ballot = ReplicaTerm(group: group, term: recoveredGroup.term, instance: instance)
            if let vote = checker.electionSafety.votes[ballot], recoveredGroup.vote != vote {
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

    /// An interrupted snapshot transfer may overwrite only uncommitted entries. The recovered log must therefore be at
    /// least as up to date as any committed entry that the replica has acknowledged.
    private func checkInterruptedTransfer(of promise: Promise, in recoveredGroup: RecoveredGroup, at node: NodeID) {
        let index = promise.acknowledged
        let entry = EntryID(group: recoveredGroup.group, index: index, term: promise.acknowledgedTerm)
        guard let last = recoveredGroup.usableEntries.last,
            recoveredGroup.usableEntries.count == recoveredGroup.entries.count,
            index > recoveredGroup.snapshot?.index ?? .zero, checker.logSafety.isCommitted(entry)
        else { return }
        if (last.term, last.index) < (promise.acknowledgedTerm, index) {
            fail(
                "durable ⊇ acknowledged",
                "\(node) acknowledged \(index) of \(promise.acknowledgedTerm) in \(recoveredGroup.group), found up to "
                    + "\(last.index) of \(last.term) in a transfer")
        }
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
}

import LogStore
import PeerLink
import Primitives
import QueueHost
import Raft
import Replication
import Topology

/// Checks Raft's safety and durability invariants after every tick, and passes committed entries to the other checkers.
final class RaftChecker: SimulationComponent {
    struct GroupTerm: Hashable {
        var group: GroupID
        var term: Term
    }

    /// One lifetime of a replica in a data directory. Its votes and acknowledgements do not bind a successor.
    struct ReplicaInstance: Hashable {
        var directoryID: StoreID
        /// See `QueueReplica.since`.
        var since: UInt64
    }

    struct Ballot: Hashable {
        var group: GroupID
        var term: Term
        var voter: ReplicaInstance
    }

    struct AcknowledgementKey: Hashable {
        var group: GroupID
        var term: Term
        var instance: ReplicaInstance
    }

    struct EntryID: Hashable {
        var group: GroupID
        var index: LogIndex
        var term: Term

        /// Combining the fields into one number makes hashing three times as fast.
        func hash(into hasher: inout Hasher) {
            hasher.combine(index.rawValue ^ group.rawValue << 40 ^ term.rawValue << 52)
        }
    }

    struct Replica: Hashable {
        var node: NodeID
        var group: GroupID

        func hash(into hasher: inout Hasher) { hasher.combine(group.rawValue << 8 ^ UInt64(node.rawValue)) }
    }

    struct StoredReplica: Hashable {
        var directoryID: StoreID
        var group: GroupID

        func hash(into hasher: inout Hasher) { hasher.combine(directoryID.low ^ group.rawValue) }
    }

    /// The term and the acknowledgement that a replica has sent to its peers, and must still have after a crash.
    struct Promise {
        var term = Term.zero
        var acknowledged = LogIndex.zero
        var acknowledgedTerm = Term.zero
    }

    struct Committed {
        var term: Term
        /// The term of the first replica that knew of the commit. Every leader of a later term must have the entry.
        var commitSeenInTerm: Term
        /// The CRC32C of the whole entry, once some replica has applied it.
        var checksum: UInt32?
    }

    unowned let simulation: Simulation
    var leaders: [GroupTerm: NodeID] = [:]
    var votes: [Ballot: NodeID] = [:]
    /// The start time of the process that requested votes in each term.
    var candidacies: [Ballot: Instant] = [:]
    /// The highest index that each replica has acknowledged to the leader of a term.
    var acknowledgements: [AcknowledgementKey: LogIndex] = [:]
    /// The restarted peers that each shard of each node has met since its last observed tick.
    var restarts: [NodeID: [Int: [PeerIdentity]]] = [:]
    var configurations: [GroupID: [GroupConfiguration]] = [:]
    var entries: [EntryID: (checksum: UInt32, previous: Term?)] = [:]
    /// The entries that no replica has applied yet. They are kept because a replica's own copy may become unreadable.
    var unapplied: [EntryID: Entry] = [:]
    var promises: [StoredReplica: Promise] = [:]
    /// The `QueueReplica.since` of the replica that each data directory currently holds.
    var instances: [StoredReplica: UInt64] = [:]
    var removedReplicas = RemovedReplicas()
    var rolledBack: Set<StoreID> = []
    var lostDirectories: Set<StoreID> = []
    /// The incarnation and start time of each node's newest process that has had a peer link.
    var linkedProcesses: [NodeID: (incarnation: Incarnation, since: Instant)] = [:]
    /// All applied entries, kept only in runs that may lose committed entries.
    var appliedEntries: [GroupID: [Entry]] = [:]
    /// The end of each group's longest surviving log, from the loss of a majority until the next election.
    var longestLogEnds: [GroupID: (index: LogIndex, term: Term)] = [:]
    var committed: [GroupID: [Committed]] = [:]
    var seen: [Replica: ReplicaState] = [:]
    /// Leaders that have committed nothing in their term.
    var uncommitted: Set<Replica> = []
    var disks: [StoreID: DiskLog] = [:]
    var bounds: BoundsCheck
    let elections: ElectionCauseCheck

    init(_ simulation: Simulation) {
        self.simulation = simulation
        bounds = BoundsCheck(simulation)
        elections = ElectionCauseCheck(simulation)
    }

    // MARK: Ticks

    /// Checks the output of a shard's tick, before any of it is written or sent.
    func observe(_ process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) {
        queueChecker.takeovers.observe(process)
        guard checkTick(process, shard, output) else { return }
        var truncated: [GroupID: LogIndex] = [:]
        for record in output.records {
            guard case .truncate(let group, let from) = record else { continue }
            truncated[group] = min(truncated[group] ?? from, from)
            checkTruncation(process, group, from)
        }
        stage(process, output)
        for record in output.records {
            switch record {
            case .entry(let entry): checkAppendedEntry(process, entry, isCertain: truncated[entry.group] == nil)
            case .truncate(let group, let from):
                if seen[Replica(node: process.node, group: group)]?.configurationIndex ?? .zero >= from {
                    simulation.coverage.add(.truncatedConfiguration)
                }
                lowerPromise(StoredReplica(directoryID: process.shard.directoryID, group: group), below: from)
            case .groupCreated(let group, let bytes): created(group, bytes, process)
            case .groupRemoved(let group, _):
                removedReplicas.noteRemoval(
                    instance(of: group, in: process),
                    StoredReplica(directoryID: process.shard.directoryID, group: group), ticket: output.ticket)
                checkRemoval(of: group, process)
                forget(group, at: process)
            default: break
            }
        }
        for (to, payload) in output.payloads {
            // The last messages of a removed replica must not be attributed to its successor.
            for item in PeerPayloadItem.items(of: payload) where item.kind == .raft {
                let replica = StoredReplica(directoryID: process.shard.directoryID, group: item.group)
                if let instance = removedReplicas.sender(replica, at: now), !isFromCurrentReplica(item, of: process) {
                    noteLateReply(item, from: instance, to: to)
                    continue
                }
                checkSentMessage(item, from: process, to: to, truncated: truncated[item.group])
            }
        }
        for event in output.events { observe(event, process) }
        let groups =
            plan.load.idleQueues < ActiveGroups.minimumIdleQueues
            ? shard.groups
            : process.activeGroups[shard.number, default: ActiveGroups()].select(in: shard, after: output)
        for group in groups {
            // The replica of a transient queue commits without writing to disk.
            guard let state = shard.replicaState(of: group), !state.isVolatile else { continue }
            let replica = Replica(node: process.node, group: group)
            let before = seen.updateValue(state, forKey: replica)
            guard state != before else { continue }
            checkStateChange(process, state, from: before)
            if let violation = shard.inspector.checkInvariants(of: group)
                ?? shard.queues.monitor.checkInvariants(of: group)
            {
                fail("internal state", "\(process.node), \(group): \(violation)")
            }
        }
        if shard.number == 0, let violation = shard.startHistories.checkInvariants() {
            fail("internal state", "\(process.node): \(violation)")
        }
        forgetRestarted(at: process, shard)
    }

    /// Whether the current replica has the acknowledged entry on disk. With a fast disk, it can acknowledge entries
    /// soon after its predecessor was removed.
    private func isFromCurrentReplica(_ item: PeerPayloadItem, of process: SimulatedProcess) -> Bool {
        guard case .appendReply(let reply)? = item.raftMessage, reply.isAccepted,
            let state = process.state(of: item.group), state.term == reply.term
        else { return false }
        return isOnDisk(process, item.group, reply.index)
    }

    private func forget(_ group: GroupID, at process: SimulatedProcess) {
        promises[StoredReplica(directoryID: process.shard.directoryID, group: group)] = nil
        instances[StoredReplica(directoryID: process.shard.directoryID, group: group)] = nil
        seen[Replica(node: process.node, group: group)] = nil
    }

    // MARK: Raft

    /// - Parameter isCertain: whether the preceding entry is unchanged since this one was appended.
    private func checkAppendedEntry(_ process: SimulatedProcess, _ entry: Entry, isCertain: Bool) {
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

    private func lowerPromise(_ replica: StoredReplica, below index: LogIndex) {
        guard let promise = promises[replica], promise.acknowledged >= index else { return }
        // Earlier entries were durable too, but only the last acknowledged one is tracked.
        promises[replica]?.acknowledged = .zero
    }

    private func checkSentMessage(
        _ item: PeerPayloadItem, from process: SimulatedProcess, to node: NodeID, truncated: LogIndex?
    ) {
        guard let message = item.raftMessage else {
            return fail("peer protocol", "\(process.node) sent a message that cannot be decoded")
        }
        simulation.trace.log("\(process.node) to \(node), \(item.group): \(message)")
        let replica = StoredReplica(directoryID: process.shard.directoryID, group: item.group)
        var revealedTerm = Term.zero
        switch message {
        case .preVote, .preVoteReply: break
        case .vote(let vote):
            // The candidate's own vote binds it only once it leads.
            revealedTerm = Term(vote.term.rawValue - 1)
            checkCandidacy(of: process, item.group, in: vote.term)
            elections.leaderTerms[item.group]?.recordChallenge(in: vote.term, at: now)
            if vote.isTransfer { elections.noteTransfer(to: process, item.group, in: vote.term) }
        case .voteReply(let reply):
            revealedTerm = reply.term
            if reply.isGranted { voted(item.group, reply.term, voter: process, for: node) }
        case .append(let append): revealedTerm = append.term
        case .appendReply(let reply):
            revealedTerm = reply.term
            acknowledged(reply, by: process, in: item.group)
            let survivesTruncation = truncated.map { reply.index < $0 } ?? true
            if survivesTruncation { checkAcknowledgement(reply, of: process, in: item.group) }
            if reply.isAccepted, survivesTruncation, reply.index > promises[replica]?.acknowledged ?? .zero,
                let term = process.term(of: item.group, at: reply.index)
            {
                promises[replica, default: Promise()].acknowledged = reply.index
                promises[replica, default: Promise()].acknowledgedTerm = term
            }
        case .timeoutNow(let term):
            revealedTerm = term
            elections.leaderTerms[item.group]?.movedAt = now
            simulation.coverage.add(.transfer)
        case .leaderGone(let term):
            revealedTerm = term
            // A replica with an unverified log forces the group into a new term.
            if let latest = elections.leaderTerms[item.group], latest.term < term {
                elections.leaderTerms[item.group]?.movedAt = now
            }
        }
        // Messages that waited for a sync while the group was deleted are not binding.
        guard process.state(of: item.group) != nil else { return }
        if revealedTerm > promises[replica]?.term ?? .zero { promises[replica, default: Promise()].term = revealedTerm }
    }

    func voted(_ group: GroupID, _ term: Term, voter: SimulatedProcess, for candidate: NodeID) {
        let ballot = Ballot(group: group, term: term, voter: instance(of: group, in: voter))
        if let recorded = votes[ballot], recorded != candidate {
            fail("vote uniqueness", "\(voter.node) voted for \(recorded) and for \(candidate) in \(term) of \(group)")
        }
        votes[ballot] = candidate
    }

    func becameLeader(_ process: SimulatedProcess, _ group: GroupID, _ term: Term) {
        simulation.totals.elections += 1
        simulation.trace.log("\(process.node) leads \(group) in \(term)")
        elections.checkCause(process, group, term)
        let key = GroupTerm(group: group, term: term)
        if let recorded = leaders[key] {
            fail("one leader per term", "\(recorded) and \(process.node) lead \(group) in \(term)")
        }
        leaders[key] = process.node
        checkOwnVote(of: process, group, in: term)
        // A group that was deleted in the same tick has no log any more.
        guard let state = process.state(of: group) else { return }
        checkElection(process, state, in: term)
        checkFirstLeader(process, group, in: term)
        let base = Int(process.base(of: group).rawValue)
        for (position, entry) in (committed[group] ?? []).enumerated()
        where position >= base && entry.commitSeenInTerm < term {
            let index = LogIndex(UInt64(position) + 1)
            let leaderEntryTerm = process.term(of: group, at: index)
            guard leaderEntryTerm == entry.term else {
                fail(
                    "leader completeness",
                    "\(process.node) leads \(group) in \(term) without committed \(index) of \(entry.term); it has "
                        + (leaderEntryTerm.map { "\($0)" } ?? "nothing"))
                return
            }
        }
        uncommitted.insert(Replica(node: process.node, group: group))
        faults.leaderAdvanced(process, isFirstCommit: false)
    }

    // MARK: Commits

    private func checkStateChange(_ process: SimulatedProcess, _ state: ReplicaState, from before: ReplicaState?) {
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
        if state.role == .leader, let before, state.commit > before.commit,
            uncommitted.remove(Replica(node: process.node, group: group)) != nil
        {
            faults.leaderAdvanced(process, isFirstCommit: true)
        }
        if let before {
            checkCommit(process, state, from: before)
            if before.role == .leader, state.role != .leader, state.term == before.term {
                elections.leaderTerms[group]?.recordStepDown(process.node, in: state.term)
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
            bounds.noteApplied(index, of: group, at: process)
            checkAppliedEntry(process, group, index, &committedEntries[Int(index.rawValue) - 1])
            index = index.next
        }
        committed[group] = committedEntries
        checkConfigurations(process, state, from: before)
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
}

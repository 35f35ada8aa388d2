import LogStore
import Primitives
import QueueHost
import Raft
import Replication

/// One lifetime of a replica in a data directory. Its votes and acknowledgements do not bind a successor.
struct ReplicaInstance: Hashable {
    var directoryID: DirectoryID
    /// See `QueueReplica.since`.
    var since: UInt64
}

extension ReplicaInstance {
    init(_ member: GroupDescriptor.Member) { self.init(directoryID: member.directoryID, since: member.since) }
}

struct ReplicaTerm: Hashable {
    var group: GroupID
    var term: Term
    var instance: ReplicaInstance
}

struct StoredReplica: Hashable {
    var directoryID: DirectoryID
    var group: GroupID

    func hash(into hasher: inout Hasher) { hasher.combine(directoryID.low ^ group.rawValue) }
}

/// Checks one group of Raft's properties. It keeps its own state, and reaches the other checks through `checker`.
class RaftCheck: SimulationComponent {
    unowned let simulation: Simulation
    final var checker: RaftChecker { simulation.raftChecker }

    init(_ simulation: Simulation) { self.simulation = simulation }
}

/// Passes every tick, start and loss of a disk to the checks of Raft's properties, in a fixed order.
final class RaftChecker: SimulationComponent {
    struct Replica: Hashable {
        var node: NodeID
        var group: GroupID

        func hash(into hasher: inout Hasher) { hasher.combine(group.rawValue << 8 ^ UInt64(node.rawValue)) }
    }

    unowned let simulation: Simulation
    /// The `QueueReplica.since` of the replica that each data directory currently holds.
    private var instances: [StoredReplica: UInt64] = [:]
    private var removedReplicas = RemovedReplicas()
    private(set) var seen: [Replica: ReplicaState] = [:]

    lazy var bounds = BoundsCheck(simulation)
    private(set) lazy var elections = ElectionCauseCheck(simulation)
    private(set) lazy var electionSafety = ElectionSafetyCheck(simulation)
    private(set) lazy var acknowledgements = AcknowledgementCheck(simulation)
    private(set) lazy var logSafety = LogSafetyCheck(simulation)
    private(set) lazy var membership = MembershipChangeCheck(simulation)
    private(set) lazy var recovery = RecoveryCheck(simulation)
    private lazy var events = ShardEventCheck(simulation)

    var committed: [GroupID: [Committed]] { logSafety.committed }
    var configurations: [GroupID: [GroupConfiguration]] { membership.configurations }

    init(_ simulation: Simulation) { self.simulation = simulation }

    func instance(of group: GroupID, in process: SimulatedProcess) -> ReplicaInstance {
        instance(of: group, on: process.shard.directoryID)
    }

    func instance(of group: GroupID, on directoryID: DirectoryID) -> ReplicaInstance {
        let since = instances[StoredReplica(directoryID: directoryID, group: group)] ?? 0
        return ReplicaInstance(directoryID: directoryID, since: since)
    }

    func voters(_ process: SimulatedProcess, of group: GroupID) -> [GroupDescriptor.Member] {
        process.configurations(of: group).last?.descriptor.members.filter { $0.role == .voter } ?? []
    }

    // MARK: Ticks

    /// Checks the output of a shard's tick, before any of it is written or sent.
    func observe(_ process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) {
        queueChecker.takeovers.observe(process)
        bounds.checkTick(of: process, shard, output)
        if !recovery.rolledBack.isEmpty, process.shard.trust.comparesLogs, process.shard.trust.state == .trusted {
            recovery.accept(process)
        }
        // The checker has discarded the log of a stranded witness. That process must never write an entry.
        if process.node == directories.strandedWitness {
            for case .entry(let entry) in output.records {
                fail(
                    "histories never merge",
                    "\(process.node) writes \(entry.index) of \(entry.group) into its old history")
            }
            return
        }
        var truncated: [GroupID: LogIndex] = [:]
        for case .truncate(let group, let from) in output.records {
            truncated[group] = min(truncated[group] ?? from, from)
            acknowledgements.checkTruncation(process, group, from)
        }
        acknowledgements.stage(process, output)
        for record in output.records {
            let replica = StoredReplica(directoryID: process.shard.directoryID, group: record.group)
            switch record {
            case .entry(let entry):
                logSafety.checkAppendedEntry(process, entry, isCertain: truncated[entry.group] == nil)
            case .truncate(let group, let from):
                if seen[Replica(node: process.node, group: group)]?.configurationIndex ?? .zero >= from {
                    simulation.coverage.add(.truncatedConfiguration)
                }
                recovery.lowerPromise(replica, below: from)
            case .groupCreated(let group, let bytes):
                instances[replica] = (try? GroupDescriptor(decoding: bytes))?.revision ?? 0
                // Replaying old metadata at startup may recreate a removed replica with an empty log. Peers ignore it.
                electionSafety.forgetVotes(of: instance(of: group, in: process), in: group)
            case .groupRemoved(let group, _):
                removedReplicas.noteRemoval(instance(of: group, in: process), replica, ticket: output.ticket)
                membership.checkRemoval(of: group, process)
                recovery.forget(replica)
                instances[replica] = nil
                seen[Replica(node: process.node, group: group)] = nil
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
        for event in output.events { events.observe(event, process) }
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
            logSafety.checkStateChange(process, state, from: before)
            if let violation = shard.inspector.checkInvariants(of: group)
                ?? shard.queues.monitor.checkInvariants(of: group)
            {
                fail("internal state", "\(process.node), \(group): \(violation)")
            }
        }
        if shard.number == 0, let violation = shard.startHistories.checkInvariants() {
            fail("internal state", "\(process.node): \(violation)")
        }
        acknowledgements.forgetRestarted(at: process, shard)
    }

    /// Whether the current replica has the acknowledged entry on disk. With a fast disk, it can acknowledge entries
    /// soon after its predecessor was removed.
    private func isFromCurrentReplica(_ item: PeerPayloadItem, of process: SimulatedProcess) -> Bool {
        guard case .appendReply(let reply)? = item.raftMessage, reply.isAccepted,
            let state = process.state(of: item.group), state.term == reply.term
        else { return false }
        return acknowledgements.isOnDisk(process, item.group, reply.index)
    }

    /// Records a late vote or acknowledgement of a removed replica. It counts for that replica, not its successor.
    private func noteLateReply(_ item: PeerPayloadItem, from instance: ReplicaInstance, to node: NodeID) {
        switch item.raftMessage {
        case .voteReply(let reply) where reply.isGranted:
            electionSafety.noteLateVote(ReplicaTerm(group: item.group, term: reply.term, instance: instance), for: node)
        case .appendReply(let reply): acknowledgements.record(reply, by: instance, in: item.group)
        default: break
        }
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
            electionSafety.checkCandidacy(of: process, item.group, in: vote.term)
            elections.leaderTerms[item.group]?.recordChallenge(in: vote.term, at: now)
            if vote.isTransfer { elections.noteTransfer(to: process, item.group, in: vote.term) }
        case .voteReply(let reply):
            revealedTerm = reply.term
            if reply.isGranted { electionSafety.voted(item.group, reply.term, voter: process, for: node) }
        case .append(let append): revealedTerm = append.term
        case .appendReply(let reply):
            revealedTerm = reply.term
            acknowledgements.record(reply, by: instance(of: item.group, in: process), in: item.group)
            let survivesTruncation = truncated.map { reply.index < $0 } ?? true
            if survivesTruncation {
                acknowledgements.checkAcknowledgement(reply, of: process, in: item.group)
                recovery.noteAcknowledgement(reply, of: replica, in: process)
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
        if process.state(of: item.group) != nil { recovery.noteTerm(revealedTerm, of: replica) }
    }

    func synced(_ ticket: UInt64, on directoryID: DirectoryID) {
        acknowledgements.synced(ticket, on: directoryID)
        removedReplicas.synced(ticket, on: directoryID, at: now)
    }

    // MARK: Processes and data directories

    func recovered(_ node: NodeID, _ recoveredDirectory: RecoveredDirectory) {
        if !recoveredDirectory.mayVote {
            guard simulation.lostNode == node else { return fail("recovery", "\(node) lost records to a crash") }
            // The node no longer votes, so no group relies on its acknowledgements.
            recovery.forgetPromises(of: recoveredDirectory.directoryID)
        }
        acknowledgements.recovered(recoveredDirectory)
        removedReplicas.restarted(on: recoveredDirectory.directoryID)
        seen = seen.filter { $0.key.node != node }
        for group in recoveredDirectory.groups {
            guard let created = group.created.flatMap({ try? GroupDescriptor(decoding: $0) }) else { continue }
            instances[StoredReplica(directoryID: recoveredDirectory.directoryID, group: group.group)] = created.revision
        }
        recovery.checkPromises(of: node, recoveredDirectory)
    }

    func hasVotedOrAcknowledged(_ directoryID: DirectoryID) -> Bool {
        acknowledgements.highest.keys.contains { $0.group == .topology && $0.instance.directoryID == directoryID }
            || electionSafety.votes.keys.contains { $0.group == .topology && $0.instance.directoryID == directoryID }
    }

    /// Records that directories were rolled back without a witness, so the cluster continues from the surviving logs.
    func restored(_ directories: [DirectoryID], _ surviving: SurvivingReplicas) {
        for directoryID in directories { recovery.forgetPromises(of: directoryID) }
        electionSafety.forgetVotes(on: directories)
        logSafety.lostMajority([], surviving)
        queueChecker.forgetMessages(lostWith: surviving)
    }
}

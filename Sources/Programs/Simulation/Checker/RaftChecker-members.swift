import Primitives
import Raft
import Replication
import Topology

// Checks the quorums of elections, commits and membership changes. Members are identified by data directory.
extension RaftChecker {
    func instance(of group: GroupID, in process: SimulatedProcess) -> ReplicaInstance {
        let directoryID = process.shard.directoryID
        return ReplicaInstance(
            directoryID: directoryID, since: instances[StoredReplica(directoryID: directoryID, group: group)] ?? 0)
    }

    func acknowledged(_ reply: AppendReply, by process: SimulatedProcess, in group: GroupID) {
        guard reply.isAccepted, reply.mayVote else { return }
        let key = AcknowledgementKey(group: group, term: reply.term, instance: instance(of: group, in: process))
        acknowledgements[key] = max(acknowledgements[key] ?? .zero, reply.index)
    }

    /// Records a late vote or acknowledgement of a removed replica. It counts for that replica, not its successor.
    func noteLateReply(_ item: PeerPayloadItem, from instance: ReplicaInstance, to node: NodeID) {
        switch item.raftMessage {
        case .voteReply(let reply) where reply.isGranted:
            votes[Ballot(group: item.group, term: reply.term, voter: instance)] = node
        case .appendReply(let reply) where reply.isAccepted && reply.mayVote:
            let key = AcknowledgementKey(group: item.group, term: reply.term, instance: instance)
            acknowledgements[key] = max(acknowledgements[key] ?? .zero, reply.index)
        default: break
        }
    }

    func created(_ group: GroupID, _ bytes: Bytes, _ process: SimulatedProcess) {
        let since = (try? GroupDescriptor(decoding: bytes))?.revision ?? 0
        instances[StoredReplica(directoryID: process.shard.directoryID, group: group)] = since
        // Replaying old metadata at startup may recreate a removed replica with an empty log. Its peers ignore it.
        let instance = instance(of: group, in: process)
        for ballot in votes.keys where ballot.group == group && ballot.voter == instance { votes[ballot] = nil }
        for ballot in candidacies.keys where ballot.group == group && ballot.voter == instance {
            candidacies[ballot] = nil
        }
    }

    /// Checks that a replica is removed only with its queue, or when its group no longer needs it.
    func checkRemoval(of group: GroupID, _ process: SimulatedProcess) {
        let instance = instance(of: group, in: process)
        // A replica that was created by replaying old metadata has acknowledged nothing.
        guard process.shard.topology.queue(group: group)?.isTransient == false,
            // A queue that has been deleted since needs no replica.
            !topology.isDeleted(group),
            acknowledgements.keys.contains(where: { $0.group == group && $0.instance == instance })
        else { return }
        if let member = configurations[group]?.last?.descriptor.member(process.node),
            ReplicaInstance(member) == instance
        {
            fail("removal", "\(process.node) removes its replica of \(group) while it is a \(member.role)")
        } else if hasAllCommitted(process.shard.directoryID, group),
            !hasCompleteMajority(group, by: { ReplicaInstance($0) != instance })
        {
            let others = (configurations[group]?.last?.descriptor.members ?? []).filter {
                ReplicaInstance($0) != instance
            }
            // The group had removed this member before all the others were permanently lost.
            guard !others.allSatisfy({ lostDirectories.contains($0.directoryID) }) else {
                return MajorityLoss(simulation: simulation).abandon(group)
            }
            fail(
                "removal",
                "\(process.node) removes its replica of \(group), although no majority has all entries without it")
        }
    }

    func voters(_ process: SimulatedProcess, of group: GroupID) -> [GroupDescriptor.Member] {
        process.configurations(of: group).last?.descriptor.members.filter {
            $0.role == .voter
        } ?? []
    }

    /// Checks that a leader has the votes of a majority of the data directories in its configuration.
    func checkElection(_ process: SimulatedProcess, _ state: ReplicaState, in term: Term) {
        guard state.term == term else { return }
        let voters = voters(process, of: state.group)
        let ownInstance = instance(of: state.group, in: process)
        let count = voters.count { voter in
            ReplicaInstance(voter) == ownInstance
                || votes[Ballot(group: state.group, term: term, voter: ReplicaInstance(voter))] == process.node
        }
        if count < voters.count / 2 + 1 {
            fail("election", "\(process.node) leads \(state.group) in \(term) by \(count) of \(voters.count) votes")
        }
    }

    /// Checks that a committed entry is durable in a majority of the data directories in the leader's configuration.
    func checkCommit(_ process: SimulatedProcess, _ state: ReplicaState, from before: ReplicaState) {
        guard before.role == .leader, state.term == before.term, state.commit > before.commit,
            // A configuration that was proposed in the same tick did not apply to this commit.
            state.configurationIndex <= state.commit || state.configurationIndex == before.configurationIndex
        else { return }
        let voters = voters(process, of: state.group)
        let ownInstance = instance(of: state.group, in: process)
        let holders = voters.filter { voter in
            if ReplicaInstance(voter) == ownInstance { return isOnDisk(process, state.group, state.commit) }
            let key = AcknowledgementKey(group: state.group, term: state.term, instance: ReplicaInstance(voter))
            return acknowledgements[key] ?? .zero >= state.commit
        }
        if holders.count < voters.count / 2 + 1 {
            fail(
                "commit quorum",
                "\(process.node) commits \(state.commit) of \(state.group) by \(holders.map(\.node)) of "
                    + "\(voters.map(\.node)) disks")
        }
    }

    /// Checks that membership changes come one at a time, alter at most one voter, and agree on all replicas.
    func checkConfigurations(_ process: SimulatedProcess, _ state: ReplicaState, from before: ReplicaState?) {
        guard
            state.configurationIndex != before?.configurationIndex ?? .zero || before == nil
                || state.commit > before?.commit ?? .zero
        else { return }
        // A replica whose stored membership is damaged has lost its vote, and may have an outdated configuration.
        guard state.mayVote else { return }
        let group = state.group
        let history = process.configurations(of: group)
        let end = LogIndex(UInt64(committed[group]?.count ?? 0))
        if history.count(where: { $0.index > end }) > 1 {
            fail("one change at a time", "\(process.node) has \(history.map(\.index)) in \(group), committed is \(end)")
        }
        if state.role == .leader, before?.role == .leader, before?.term == state.term,
            state.configurationIndex > before?.configurationIndex ?? .zero,
            process.term(of: group, at: state.commit) != state.term
        {
            fail(
                "change after commit",
                "\(process.node) changes \(group) in \(state.term) before it has committed anything in it")
        }
        for (earlier, later) in zip(history, history.dropFirst()) {
            // A damaged replica that has regained its vote may have missed configurations in between.
            let hasMissedOne = configurations[group]?.contains { $0.index > earlier.index && $0.index < later.index }
            if hasMissedOne ?? false && simulation.wasDamaged(process.node) { continue }
            checkStep(earlier, later, in: group)
            if later == history.last, state.role == .leader, later.index > before?.configurationIndex ?? later.index {
                checkPromotion(earlier, later, state)
            }
        }
        for observed in history where observed.index <= state.commit { recordCommitted(observed, in: group) }
    }

    private func checkStep(_ earlier: GroupConfiguration, _ later: GroupConfiguration, in group: GroupID) {
        guard !isRecovery([earlier, later], in: group) else { return }
        let old = Set(demotingLost(earlier).descriptor.voters)
        let new = Set(demotingLost(later).descriptor.voters)
        if old.symmetricDifference(new).count > 1 {
            fail("one step at a time", "\(group) goes from \(earlier) to \(later)")
        }
    }

    /// Checks that a promoted learner has acknowledged at least one entry to the leader that promotes it.
    private func checkPromotion(_ earlier: GroupConfiguration, _ later: GroupConfiguration, _ state: ReplicaState) {
        for member in demotingLost(later).descriptor.voters where !earlier.descriptor.voters.contains(member) {
            // Only data directories are compared: a new replica's first replies are attributed to its predecessor.
            let hasAcknowledged = acknowledgements.contains { key, index in
                key.group == state.group && key.term == state.term && key.instance.directoryID == member.directoryID
                    && index > .zero
            }
            if !hasAcknowledged { fail("promotion", "\(member) of \(state.group) becomes a voter with an empty log") }
        }
    }

    /// Whether `warren recover` has reduced one of these metadata configurations to a single voter. Their roles cannot
    /// be compared, because each survivor regards itself as that voter.
    private func isRecovery(_ compared: [GroupConfiguration], in group: GroupID) -> Bool {
        guard group == .topology else { return false }
        let revisedDescriptors = compared.map(\.descriptor).filter { $0.revision > 0 }
        return revisedDescriptors.contains { $0.voters.count <= 1 }
            && revisedDescriptors.flatMap(\.members).contains { lostDirectories.contains($0.directoryID) }
    }

    /// Demotes permanently lost members to learners, so that recovered and other replicas can be compared.
    func demotingLost(_ configuration: GroupConfiguration) -> GroupConfiguration {
        var next = configuration
        for index in next.descriptor.members.indices
        where lostDirectories.contains(next.descriptor.members[index].directoryID) {
            next.descriptor.members[index].role = .learner
        }
        return next
    }

    private func recordCommitted(_ observed: GroupConfiguration, in group: GroupID) {
        var observed = demotingLost(observed)
        // In the initial configuration, the revision identifies the replica and so differs between replicas.
        if observed.index == .zero { observed.descriptor.revision = 0 }
        guard let recorded = configurations[group]?.last(where: { $0.index <= observed.index }) else {
            configurations[group, default: []].append(observed)
            return
        }
        if recorded.index == observed.index {
            if isRecovery([recorded, observed], in: group) {
                for (position, member) in zip(observed.descriptor.members.indices, recorded.descriptor.members) {
                    observed.descriptor.members[position].role = member.role
                }
            }
            if recorded.descriptor != observed.descriptor {
                fail("equal configurations", "\(group): \(recorded), \(observed)")
            }
            return
        }
        // Every configuration before the newest one was recorded when it was committed.
        guard recorded == configurations[group]?.last else {
            return fail("equal configurations", "\(group) has \(observed), which was never committed")
        }
        configurations[group]?.append(observed)
        simulation.coverage.add(.configurationChange)
        let learners = recorded.descriptor.members.filter { $0.role == .learner }
        if learners.contains(where: { observed.descriptor.voters.contains(RaftChecker.ReplicaInstance($0)) }) {
            simulation.coverage.add(.promotion)
        }
    }

    /// Checks that a restarted candidate uses a new term. Votes for its old process may rest on lost entries.
    func checkCandidacy(of process: SimulatedProcess, _ group: GroupID, in term: Term) {
        let ballot = Ballot(group: group, term: term, voter: instance(of: group, in: process))
        guard let earlier = candidacies.updateValue(process.startedAt, forKey: ballot), earlier != process.startedAt,
            term > Term(1), !rolledBack.contains(process.shard.directoryID), !simulation.wasDamaged(process.node),
            !plan.disks.losesEntries
        else { return }
        fail("one candidacy per term", "\(process.node) asks for votes in \(term) of \(group) again after a restart")
    }

    func checkOwnVote(of process: SimulatedProcess, _ group: GroupID, in term: Term) {
        guard candidacies[Ballot(group: group, term: term, voter: instance(of: group, in: process))] != nil else {
            return
        }
        voted(group, term, voter: process, for: process.node)
        guard let disk = disks[process.shard.directoryID], disk.votedTerms[group] ?? .zero < term else { return }
        fail("durable ⊇ acknowledged", "\(process.node) leads \(group) in \(term) before its own vote is durable")
    }
}

extension RaftChecker.ReplicaInstance {
    init(_ member: GroupDescriptor.Member) { self.init(directoryID: member.directoryID, since: member.since) }
}

extension GroupDescriptor {
    fileprivate var voters: [RaftChecker.ReplicaInstance] {
        members.filter { $0.role == .voter }.map { RaftChecker.ReplicaInstance($0) }
    }
}

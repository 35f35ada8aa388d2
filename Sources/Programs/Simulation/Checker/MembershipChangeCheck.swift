import Primitives
import Raft
import Replication
import Topology

/// Checks that membership changes come one at a time, alter at most one voter, and agree on all replicas, and that
/// no replica is given up while its group needs it.
final class MembershipChangeCheck: RaftCheck {
    private(set) var configurations: [GroupID: [GroupConfiguration]] = [:]
    private(set) var lostDirectories: Set<DirectoryID> = []

    func checkConfigurations(_ process: SimulatedProcess, _ state: ReplicaState, from before: ReplicaState?) {
        guard
            state.configurationIndex != before?.configurationIndex ?? .zero || before == nil
                || state.commit > before?.commit ?? .zero
        else { return }
        // A replica whose stored membership is damaged has lost its vote, and may have an outdated configuration.
        guard state.mayVote else { return }
        let group = state.group
        let history = process.configurations(of: group)
        let end = LogIndex(UInt64(checker.committed[group]?.count ?? 0))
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
            let hasAcknowledged = checker.acknowledgements.highest.contains { key, index in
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
    private func demotingLost(_ configuration: GroupConfiguration) -> GroupConfiguration {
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
        if learners.contains(where: { observed.descriptor.voters.contains(ReplicaInstance($0)) }) {
            simulation.coverage.add(.promotion)
        }
    }

    func lost(_ directories: [DirectoryID]) {
        lostDirectories.formUnion(directories)
        for group in configurations.keys { configurations[group] = configurations[group]?.map { demotingLost($0) } }
    }

    func rewind(_ group: GroupID, to count: Int) {
        configurations[group] = configurations[group]?.filter { $0.index.rawValue <= UInt64(count) }
    }

    func forget(_ group: GroupID) { configurations[group] = nil }

    /// Checks that a replica is removed only with its queue, or when its group no longer needs it.
    func checkRemoval(of group: GroupID, _ process: SimulatedProcess) {
        let instance = checker.instance(of: group, in: process)
        // A replica that was created by replaying old metadata has acknowledged nothing.
        guard process.shard.topology.queue(group: group)?.isTransient == false,
            // A queue that has been deleted since needs no replica.
            !topology.isDeleted(group),
            checker.acknowledgements.highest.keys.contains(where: { $0.group == group && $0.instance == instance })
        else { return }
        let descriptor = configurations[group]?.last?.descriptor
        if let member = descriptor?.member(process.node), ReplicaInstance(member) == instance {
            fail("removal", "\(process.node) removes its replica of \(group) while it is a \(member.role)")
        } else if hasAllCommitted(process.shard.directoryID, group),
            !hasCompleteMajority(group, by: { ReplicaInstance($0) != instance })
        {
            let others = (descriptor?.members ?? []).filter { ReplicaInstance($0) != instance }
            // The group had removed this member before all the others were permanently lost.
            guard !others.allSatisfy({ lostDirectories.contains($0.directoryID) }) else {
                return MajorityLoss(simulation: simulation).abandon(group)
            }
            fail(
                "removal",
                "\(process.node) removes its replica of \(group), although no majority has all entries without it")
        }
    }

    /// Checks that no group needs a data directory that is permanently refused.
    func checkRetirement(of directoryID: DirectoryID, at node: NodeID) {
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

    private func hasAllCommitted(_ directoryID: DirectoryID, _ group: GroupID) -> Bool {
        guard let committed = checker.committed[group], let last = committed.last else { return true }
        return checker.acknowledgements.disks[directoryID]?.has(group, LogIndex(UInt64(committed.count)), of: last.term)
            ?? false
    }

    /// Whether the members selected by `isCounted` include a majority that has all committed entries on disk.
    private func hasCompleteMajority(_ group: GroupID, by isCounted: (GroupDescriptor.Member) -> Bool) -> Bool {
        guard checker.committed[group]?.last != nil else { return true }
        // A leader uses a new configuration before it is committed.
        let recorded = processes.compactMap { $0.configurations(of: group).last }
        return ([configurations[group]?.last].compactMap(\.self) + recorded).contains { configuration in
            let voters = configuration.descriptor.members.filter {
                $0.role == .voter && !lostDirectories.contains($0.directoryID)
            }
            return voters.count { isCounted($0) && hasAllCommitted($0.directoryID, group) } > voters.count / 2
        }
    }
}

extension GroupDescriptor {
    fileprivate var voters: [ReplicaInstance] { members.filter { $0.role == .voter }.map { ReplicaInstance($0) } }
}

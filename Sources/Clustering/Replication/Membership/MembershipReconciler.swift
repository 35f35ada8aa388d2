import Primitives
import Raft
import Topology

/// Changes the members of the groups that this node leads until they match the metadata.
///
/// Each change is one configuration entry, which `MembershipPlanner` chooses. A new member may have to be sent a whole
/// log, so only `ShardConfiguration.reconciliationLimit` groups are changed at a time.
final class MembershipReconciler {
    private unowned let shard: Shard
    private var runningCount = 0
    private var waitingGroups = Ring<GroupID>()
    let voters: VoterReconciler
    private var progress: MemberProgress { shard.memberProgress }

    init(_ shard: Shard) {
        self.shard = shard
        voters = VoterReconciler(shard)
    }

    // MARK: The target membership

    /// Returns the members that a group should have, all as voters. Returns nil if the local metadata does not know the
    /// group, or knows only an older revision of it.
    private func target(for replica: Replica) -> GroupDescriptor? {
        guard replica.group != .topology else {
            return descriptor(
                metadataMembers(of: replica), preferredLeader: replica.descriptor.preferredLeader, revision: 0)
        }
        // If the group's membership revision is newer than the metadata's, wait for the metadata to catch up. But if
        // the metadata's counter is already past that revision, the change was lost with a majority of the disks. The
        // metadata's older member list then applies.
        guard let queue = shard.topology.queue(group: replica.group),
            queue.membershipRevision >= replica.descriptor.revision
                || shard.topology.hasAssigned(replica.descriptor.revision)
        else { return nil }
        // Just after a start, the replayed metadata may still list a member's previous data directory.
        let isKnown = { (member: GroupDescriptor.Member) in
            let directoryRecords = self.shard.topology.dataDirectories(of: member.node)
            return directoryRecords.isEmpty || directoryRecords.contains { $0.directoryID == member.directoryID }
        }
        guard shard.isMetadataCurrent || replica.descriptor.members.allSatisfy(isKnown) else { return nil }
        return descriptor(
            members(at: queue.replicas.filter { !$0.isLeaving }), preferredLeader: queue.preferredLeader,
            revision: queue.membershipRevision)
    }

    private func members(at placements: [QueueReplica]) -> [GroupDescriptor.Member] {
        placements.compactMap { placement -> GroupDescriptor.Member? in
            // Skip a node whose data directory is lost or replaced until a new one has been registered.
            let node = placement.node
            guard let directoryID = shard.registeredDirectory(of: node), !directoryID.isAwaited,
                !shard.directories.isReplaced(directoryID, of: node)
            else { return nil }
            return GroupDescriptor.Member(node: node, directoryID: directoryID, since: placement.since)
        }
    }

    private func descriptor(
        _ members: [GroupDescriptor.Member], preferredLeader: NodeID, revision: UInt64
    ) -> GroupDescriptor? {
        guard (1...GroupDescriptor.voterLimit).contains(members.count) else { return nil }
        return GroupDescriptor(members: members, preferredLeader: preferredLeader, revision: revision)
    }

    /// Returns the data directories that should be members of the metadata group.
    ///
    /// A voter's old data directory stays while queues depend on it. If that disk comes back, its vote may be needed to
    /// readmit it. The new directory receives the metadata but does not vote yet.
    func metadataMembers(of replica: Replica) -> [GroupDescriptor.Member] {
        members(at: shard.clusterMembers.map { QueueReplica(node: $0, since: 0) }).map { targetMember in
            guard let member = replica.descriptor.member(targetMember.node), member.role == .voter,
                member.directoryID != targetMember.directoryID, shard.topology.hasDependentQueues(member.directoryID)
            else { return targetMember }
            return member
        }
    }

    private func isSettled(_ replica: Replica, _ target: GroupDescriptor) -> Bool {
        replica.descriptor.members == target.members && replica.descriptor.revision == target.revision
            && report(on: replica, target) == nil
    }

    /// Returns the command that records a finished change. The change stays open while a new replica's node has no data
    /// directory, but the leaving members are released.
    private func report(on replica: Replica, _ target: GroupDescriptor) -> TopologyCommand? {
        guard let change = shard.topology.queue(group: replica.group)?.membership, !change.isSettled else { return nil }
        let lacksJoiningReplica = change.replicas.contains {
            $0.isJoining && !$0.isLeaving && target.member($0.node) == nil
        }
        guard lacksJoiningReplica else {
            return .queueMembersSettled(replica.group.rawValue, revision: target.revision)
        }
        return change.leaving.isEmpty ? nil : .releaseLeavingMembers(replica.group.rawValue, revision: target.revision)
    }

    // MARK: Starting and ending

    /// Starts to change the members of a group that this node leads, if they differ from the target. The group waits if
    /// too many others are being changed.
    func reconcileIfNeeded(_ replica: Replica) {
        guard replica.isServing, !replica.isVolatile, !replica.isReconciling, !voters.scheduleIfResponsible(replica),
            let target = target(for: replica), !isSettled(replica, target)
        else { return }
        guard runningCount < shard.configuration.shardReconciliationLimit else {
            if !replica.workFlags.awaitsReconciliation {
                replica.workFlags.awaitsReconciliation = true
                waitingGroups.append(replica.group)
            }
            return
        }
        begin(replica)
    }

    private func begin(_ replica: Replica) {
        // The first appends wait, because this may run in the middle of another group's Raft step.
        replica.leadership?.reconciliation.begin()
        replica.followers.membership.changeBegan()
        runningCount += 1
        shard.activate(replica)
        shard.enqueue(replica)
    }

    /// Ends a group's membership change, because it is complete or the leadership is lost, and starts a waiting one.
    func end(_ replica: Replica) {
        guard replica.isReconciling else { return }
        replica.leadership?.reconciliation.end()
        precondition(runningCount > 0, "a membership change ended that was not counted")
        runningCount -= 1
        while runningCount < shard.configuration.shardReconciliationLimit,
            let group = waitingGroups.popFirst()
        {
            guard let next = shard.replicas[group] else { continue }
            next.workFlags.awaitsReconciliation = false
            reconcileIfNeeded(next)
        }
    }

    /// Gives up this group's slot to a waiting group if the new members make no progress, for example because their
    /// disk is full. Replication to those members continues.
    private func yieldIfStuck(_ replica: Replica) {
        guard !waitingGroups.isEmpty, !replica.workFlags.awaitsReconciliation,
            !replica.isSendingSnapshot(at: shard.now),
            progress.isStuck(replica)
        else { return }
        replica.workFlags.awaitsReconciliation = true
        waitingGroups.append(replica.group)
        end(replica)
    }

    // MARK: Steps

    /// Proposes the next configuration once the previous one is committed. A membership change that needs a
    /// disconnected node ends, and starts again when the node connects.
    func advance(_ replica: Replica) {
        invariant(replica.isReconciling && runningCount > 0, "a membership change advances only while it holds a slot")
        guard replica.isServing, !voters.scheduleIfResponsible(replica), let target = target(for: replica) else {
            return end(replica)
        }
        guard !isSettled(replica, target) else {
            end(replica)
            shard.leaders.announce(replica)
            return shard.balancer.returnLeadership(of: replica)
        }
        sendFirstAppends(replica)
        if shard.planted(.emptyReplicaCounted), replica.descriptor.members.count < target.members.count {
            reportSettled(replica, target)
        }
        guard replica.raft.configurationIndex <= replica.raft.commit || replica.raft.planted(.twoChangesAtOnce) else {
            return
        }
        if let next = planner(for: replica, target).next() {
            shard.proposeConfiguration(replica, to: next)
        } else if replica.descriptor.members == target.members {
            let leaving = shard.topology.queue(group: replica.group)?.membership?.leaving ?? []
            guard leaving.isEmpty || replica.machine?.canReleaseLeavingMembers(revision: target.revision) ?? true else {
                return end(replica)
            }
            reportSettled(replica, target)
        } else if mustHandOver(replica, target),
            progress.hasQuorumWithout(shard.node, replica) || !progress.hasLaggingMember(replica),
            let successor = shard.balancer.bestSuccessor(of: replica, among: target)
        {
            shard.balancer.transfer(replica, to: successor)
        } else if progress.hasLaggingMember(replica) {
            progress.repeatConfigurationForStuckMember(replica, by: repeatConfiguration)
            yieldIfStuck(replica)
        } else if !mustHandOver(replica, target) || shard.reachableVoters(of: replica).isEmpty {
            // No membership step is possible now. Only a leader that must remove itself keeps waiting, for a successor.
            end(replica)
        }
    }

    private func planner(for replica: Replica, _ target: GroupDescriptor) -> MembershipPlanner {
        MembershipPlanner(
            leader: shard.node, current: replica.descriptor, target: target,
            isReplaced: { self.shard.directories.isReplaced($0.directoryID, of: $0.node) },
            hasQuorumWithout: { self.progress.hasQuorumWithout($0, replica) },
            staysVoter: { self.staysVoter($0, replica, after: target) },
            hasCaughtUp: { self.progress.hasCaughtUp($0, replica) })
    }

    /// Starts to replicate to members' nodes that have come back with a new data directory.
    private func sendFirstAppends(_ replica: Replica) {
        guard replica.leadership?.reconciliation.takeFirstAppend() ?? false else { return }
        for peer in replica.peers where !shard.isMember(peer, of: replica) && progress.isFollowing(peer, replica) {
            shard.retransmit(replica, to: peer)
        }
    }

    /// Records in the metadata that the change has finished. The command is repeated, because it may be lost.
    private func reportSettled(_ replica: Replica, _ target: GroupDescriptor) {
        let timeout = shard.configuration.topologyTimeout
        guard let command = report(on: replica, target),
            replica.leadership?.reconciliation.takeReport(of: target.revision, timeout: timeout, now: shard.now)
                ?? false
        else { return }
        shard.metadataProposer.propose(command)
    }

    private func mustHandOver(_ replica: Replica, _ target: GroupDescriptor) -> Bool {
        planner(for: replica, target).mustRemoveLeader
    }

    /// Whether a node's old data directory stays a voter until the new one has the log, in case the old disk returns.
    /// With an odd number of voters this costs no fault tolerance: removing one voter would not reduce the quorum.
    private func staysVoter(_ member: GroupDescriptor.Member, _ replica: Replica, after target: GroupDescriptor) -> Bool
    {
        guard member.role == .voter,
            !shard.lossRecovery.isLost(member.directoryID),
            shard.topology.isReplaced(member.directoryID, of: member.node),
            !shard.topology.isRetired(member.directoryID, of: member.node),
            let successor = target.member(member.node), successor.since == member.since,
            replica.descriptor.members.count(where: { $0.role == .voter }) % 2 == 1
        else { return false }
        return shard.peers[member.node]?.directoryID != successor.directoryID
            || !progress.hasCaughtUp(member.node, replica)
    }

    /// Proposes the current configuration again, and returns whether that was possible.
    func repeatConfiguration(_ replica: Replica) -> Bool {
        let indexBefore = replica.raft.configurationIndex
        shard.proposeConfiguration(replica, to: replica.descriptor)
        return replica.raft.configurationIndex > indexBefore
    }
}

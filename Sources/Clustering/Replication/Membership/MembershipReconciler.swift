import Primitives
import Raft
import Topology

protocol MembershipReconcilerHost: ShardContext {
    var isMetadataCurrent: Bool { get }
    var clusterMembers: [NodeID] { get }
    var snapshotSender: SnapshotSender { get }
    var snapshotTaker: SnapshotTaker { get }
    var directories: DirectoryRegistry { get }
    var lossRecovery: LossRecovery { get }
    var balancer: LeadershipBalancer { get }
    var leaders: LeaderDirectory { get }
    var membership: MembershipReconciler { get }
    var planted: BugSwitch<ShardBug> { get }

    func isMember(_ node: NodeID, of replica: Replica) -> Bool
    func replicatesTo(_ peer: NodeID, _ replica: Replica) -> Bool
    func reachableVoters(of replica: Replica) -> [NodeID]
    func upVoters(of replica: Replica, among voters: [NodeID]) -> Int
    func registeredDirectory(of node: NodeID) -> StoreID?
    func retransmit(_ replica: Replica, to node: NodeID)
    func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID
    func proposeConfiguration(_ replica: Replica, to next: GroupDescriptor)
}

/// The state of a membership change, which lasts no longer than the leadership.
struct Reconciliation {
    fileprivate(set) var isRunning = false
    /// Whether the leader has yet to start replicating to nodes that have new data directories.
    fileprivate var needsFirstAppend = false
    fileprivate var reportedRevision: UInt64 = 0
    fileprivate var nextReport = Instant.zero
}

/// What a leader has observed of the members that cannot vote yet.
struct MemberObservations {
    fileprivate var catchUps: [NodeID: CatchUp] = [:]
    /// Members that report that they may not vote, so that their acknowledgements do not count towards a commit.
    fileprivate var voteless: [NodeID: VotelessMember] = [:]

    mutating func memberRestarted(_ node: NodeID) { catchUps[node] = nil }
}

/// A member's process that reports that it may not vote.
private struct VotelessMember {
    /// How long a member may be barred from voting before the leader resends the member list, in case it was lost.
    static let timeout = Interval.seconds(5)

    var process: Incarnation
    var since: Instant
    /// Whether the leader has proposed the current membership again, in case this member's disk has lost it.
    var wasConfigurationRepeated = false
}

/// Changes the members of the groups that this node leads until they match the metadata.
///
/// Each change is one configuration entry, which `MembershipPlanner` chooses. A new member may have to be sent a whole
/// log, so only `ShardConfiguration.reconciliationLimit` groups are changed at a time.
final class MembershipReconciler {
    private unowned let shard: any MembershipReconcilerHost
    private var runningCount = 0
    private var waitingGroups = Ring<GroupID>()
    let voters: VoterReconciler
    let addresses: AddressSnapshotScheduler

    init(_ shard: any MembershipReconcilerHost) {
        self.shard = shard
        voters = VoterReconciler(shard)
        addresses = AddressSnapshotScheduler(shard)
    }

    var nextDeadline: Instant { min(voters.nextDeadline, addresses.nextDeadline) }

    func runTimers() {
        voters.runTimers()
        addresses.runTimers()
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
        replica.leadership?.reconciliation.isRunning = true
        replica.followers.membership.catchUps = [:]
        runningCount += 1
        // Defer the first appends, because this may run in the middle of another group's Raft step.
        replica.leadership?.reconciliation.needsFirstAppend = true
        shard.activate(replica)
        shard.enqueue(replica)
    }

    /// Ends a group's membership change, because it is complete or the leadership is lost, and starts a waiting one.
    func end(_ replica: Replica) {
        guard replica.isReconciling else { return }
        replica.leadership?.reconciliation.isRunning = false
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
        guard !waitingGroups.isEmpty, !replica.workFlags.awaitsReconciliation, !shard.snapshotSender.isSending(replica)
        else {
            return
        }
        let laggingMembers = replica.followers.membership.catchUps.keys.filter { !hasCaughtUp($0, replica) }
        guard !laggingMembers.isEmpty,
            laggingMembers.allSatisfy({ replica.followers.membership.catchUps[$0]?.isStuck(now: shard.now) ?? true })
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
        if shard.planted(.settlesAtOnce), replica.descriptor.members.count < target.members.count {
            reportSettled(replica, target)
        }
        guard replica.raft.configurationIndex <= replica.raft.commit || replica.raft.planted(.changesTwice) else {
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
        } else if mustHandOver(replica, target), hasQuorumWithout(shard.node, replica) || !hasLaggingMember(replica),
            let successor = shard.balancer.bestSuccessor(of: replica, among: target)
        {
            shard.balancer.transfer(replica, to: successor)
        } else if hasLaggingMember(replica) {
            repeatConfigurationForStuckMember(replica)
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
            hasQuorumWithout: { self.hasQuorumWithout($0, replica) },
            staysVoter: { self.staysVoter($0, replica, after: target) },
            hasCaughtUp: { self.hasCaughtUp($0, replica) })
    }

    /// Starts to replicate to members' nodes that have come back with a new data directory.
    private func sendFirstAppends(_ replica: Replica) {
        guard replica.leadership?.reconciliation.needsFirstAppend ?? false else { return }
        replica.leadership?.reconciliation.needsFirstAppend = false
        for peer in replica.peers where !shard.isMember(peer, of: replica) && isFollowing(peer, replica) {
            shard.retransmit(replica, to: peer)
        }
    }

    /// Records in the metadata that the change has finished. The command is repeated, because it may be lost.
    private func reportSettled(_ replica: Replica, _ target: GroupDescriptor) {
        guard let command = report(on: replica, target), let last = replica.leadership?.reconciliation,
            last.reportedRevision != target.revision || shard.now >= last.nextReport
        else { return }
        replica.leadership?.reconciliation.reportedRevision = target.revision
        replica.leadership?.reconciliation.nextReport = shard.now + shard.configuration.topologyTimeout
        _ = shard.propose(command, now: shard.now)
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
        return shard.peers[member.node]?.directoryID != successor.directoryID || !hasCaughtUp(member.node, replica)
    }

    // MARK: Members without a vote

    /// Proposes the current membership again for a member that has caught up but is still barred from voting. Its
    /// stored member list (`ReplicaMetadata`) may be damaged, and only a new configuration entry restores that. This is
    /// done once per start of the member's node.
    private func repeatConfigurationForStuckMember(_ replica: Replica) {
        let member = replica.followers.membership.catchUps.keys.sorted().first { member in
            guard let catchUp = replica.followers.membership.catchUps[member], !catchUp.wasConfigurationRepeated,
                catchUp.isStuck(now: shard.now),
                isFollowing(member, replica), let progress = replica.raft.progress(of: member)
            else { return false }
            return catchUp.isNear(progress.match, commit: replica.raft.commit) && progress.commitMatch < progress.match
        }
        guard let member else { return }
        if repeatConfiguration(replica) {
            replica.followers.membership.catchUps[member]?.wasConfigurationRepeated = true
        }
    }

    /// Proposes the current configuration again, and returns whether that was possible.
    private func repeatConfiguration(_ replica: Replica) -> Bool {
        let indexBefore = replica.raft.configurationIndex
        shard.proposeConfiguration(replica, to: replica.descriptor)
        return replica.raft.configurationIndex > indexBefore
    }

    func noteVoteless(_ member: NodeID, _ replica: Replica) {
        guard replica.isLeader, !replica.isVolatile, shard.isMember(member, of: replica),
            let process = shard.peers[member]?.process
        else { return }
        if replica.followers.membership.voteless[member]?.process != process {
            replica.followers.membership.voteless[member] = VotelessMember(process: process, since: shard.now)
        }
        if replica.followers.membership.voteless[member]?.wasConfigurationRepeated == false {
            shard.scheduleSweep(replica)
        }
    }

    /// Proposes the current membership again if a member has caught up but is still barred from voting, because its
    /// disk may have lost the member list. Does nothing during a membership change.
    func repeatConfigurationForVotelessMembers(_ replica: Replica) {
        guard !replica.followers.membership.voteless.isEmpty else { return }
        guard replica.isServing, !replica.isReconciling else { return shard.scheduleSweep(replica) }
        for member in replica.followers.membership.voteless.keys.sorted() {
            guard let votelessMember = replica.followers.membership.voteless[member],
                !votelessMember.wasConfigurationRepeated
            else { continue }
            guard shard.peers[member]?.process == votelessMember.process,
                let progress = replica.raft.progress(of: member),
                progress.commitMatch < progress.match
            else {
                replica.followers.membership.voteless[member] = nil
                continue
            }
            shard.scheduleSweep(replica)
            guard shard.now - votelessMember.since >= VotelessMember.timeout, progress.match >= replica.raft.commit
            else {
                continue
            }
            if repeatConfiguration(replica) {
                replica.followers.membership.voteless[member]?.wasConfigurationRepeated = true
            }
        }
    }

    // MARK: The progress of members

    /// Whether the voters other than `peer` form a connected, caught-up quorum. A voter that is still catching up does
    /// not count, because a crash at that stage could leave it unable to vote.
    func hasQuorumWithout(_ peer: NodeID, _ replica: Replica) -> Bool {
        let others = replica.raft.configuration.voters.filter { $0 != peer }
        let caughtUpVoters = others.filter { $0 == shard.node || hasCaughtUp($0, replica) }
        return shard.upVoters(of: replica, among: caughtUpVoters) >= majority(of: others.count)
    }

    /// Whether a member, or the data directory that will replace it, is reachable and has nearly the whole log.
    func hasCaughtUp(_ peer: NodeID, _ replica: Replica) -> Bool {
        guard let progress = replica.raft.progress(of: peer) else { return false }
        let commitMatch = shard.isMember(peer, of: replica) ? progress.commitMatch : progress.match
        if replica.raft.planted(.promotesAtOnce) { return true }
        let commit = replica.raft.commit
        var catchUp =
            replica.followers.membership.catchUps[peer]
            ?? CatchUp(commitMatch: commitMatch, commit: commit, now: shard.now)
        let isComplete = catchUp.isComplete(
            commitMatch: commitMatch, commit: commit, received: progress.match, now: shard.now)
        replica.followers.membership.catchUps[peer] = catchUp
        return isComplete && isFollowing(peer, replica) && shard.peers[peer]?.isUp ?? false
            && progress.pendingSnapshot == nil && commitMatch >= replica.raft.baseIndex
    }

    /// Whether this leader is copying the group's data to a member that makes progress.
    func isCopying(_ replica: Replica) -> Bool {
        replica.isReconciling
            && (shard.snapshotSender.isSending(replica)
                || replica.followers.membership.catchUps.contains { peer, catchUp in
                    replica.descriptor.member(peer)?.role == .learner && !catchUp.isStuck(now: shard.now)
                })
    }

    /// Whether some reachable member is not a voter yet, or lacks part of the log.
    private func hasLaggingMember(_ replica: Replica) -> Bool {
        replica.descriptor.members.contains { member in
            member.node != shard.node && isFollowing(member.node, replica)
                && (member.role == .learner || !shard.isMember(member.node, of: replica)
                    || !hasCaughtUp(member.node, replica))
        }
    }

    private func isFollowing(_ peer: NodeID, _ replica: Replica) -> Bool {
        shard.peers[peer]?.isLinked ?? false && shard.replicatesTo(peer, replica)
    }
}

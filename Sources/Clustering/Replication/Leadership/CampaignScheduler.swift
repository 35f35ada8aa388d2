package import Primitives
import Raft

/// Decides when the replicas without a leader ask for votes.
///
/// If more groups lack a leader than may campaign at once, the shard is in a *mass election*. Busy groups and those for
/// which a client waits then go first, idle ones use only some of the slots, and no unanswered request is repeated.
package final class CampaignScheduler {
    /// How long a draining node, or a former leader with a corrupt entry, delays its campaign so that others can win.
    private static let yieldDelay = Interval.seconds(1)
    private static let jitterLimit = Interval.milliseconds(5)
    /// A vote request counts as lost after this time, plus an allowance for the current load.
    private static let answerTimeout = Interval.seconds(1)
    /// When many groups lack a leader, this node leaves each idle group's election to the preferred candidate. It
    /// campaigns itself once no other node has won an election for this long.
    private static let standbyDelay = Interval.milliseconds(250)
    /// The longest time for which an idle group waits for another node to win its election.
    private static let standbyLimit = Interval.seconds(15)

    private unowned let shard: Shard
    private let limit: Int
    private var idleLimit: IdleElectionLimit
    private var deadlines = DeadlineQueue<GroupID>()
    // Due campaigns that wait for an election slot, by priority. Those that are no longer due are skipped.
    private var urgentGroups = Ring<GroupID>()
    private var idleGroups = Ring<GroupID>()
    /// Leaderless idle groups for which this node delays its campaign, because another node is the preferred candidate.
    private var standbyGroups = Ring<(group: GroupID, since: Instant)>()
    private var standbyUntil = Instant.zero
    private var activeCampaigns = ActiveCampaigns()
    private var electionTime = ElectionTime()
    private var leaderless = LeaderlessGroups()
    /// When a group last found a leader.
    private var lastLeaderless = Instant.zero

    init(_ shard: Shard) {
        self.shard = shard
        limit = shard.configuration.shardCampaignLimit
        idleLimit = IdleElectionLimit(maximum: max(limit / 4, 1))
    }

    var isMassElection: Bool { leaderless.count > idleLimit.maximum && shard.workers.isEmpty }

    /// The additional time that a candidate gets while elections are slow.
    private var loadDelay: Interval { electionTime.value(at: shard.now) * 2 }

    // MARK: Scheduling

    /// Schedules the campaign of a replica that has just been restored or created, late enough for an existing leader
    /// to make itself known.
    func scheduleFirst(_ replica: Replica) {
        let position = replica.descriptor.members.firstIndex { $0.node == shard.node } ?? 0
        let preferred = replica.descriptor.members.firstIndex { $0.node == replica.descriptor.preferredLeader } ?? 0
        let count = replica.descriptor.members.count
        let rank = UInt64((position + count - preferred) % count)
        schedule(
            replica,
            campaignAfter: shard.configuration.startDelay + (shard.configuration.campaignStagger + loadDelay) * rank
                + jitter()
        )
    }

    func seekLeader(_ replica: Replica) {
        if replica.knownLeader == nil && replica.election.campaignAt == nil { scheduleFirst(replica) }
    }

    /// Schedules a campaign after the leader is lost. Followers take turns, in the order that the old leader assigned.
    func scheduleAfterLeaderLoss(_ replica: Replica) {
        guard replica.election.attempts == 0 else {
            schedule(replica, campaignAfter: retryDelay(replica))
            return
        }
        // A former leader with an unreadable entry waits: its longer log would win every election and stall again.
        if !replica.damaged.isEmpty, !replica.isSoleVoter, replica.election.lastLeader?.node == shard.node,
            !shard.planted(.damagedLeaderCampaigns)
        {
            return schedule(replica, campaignAfter: Self.yieldDelay)
        }
        // Two survivors need no turns, because their pre-votes break the tie.
        let skipsTurn = shard.now < replica.election.skipsTurnUntil || replica.quorum == 2 && isUrgent(replica)
        let rank = skipsTurn ? 0 : min(UInt64(replica.raft.successorRank), UInt64(replica.descriptor.members.count))
        // A replica that is still replaying its log lets the others campaign first. The target of a leadership transfer
        // also waits, because it has just asked for votes.
        let isWaiting = replica.isCatchingUp || replica.raft.role == .candidate
        let extraDelay = isWaiting ? shard.configuration.campaignStagger * 4 + loadDelay : .zero
        schedule(
            replica,
            campaignAfter: extraDelay + (rank == 0 ? .zero : shard.configuration.campaignStagger * rank + jitter()))
    }

    func schedule(_ replica: Replica, campaignAfter delay: Interval) {
        let deadline = shard.now + delay
        replica.election.campaignAt = deadline
        deadlines.insert(replica.group, at: deadline)
    }

    private func jitter() -> Interval {
        Interval(nanoseconds: shard.random.next(below: Self.jitterLimit.nanoseconds))
    }

    /// Returns how long after an unsuccessful campaign the next one starts.
    private func retryDelay(_ replica: Replica) -> Interval {
        let attempts = replica.election.attempts
        var base = attempts <= 3 ? shard.configuration.campaignStagger : shard.configuration.campaignRetry
        if isMassElection, replica.group != .topology {
            base = shard.configuration.campaignRetry * (1 << UInt64(min(attempts, isUrgent(replica) ? 2 : 5)))
        }
        return loadDelay + base + Interval(nanoseconds: shard.random.next(below: base.nanoseconds))
    }

    // MARK: Priorities

    /// When the next replica asks for votes.
    var nextDeadline: Instant {
        if urgentGroups.isEmpty && idleGroups.isEmpty && standbyGroups.isEmpty { return deadlines.next }
        let slotAt = max(activeCampaigns.nextFreeSlot(below: urgentGroups.isEmpty ? idleLimit.value : limit), shard.now)
        return min(deadlines.next, urgentGroups.isEmpty && idleGroups.isEmpty ? max(slotAt, standbyEnd) : slotAt)
    }

    func runTimers() {
        activeCampaigns.expire(now: shard.now)
        while let group = deadlines.pop(due: shard.now) {
            if let replica = dueReplica(group) { enqueue(replica) }
        }
        while activeCampaigns.count < limit, let group = urgentGroups.popFirst() {
            if let replica = dueReplica(group) { startCampaign(replica) }
        }
        // Campaign first for groups whose preferred candidate has not won in time, so that retries cannot starve them.
        runStandby { $0 + Self.standbyLimit <= shard.now }
        while activeCampaigns.count < idleLimit.value, let group = idleGroups.popFirst() {
            guard let replica = dueReplica(group) else { continue }
            if isPreferredCandidate(replica) {
                startCampaign(replica)
            } else {
                if standbyGroups.isEmpty { extendStandby() }
                standbyGroups.append((group, shard.now))
            }
        }
        runStandby { _ in standbyUntil <= shard.now }
    }

    private func runStandby(while isDue: (_ since: Instant) -> Bool) {
        while activeCampaigns.count < idleLimit.value, let next = standbyGroups.first, isDue(next.since) {
            standbyGroups.popFirst()
            if let replica = dueReplica(next.group) { startCampaign(replica) }
        }
    }

    private func dueReplica(_ group: GroupID) -> Replica? {
        shard.replicas[group].flatMap { $0.election.campaignAt ?? .distantFuture <= shard.now ? $0 : nil }
    }

    private func enqueue(_ replica: Replica) {
        // The metadata group does not wait for an election slot, because everything else depends on it.
        guard replica.group != .topology else { return startCampaign(replica) }
        if isMassElection, activeCampaigns.contains(replica.group), awaitsAnswer(replica) {
            return schedule(replica, campaignAfter: retryDelay(replica))
        }
        activeCampaigns.end(replica.group)
        if !isMassElection || isUrgent(replica) {
            urgentGroups.append(replica.group)
        } else {
            idleGroups.append(replica.group)
        }
    }

    private func isUrgent(_ replica: Replica) -> Bool { replica.election.isExpedited || replica.isBusy(at: shard.now) }

    /// Whether this node should campaign first: it is the preferred leader, or next in line if that is unreachable.
    /// Electing the preferred leader now saves a leadership transfer later.
    private func isPreferredCandidate(_ replica: Replica) -> Bool {
        let preferred = replica.descriptor.preferredLeader
        return shard.reaches(preferred) ? preferred == shard.node : replica.raft.successorRank == 0
    }

    private var standbyEnd: Instant {
        standbyGroups.first.map { min(standbyUntil, $0.since + Self.standbyLimit) } ?? .distantFuture
    }

    private func extendStandby() { standbyUntil = shard.now + Self.standbyDelay + loadDelay }

    // MARK: Campaigning

    /// Asks for votes if the campaign can succeed.
    private func startCampaign(_ replica: Replica) {
        shard.idle.wake(replica)
        replica.election.campaignAt = nil
        guard replica.knownLeader == nil, shard.lossRecovery.isCandidate(replica), !replica.reception.isInstalling
        else {
            return
        }
        // The `campaignsAllowed` event schedules another campaign once the data directory is trusted.
        guard shard.trustEnforcer.mayLead(replica) else { return }
        guard shard.trustEnforcer.allowsLeader(of: replica) else {
            return schedule(replica, campaignAfter: shard.configuration.campaignRetry)
        }
        // A draining node lets the other nodes campaign first. It still campaigns later, because it may be the only one
        // whose log is recent enough to win.
        if shard.balancer.isDraining, !replica.isSoleVoter, replica.election.attempts == 0 {
            replica.election.attempts = 1
            return schedule(replica, campaignAfter: Self.yieldDelay)
        }
        // A campaign cannot win without a reachable majority. It is rescheduled when the next node comes up.
        guard shard.isMajorityUp(replica) else {
            // Stop timing the round: if it wins after a reconnect, it would measure the outage instead of the load.
            replica.election.roundBegan = nil
            return
        }
        shard.lossRecovery.skipForgottenTerms(replica)
        replica.election.attempts += 1
        replica.election.roundBegan = shard.now
        shard.step(replica) { $0.campaign(into: &$1) }
        guard !replica.isLeader else { return }
        activeCampaigns.begin(replica.group, until: shard.now + Self.answerTimeout + loadDelay)
        schedule(replica, campaignAfter: retryDelay(replica))
    }

    /// Lets a new group's preferred leader campaign immediately, so that one fsync covers both the group's creation
    /// record and the node's vote for itself.
    func campaignAtOnce(_ replica: Replica) {
        guard !shard.balancer.isDraining, shard.isMajorityUp(replica), !shard.lossRecovery.predatesEpoch(replica),
            shard.trustEnforcer.mayLead(replica)
        else {
            return schedule(replica, campaignAfter: .zero)
        }
        replica.election.attempts += 1
        if !replica.isSoleVoter { replica.election.roundBegan = shard.now }
        shard.step(replica) { $0.firstCampaign(into: &$1) }
        if !replica.isLeader { schedule(replica, campaignAfter: retryDelay(replica)) }
    }

    /// Moves a group without a leader ahead of the idle ones, because a client is waiting for it.
    package func expedite(_ group: GroupID) {
        guard shard.hosts(group) else { return shard.workers.run(for: group) { $0.campaigns.expedite(group) } }
        guard let replica = shard.replicas[group] else { return }
        let isOverdue = replica.knownLeader == nil && shard.idle.isOutdated(replica)
        shard.idle.wake(replica)
        if isOverdue && replica.knownLeader == nil { schedule(replica, campaignAfter: .zero) }
        guard replica.knownLeader == nil, !replica.election.isExpedited else { return }
        replica.election.isExpedited = true
        if !isOverdue && dueReplica(group) != nil { urgentGroups.append(group) }
        if replica.quorum == 2 { reconsiderTurn(replica) }
    }

    /// Adjusts the campaign schedule after Raft has handled a message.
    @inline(__always)
    func received(_ message: RaftMessage, from node: NodeID, _ replica: Replica) {
        if case .preVote(let request) = message {
            if (request.lastTerm, request.lastIndex) < (replica.raft.lastTerm, replica.raft.lastIndex) {
                refusedOlderLog(replica)
            }
        } else if replica.knownLeader == nil {
            receivedWithoutLeader(message, from: node, replica)
        }
    }

    /// That candidate cannot win, and may have clients waiting. So this replica does not wait for its turn.
    private func refusedOlderLog(_ replica: Replica) {
        replica.election.skipsTurnUntil = shard.now + shard.configuration.campaignRetry
        guard replica.knownLeader == nil else { return }
        expedite(replica.group)
        reconsiderTurn(replica)
    }

    /// Schedules the first campaign after the loss of a leader again, unless the replica has voted since.
    private func reconsiderTurn(_ replica: Replica) {
        let election = replica.election
        guard election.lastLeader != nil, election.attempts == 0, election.roundBegan == nil, replica.damaged.isEmpty,
            let due = election.campaignAt, due > shard.now
        else { return }
        scheduleAfterLeaderLoss(replica)
    }

    private func receivedWithoutLeader(_ message: RaftMessage, from node: NodeID, _ replica: Replica) {
        switch message {
        case .vote(let request) where request.term == replica.raft.term && replica.raft.vote == node:
            // After granting a vote, postpone this replica's own campaign so that the candidate has time to win.
            replica.election.roundBegan = shard.now
            var delay = shard.configuration.campaignStagger * 4 + loadDelay + shard.barriers.writeTime * 2 + jitter()
            // In a leadership transfer the candidate may be taking over many groups. Give it more time for idle ones.
            if request.isTransfer, replica.group != .topology, !isUrgent(replica) {
                delay = delay + ShardConfiguration.transferLimit
            }
            if replica.election.campaignAt ?? .zero < shard.now + delay { schedule(replica, campaignAfter: delay) }
        case .preVoteReply, .voteReply:
            if activeCampaigns.contains(replica.group), !awaitsAnswer(replica) { activeCampaigns.end(replica.group) }
        default: break
        }
    }

    private func awaitsAnswer(_ replica: Replica) -> Bool {
        shard.reachableVoters(of: replica).contains { replica.raft.awaitsVote(of: $0) }
    }

    // MARK: Groups without a leader

    /// The number of groups that have lost their leader, or have not found it since the start.
    package var leaderlessGroups: Int { leaderless.count }
    /// Whether some idle replicas have yet to learn of a peer's failure or reconnection, or of this node's start.
    var isRecoveringIdleGroups: Bool { leaderless.recoveringShards > 0 }
    package var mayLackLeaders: Bool { leaderlessGroups > 0 || isRecoveringIdleGroups }

    /// Records that the group has lost its leader, or has not found it since startup.
    func noteLeaderless(_ replica: Replica) {
        guard !replica.election.isLeaderless else { return }
        replica.election.isLeaderless = true
        countGroup(isLeaderless: true)
    }

    /// Ends a group's election, because its leader is known or the group was removed.
    func endElection(_ replica: Replica) {
        activeCampaigns.end(replica.group)
        replica.election.campaignAt = nil
        replica.election.isExpedited = false
        if let began = replica.election.roundBegan.take() {
            electionTime.record(shard.now - began, now: shard.now)
            if !isMassElection {
                idleLimit.reset()
            } else if replica.isLeader, !replica.isSoleVoter {
                idleLimit.recordElection(taking: shard.now - began)
            }
        }
        guard replica.election.isLeaderless else { return }
        if !replica.isLeader { extendStandby() }
        replica.election.isLeaderless = false
        countGroup(isLeaderless: false)
    }

    /// Counts a group that has lost or found its leader. The main shard counts those of its worker shards too.
    func countGroup(isLeaderless: Bool) {
        if !shard.isMain { shard.requests.append(.leaderless(isLeaderless)) }
        if isLeaderless { return leaderless.add(at: shard.now) }
        lastLeaderless = shard.now
        recordFailoverEnd(leaderless.remove(at: shard.now))
    }

    func lackedLeader(within time: Interval) -> Bool { leaderlessGroups > 0 || shard.now < lastLeaderless + time }

    /// Counts a shard that begins or ends delivering a failure, a reconnection or a start to its idle replicas.
    func countShard(isRecovering: Bool) {
        if !shard.isMain { shard.requests.append(.recovering(isRecovering)) }
        recordFailoverEnd(leaderless.countShard(isRecovering: isRecovering))
    }

    private func recordFailoverEnd(_ event: JournalEvent?) {
        guard let event, shard.isMain else { return }
        shard.note(event)
        if case .allLed(_, let time) = event { shard.reports.times.failovers.note(time) }
    }
}

import Primitives
import Raft

/// What `CampaignScheduler` needs of its shard.
protocol CampaignSchedulerHost: ShardContext {
    var random: SeededRandom { get set }
    var reports: Reports { get set }
    var histories: HistoryExchange { get }
    var lossRecovery: LossRecovery { get }
    var balancer: LeadershipBalancer { get }

    func hearsMajority(_ replica: Replica) -> Bool
    func step(_ replica: Replica, _ body: (inout RaftCore, inout RaftReady) -> Void)
    func note(_ event: JournalEvent)
}

/// Decides when the replicas without a leader ask for votes.
package final class CampaignScheduler {
    /// How long the other nodes get for an election before a draining node takes part.
    private static let drainingDelay = Interval.seconds(1)

    private unowned let shard: any CampaignSchedulerHost
    private var deadlines = DeadlineQueue<GroupID>()
    private var window: CampaignWindow
    private var leaderless = LeaderlessGroups()

    init(_ shard: any CampaignSchedulerHost) {
        self.shard = shard
        window = CampaignWindow(limit: shard.configuration.campaignLimit)
    }

    // MARK: Scheduling

    /// Schedules the campaign of a replica that has just been restored or created, late enough for an existing leader
    /// to make itself known.
    func scheduleFirst(_ replica: Replica) {
        let position = replica.descriptor.members.firstIndex { $0.node == shard.node } ?? 0
        let preferred = replica.descriptor.members.firstIndex { $0.node == replica.descriptor.preferredLeader } ?? 0
        let count = replica.descriptor.members.count
        let rank = UInt64((position + count - preferred) % count)
        schedule(
            replica, campaignAfter: shard.configuration.startDelay + shard.configuration.rankStep * rank + jitter())
    }

    /// Schedules the campaign of a replica that has lost its leader. The successor of rank k waits for k steps.
    ///
    /// - Parameter hasVoted: the replica has voted for a candidate, which is given time to win.
    func scheduleAfterLeaderLoss(_ replica: Replica, hasVoted: Bool = false) {
        guard replica.election.attempts == 0 else {
            schedule(replica, campaignAfter: retryDelay(replica))
            return
        }
        let rank = min(UInt64(replica.raft.successorRank), UInt64(replica.descriptor.members.count))
        // A replica that has much to apply before it can serve lets the others go first.
        let courtesy = replica.isCatchingUp || hasVoted ? shard.configuration.rankStep * 4 : .zero
        schedule(
            replica, campaignAfter: courtesy + (rank == 0 ? .zero : shard.configuration.rankStep * rank + jitter()))
    }

    func schedule(_ replica: Replica, campaignAfter delay: Interval) {
        let deadline = shard.now + delay
        replica.election.campaignAt = deadline
        deadlines.insert(replica.group, at: deadline)
    }

    private func jitter() -> Interval {
        Interval(nanoseconds: shard.random.next(below: max(1, shard.configuration.campaignJitter.nanoseconds)))
    }

    /// Returns how long after an unsuccessful campaign the next one starts.
    private func retryDelay(_ replica: Replica) -> Interval {
        let base = replica.election.attempts <= 3 ? shard.configuration.rankStep : shard.configuration.campaignRetry
        return base + Interval(nanoseconds: shard.random.next(below: base.nanoseconds))
    }

    // MARK: Campaigning

    /// When the next replica asks for votes.
    var nextDeadline: Instant {
        guard window.isFull else { return deadlines.next }
        return min(
            max(deadlines.next, window.nextEnd),
            shard.replicas[.topology]?.election.campaignAt ?? .distantFuture)
    }

    func runTimers() {
        window.expire(now: shard.now)
        // The metadata group does not wait for room, because everything else depends on it.
        if window.isFull, let metadata = shard.replicas[.topology] { run(metadata) }
        while !window.isFull, let group = deadlines.pop(due: shard.now) {
            if let replica = shard.replicas[group] { run(replica) }
        }
    }

    /// Asks for votes if the campaign is due and can succeed.
    private func run(_ replica: Replica) {
        guard let deadline = replica.election.campaignAt, deadline <= shard.now else { return }
        replica.election.campaignAt = nil
        guard replica.knownLeader == nil, replica.raft.canCampaign, !replica.reception.isInstalling else {
            return
        }
        // The campaign is scheduled again when the directory has been verified.
        guard !shard.histories.isIsolated || replica.peers.isEmpty else { return }
        guard shard.lossRecovery.allowsCampaign(replica) else {
            return schedule(replica, campaignAfter: shard.configuration.campaignRetry)
        }
        // A draining node leaves leaderships to the others. It campaigns later, because they may lack the newest
        // entries.
        if shard.balancer.isDraining, !replica.isAlone, replica.election.attempts == 0 {
            replica.election.attempts = 1
            return schedule(replica, campaignAfter: Self.drainingDelay)
        }
        // Without a majority a campaign is useless. The next node that comes up schedules it again.
        guard shard.hearsMajority(replica) else { return }
        replica.election.attempts += 1
        shard.step(replica) { $0.campaign(into: &$1) }
        guard !replica.isLeader else { return }
        let delay = retryDelay(replica)
        window.begin(replica.group, until: shard.now + delay)
        schedule(replica, campaignAfter: delay)
    }

    /// Lets the preferred leader of a new group campaign in the tick that creates it, so that its vote is synced
    /// together with the record of the creation.
    func campaignAtOnce(_ replica: Replica) {
        guard !shard.balancer.isDraining, shard.hearsMajority(replica),
            !shard.histories.isIsolated || replica.peers.isEmpty
        else {
            return schedule(replica, campaignAfter: .zero)
        }
        replica.election.attempts += 1
        shard.step(replica) { $0.firstCampaign(into: &$1) }
        if !replica.isLeader { schedule(replica, campaignAfter: retryDelay(replica)) }
    }

    /// Frees the group's room in the window, because it has a leader or was removed.
    func end(_ group: GroupID) { window.end(group) }

    // MARK: Groups without a leader

    /// The number of groups that have lost their leader, or have not found it since the start.
    package var leaderlessGroups: Int { leaderless.count }

    /// The group has lost its leader, or does not know it yet after a start.
    func noteLeaderless(_ replica: Replica) {
        guard !replica.election.isLeaderless else { return }
        replica.election.isLeaderless = true
        countGroup(isLeaderless: true)
    }

    /// The group knows its leader, or was removed.
    func noteLed(_ replica: Replica) {
        guard replica.election.isLeaderless else { return }
        replica.election.isLeaderless = false
        countGroup(isLeaderless: false)
    }

    /// Counts a group that has lost or found its leader. The main shard counts those of its workers too.
    func countGroup(isLeaderless: Bool) {
        if !shard.isMain { shard.requests.append(.leaderless(isLeaderless)) }
        if isLeaderless { return leaderless.add(at: shard.now) }
        guard let event = leaderless.remove(at: shard.now), shard.isMain else { return }
        shard.note(event)
        if case .allLed(_, let time) = event { shard.reports.times.failovers.note(time) }
    }
}

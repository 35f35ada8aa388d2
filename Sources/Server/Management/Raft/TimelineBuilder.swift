package import ManagementFormat

/// Joins the nodes' election histories of one queue into a timeline for each change of its leader.
package struct TimelineBuilder {
    private static let timelineLimit = 20
    private static let laneLimit = 40
    /// Two events this many microseconds apart or less count as cause and effect.
    private static let causeWindow = 1_000_000
    /// A heartbeat may be read this many microseconds after it arrived, so a recent append dates a failure better.
    private static let heartbeatLag = 50_000

    /// A leadership that committed an entry. Only such a leadership ends an outage.
    private struct Leadership {
        var history: ElectionHistory
        var term: UInt64
        var elected: Int
        var committed: Int
    }

    /// How a leader was lost.
    private struct Failure {
        var loss: ElectionHistory.LeaderLoss
        /// Nil if no node suspected the leader.
        var reason: String?
        var began: Int
        /// False for a leadership transfer, in which the old leader served until the end even if a node suspected it.
        var hasPreVote: Bool
    }

    private let members: [String]
    private let histories: [ElectionHistory]

    /// - Parameter histories: the election records of the members that answered, converted to one clock.
    package init(members: [String], histories: [ElectionHistory]) {
        self.members = members
        self.histories = histories
    }

    /// The most recent timelines, oldest first.
    package var timelines: [FailoverTimeline] {
        let leaderships = histories.flatMap(TimelineBuilder.leaderships).sorted { $0.term < $1.term }
        return leaderships.indices.suffix(TimelineBuilder.timelineLimit).compactMap { index in
            let leadership = leaderships[index]
            let start = index > 0 ? leaderships[index - 1].committed : 0
            return failure(before: leadership, since: start).map { timeline(of: leadership, after: $0) }
        }
    }

    private static func leaderships(in history: ElectionHistory) -> [Leadership] {
        history.events.filter { $0.kind == .firstCommit }.suffix(timelineLimit + 1).compactMap { commit in
            guard let term = commit.term, let election = history.event(.elected, in: term) else { return nil }
            return Leadership(
                history: history, term: term, elected: election.microseconds, committed: commit.microseconds)
        }
    }

    /// Returns nil for a queue's first leader, and if every node that knew the old leader has restarted.
    private func failure(before leadership: Leadership, since start: Int) -> Failure? {
        func lastLoss(_ history: ElectionHistory) -> ElectionHistory.LeaderLoss? {
            history.losses.last { $0.at > start && $0.at <= leadership.elected }
        }
        guard let loss = lastLoss(leadership.history) ?? histories.compactMap(lastLoss).max(by: { $0.at < $1.at })
        else { return nil }
        let hasPreVote = leadership.history.events.contains {
            $0.kind == .preVoteRequested && (loss.at...leadership.elected).contains($0.microseconds)
        }
        var failure = Failure(loss: loss, began: loss.at, hasPreVote: hasPreVote)
        guard hasPreVote else { return failure }
        var lastAppendTime = 0
        var heartbeat = 0
        for history in histories where history.node != loss.leader {
            guard let followerLoss = lastLoss(history), followerLoss.leader == loss.leader else { continue }
            lastAppendTime = max(lastAppendTime, followerLoss.lastAppend ?? 0)
            // A follower that was cut off long before has not caused this election.
            guard followerLoss.at >= loss.at - TimelineBuilder.causeWindow else { continue }
            let suspicions = history.suspicions(of: loss.leader).filter { $0.suspectedAt > start }
            guard let cause = LeaderSuspicion.among(suspicions, lostAt: followerLoss.at, electedAt: leadership.elected)
            else { continue }
            failure.reason = failure.reason ?? cause.reason
            // A slower node may read the leader's last message after this one has already suspected it.
            failure.began = min(failure.began, cause.suspectedAt)
            heartbeat = max(heartbeat, cause.lastSeenAlive)
        }
        let lastSeenAlive = heartbeat - lastAppendTime <= TimelineBuilder.heartbeatLag ? lastAppendTime : heartbeat
        if failure.reason != nil { failure.began = min(lastSeenAlive, failure.began) }
        return failure
    }

    private func timeline(of leadership: Leadership, after failure: Failure) -> FailoverTimeline {
        let winner = leadership.history
        // Ignore a late first confirm, which means that no publisher was waiting. The limit grows on a slow network.
        let confirmDeadline =
            leadership.committed + max(TimelineBuilder.causeWindow, (leadership.committed - leadership.elected) * 4)
        let confirmed = winner.event(.firstConfirm, in: leadership.term)?.microseconds
        let stageEnds: KeyValuePairs<String, Int?> = [
            "detection": failure.reason == nil ? nil : failure.loss.at,
            "pre_vote": failure.hasPreVote ? winner.event(.voteRequested, in: leadership.term)?.microseconds : nil,
            "vote": leadership.elected, "commit": leadership.committed,
            "confirm": confirmed.flatMap { $0 <= confirmDeadline ? $0 : nil },
        ]
        var stages: [FailoverTimeline.Stage] = []
        var end = failure.began
        for case (let name, let time?) in stageEnds {
            stages.append(FailoverTimeline.Stage(name, microseconds: max(time - end, 0)))
            end = max(time, end)
        }
        let nodes = members.contains(failure.loss.leader) ? members : members + [failure.loss.leader]
        return FailoverTimeline(
            term: leadership.term, oldLeader: failure.loss.leader, newLeader: winner.node,
            reason: failure.reason ?? (failure.hasPreVote ? "stepped_down" : "handover"), began: failure.began,
            clockUncertainty: histories.map(\.uncertainty).sorted().suffix(2).reduce(0, +), stages: stages,
            lanes: nodes.map { lane(of: $0, failure, leadership, end: end) })
    }

    private func lane(of node: String, _ failure: Failure, _ leadership: Leadership, end: Int) -> FailoverTimeline.Lane
    {
        let term = leadership.term
        let history = histories.first { $0.node == node }
        let all = history?.events ?? []
        let isOldLeader = node == failure.loss.leader
        // The old leader may step down a moment before the others learn of it, or after its successor is elected.
        let window = failure.began - TimelineBuilder.causeWindow...end + TimelineBuilder.causeWindow
        let stepDown = all.last { $0.kind == .steppedDown && $0.term ?? 0 < term && window.contains($0.microseconds) }
        var events = all.filter { (failure.began...end).contains($0.microseconds) || isOldLeader && $0 == stepDown }
        // Omit the pre-votes that nodes repeat on a slow network during the deciding vote. They have no effect.
        let decidingVoteAt = leadership.history.event(.voteRequested, in: term)?.microseconds ?? end
        let preVotes: [RaftEvent.Kind?] = [.preVoteRequested, .preVoteGranted, .preVoteRefused]
        let firstAnswer = events.first { $0.term == term && preVotes.dropFirst().contains($0.kind) }
        events.removeAll { $0.microseconds > decidingVoteAt && preVotes.contains($0.kind) && $0 != firstAnswer }
        if events.count > TimelineBuilder.laneLimit {
            let half = TimelineBuilder.laneLimit / 2
            events.removeSubrange(half..<events.count - half)
        }
        if isOldLeader, failure.reason != nil {
            let position = events.count { $0.microseconds < failure.began }
            events.insert(RaftEvent(.lastHeartbeat, at: failure.began, "is last seen working"), at: position)
        }
        return FailoverTimeline.Lane(node: node, recorded: history.map { $0.since <= end } ?? false, events: events)
    }
}

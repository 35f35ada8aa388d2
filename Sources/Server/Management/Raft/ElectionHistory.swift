package import ManagementFormat
import PeerLink
package import Primitives
import Raft
package import Replication

/// One node's record of a queue's elections, oldest first. Times are in microseconds since 1970.
package struct ElectionHistory: Codable, Sendable {
    /// The moment at which the replica stopped regarding a node as its leader.
    struct LeaderLoss: Codable {
        var leader: String
        var at: Int
        var lastAppend: Int?
    }

    let node: String
    /// The node has no records from before this time, because it has restarted or its journal is full.
    private(set) var since: Int
    package private(set) var events: [RaftEvent] = []
    private(set) var losses: [LeaderLoss] = []
    /// The largest possible error of the times, against the clock of the node that collects the histories.
    private(set) var uncertainty = 0

    package init(
        node: String, since: Instant, _ records: [ElectionJournal.Record], time: (Instant) -> Int,
        name: (NodeID) -> String
    ) {
        self.node = node
        self.since = time(since)
        for record in records.sorted(by: { $0.at < $1.at }) { add(record, time, name) }
    }

    private mutating func add(_ record: ElectionJournal.Record, _ time: (Instant) -> Int, _ name: (NodeID) -> String) {
        let at = time(record.at)
        func add(_ kind: RaftEvent.Kind, _ text: String, _ term: Term) {
            events.append(RaftEvent(kind, at: at, "\(text) term \(term.rawValue)", term: term.rawValue))
        }
        switch record.step {
        case .suspected(let peer, let reason, let silence):
            var event = RaftEvent(.suspected, at: at, "suspects \(name(peer)): \(reason)", peer: name(peer))
            let (reasonName, duration) = EventView.words(for: reason)
            event.reason = reasonName
            event.duration_microseconds = Int(duration ?? silence.nanoseconds / 1_000)
            events.append(event)
        case .leaderLost(let leader, let lastAppend):
            losses.append(
                LeaderLoss(leader: name(leader), at: at, lastAppend: lastAppend == .zero ? nil : time(lastAppend)))
        case .preVoteRequested(let term): add(.preVoteRequested, "asks for pre-votes for", term)
        case .voteRequested(let term): add(.voteRequested, "asks for votes in", term)
        case .answered(let decision): events.append(RaftEvent(decision, for: name(decision.candidate), at: at))
        case .elected(let term): add(.elected, "becomes the leader of", term)
        case .firstCommit(let term): add(.firstCommit, "commits the first entry of", term)
        case .firstConfirm(let term): add(.firstConfirm, "confirms the first message of", term)
        case .steppedDown(let term): events.append(RaftEvent(.steppedDown, at: at, "steps down", term: term.rawValue))
        case .truncated(let index, let count):
            let entries = "\(count) uncommitted \(count == 1 ? "entry" : "entries")"
            var event = RaftEvent(.truncated, at: at, "discards \(entries) from index \(index.rawValue)")
            event.index = index.rawValue
            event.entries = count
            events.append(event)
        }
    }

    /// Whether a peer's times are small enough that arithmetic on them cannot overflow.
    var isPlausible: Bool {
        let times = [since] + events.flatMap { [$0.microseconds, $0.duration_microseconds ?? 0] }
        return (times + losses.flatMap { [$0.at, $0.lastAppend ?? 0] }).allSatisfy(Self.plausibleTimes.contains)
    }

    static let plausibleTimes = 0...(1 << 58)

    /// Converts a peer's times to this node's clock.
    package mutating func correct(by offset: ClockOffset) {
        uncertainty = offset.uncertainty
        since -= offset.estimate
        for index in events.indices { events[index].microseconds -= offset.estimate }
        for index in losses.indices {
            losses[index].at -= offset.estimate
            losses[index].lastAppend? -= offset.estimate
        }
    }

    func suspicions(of peer: String) -> [LeaderSuspicion] {
        events.filter { $0.kind == .suspected && $0.peer == peer }.map {
            LeaderSuspicion(
                reason: $0.reason ?? "", suspectedAt: $0.microseconds, duration: $0.duration_microseconds ?? 0)
        }
    }

    func event(_ kind: RaftEvent.Kind, in term: UInt64) -> RaftEvent? {
        events.first { $0.term == term && $0.event == kind.rawValue }
    }
}

extension RaftEvent {
    fileprivate init(_ decision: VoteDecision, for candidate: String, at time: Int) {
        let term = decision.term.rawValue
        let vote = "\(candidate) its \(decision.isPreVote ? "pre-vote for" : "vote in") term \(term)"
        guard let refusal = decision.refusal else {
            self.init(
                decision.isPreVote ? .preVoteGranted : .voteGranted, at: time, "gives \(vote)", peer: candidate,
                term: term)
            return
        }
        let explanation =
            switch refusal {
            case .mayNotVote: "it may not vote yet"
            case .staleLog: "the candidate's log is behind its own"
            case .hasLeader: "it still has a leader"
            case .oldTerm: "that term is out of date"
            case .alreadyVoted: decision.isPreVote ? "it is a candidate too" : "it has voted already"
            }
        self.init(
            decision.isPreVote ? .preVoteRefused : .voteRefused, at: time, "refuses \(vote): \(explanation)",
            peer: candidate,
            term: term)
        reason = refusal.rawValue
    }
}

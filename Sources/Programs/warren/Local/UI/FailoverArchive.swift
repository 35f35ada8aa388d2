import ManagementFormat
import Primitives

/// Keeps failover timelines, which a node loses when it restarts, and schedules the requests for them.
struct FailoverArchive {
    private static let limit = 20
    /// The pauses between the requests after a change. A timeline grows until the first confirm.
    private static let requestDelays: [Interval] = [.milliseconds(300), .seconds(1), .seconds(3)]

    /// Oldest first.
    private(set) var failovers: [(timeline: FailoverTimeline, json: JSON)] = []
    private var reportedLeaders: [[String?]] = []
    private var remainingDelays: ArraySlice<Interval> = []
    private var nextRequest = Instant.zero

    /// Returns true once for each request that should be made.
    mutating func isDue(after readings: [RaftState.Node], at now: Instant) -> Bool {
        let current = readings.map { [$0.node, $0.replica?.term.description, $0.replica?.leader] }
        if current != reportedLeaders {
            (reportedLeaders, remainingDelays, nextRequest) = (current, FailoverArchive.requestDelays[...], now)
        }
        guard now >= nextRequest else { return false }
        nextRequest = remainingDelays.popFirst().map { now + $0 } ?? .distantFuture
        return true
    }

    /// Of two versions of a timeline, the one with more events is kept.
    mutating func add(_ json: JSON) {
        guard let new = try? json.decode(FailoverTimeline.self) else { return }
        func end(_ timeline: FailoverTimeline) -> Int { timeline.began_microseconds &+ timeline.total_microseconds }
        func eventCount(_ timeline: FailoverTimeline) -> Int { timeline.lanes.flatMap(\.events).count }
        // Terms repeat if the queue is deleted and declared again, so the times have to agree within a second too.
        let index = failovers.firstIndex { old, _ in
            old.term == new.term
                && max(old.began_microseconds, new.began_microseconds) < min(end(old), end(new)) &+ 1_000_000
        }
        if let index {
            if eventCount(new) > eventCount(failovers[index].timeline) { failovers[index] = (new, json) }
        } else {
            failovers = (failovers + [(new, json)]).sorted { end($0.timeline) < end($1.timeline) }.suffix(Self.limit)
        }
    }
}

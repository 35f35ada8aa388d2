import ManagementFormat
import Primitives

/// Keeps failover timelines, which a node loses when it restarts, and schedules the requests for them.
struct FailoverArchive {
    private static let limit = 20
    /// The pauses between the requests after a change. A timeline grows until the first confirm.
    private static let requestDelays: [Interval] = [.milliseconds(300), .seconds(1), .seconds(3)]

    /// Oldest first.
    private(set) var timelines: [JSON] = []
    private var reportedLeaders: [[JSON?]] = []
    private var remainingDelays: ArraySlice<Interval> = []
    private var nextRequest = Instant.zero

    /// Returns true once for each request that should be made.
    mutating func isDue(after readings: [JSON], at now: Instant) -> Bool {
        let current = readings.map { [$0["node"], $0["replica"]?["term"], $0["replica"]?["leader"]] }
        if current != reportedLeaders {
            (reportedLeaders, remainingDelays, nextRequest) = (current, FailoverArchive.requestDelays[...], now)
        }
        guard now >= nextRequest else { return false }
        nextRequest = remainingDelays.popFirst().map { now + $0 } ?? .distantFuture
        return true
    }

    /// Of two versions of a timeline, the one with more events is kept.
    mutating func add(_ timeline: JSON) {
        func startTime(_ timeline: JSON) -> Double { timeline["began_microseconds"]?.double ?? 0 }
        func endTime(_ timeline: JSON) -> Double { startTime(timeline) + (timeline["total_microseconds"]?.double ?? 0) }
        func eventCount(_ timeline: JSON) -> Int {
            (timeline["lanes"]?.array ?? []).flatMap { $0["events"]?.array ?? [] }.count
        }
        // Terms repeat if the queue is deleted and declared again, so the times have to agree within a second too.
        let existingIndex = timelines.firstIndex {
            $0["term"] == timeline["term"]
                && max(startTime($0), startTime(timeline)) < min(endTime($0), endTime(timeline)) + 1e6
        }
        if let existingIndex {
            if eventCount(timeline) > eventCount(timelines[existingIndex]) { timelines[existingIndex] = timeline }
        } else {
            timelines = (timelines + [timeline]).sorted { endTime($0) < endTime($1) }.suffix(FailoverArchive.limit)
        }
    }
}

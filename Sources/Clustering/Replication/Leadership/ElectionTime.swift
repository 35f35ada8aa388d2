import Primitives

/// How long elections take under the current load. Replicas wait longer than this before they compete with a candidate.
struct ElectionTime {
    /// Longer elections are ignored, because they were interrupted by a fault and say nothing about the load.
    private static let limit = Interval.seconds(2)
    private static let estimateLifetime = Interval.milliseconds(500)

    private var estimate = Interval.zero
    private var validUntil = Instant.zero

    /// Returns the average duration of recent elections; zero if there were none.
    func value(at now: Instant) -> Interval { now < validUntil ? estimate : .zero }

    mutating func record(_ duration: Interval, now: Instant) {
        guard duration < Self.limit else { return }
        estimate = (value(at: now) * 7 + duration) / 8
        validUntil = now + Self.estimateLifetime + estimate * 2
    }
}

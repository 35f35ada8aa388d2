import Primitives

/// Decides whether a peer is *late*: silent for four of its announced intervals, though not for long enough to be
/// suspected. That only permits elections in queues whose clients wait, so the threshold is short and does not adapt.
///
/// If the peer returns before the failure timeout, those elections were needless. It is then not reported for a while,
/// and for twice as long each time that this recurs soon, as under a CPU quota.
struct Lateness: Sendable {
    private static let backoffBounds = Interval.seconds(1)...Interval.seconds(32)

    private(set) var isReported = false
    /// When the current silence becomes lateness.
    private var lateAt = Instant.distantFuture
    private var threshold = Interval.zero
    private var backoff = Interval.zero
    private var lastNeedlessAt = Instant.zero

    var deadline: Instant { isReported ? .distantFuture : max(lateAt, lastNeedlessAt + backoff) }

    /// Returns whether the peer has just become late.
    mutating func check(now: Instant) -> Bool {
        guard deadline <= now else { return false }
        isReported = true
        return true
    }

    mutating func heard(_ heartbeat: Heartbeat, now: Instant, configuration: LivenessConfiguration) {
        if lateAt <= now, now - lateAt + threshold < configuration.minimumFailureTimeout {
            let bounds = Self.backoffBounds
            backoff = now - lastNeedlessAt < backoff * 8 ? min(backoff * 2, bounds.upperBound) : bounds.lowerBound
            lastNeedlessAt = now
        }
        threshold = max(configuration.lateTimeout, heartbeat.interval * 4)
        let canBeLate = heartbeat.interval > .zero && threshold < configuration.minimumFailureTimeout
        (isReported, lateAt) = (false, canBeLate ? now + threshold : .distantFuture)
    }

    /// Starts the silence again, because this node has not been listening.
    mutating func ownDelayEnded(now: Instant) {
        if lateAt != .distantFuture && !isReported { lateAt = now + threshold }
    }
}

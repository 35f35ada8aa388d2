internal import Primitives

/// Derives a peer's failure timeout from the recent gaps between its heartbeats.
///
/// The threshold is `max(minimum, 4 intervals, mean + 6 standard deviations, 1.5 × the longest recent gap)`, capped at
/// the maximum. All arithmetic uses integer microseconds.
struct HeartbeatGapWindow: Sendable {
    private static let capacity = 128
    private static let buckets = 6

    /// A ring buffer of the recent gaps between heartbeats, in microseconds.
    private var gaps: [UInt32] = []
    private var next = 0
    private var sum: UInt64 = 0
    private var sumOfSquares: UInt64 = 0
    /// The longest heartbeat gap, in microseconds, in each of six time buckets that span the observation period.
    private var longestGaps = [UInt32](repeating: 0, count: HeartbeatGapWindow.buckets)
    /// The number of the newest time bucket, counted from the clock's zero.
    private var newestBucket: UInt64 = 0

    mutating func record(_ gap: Interval, now: Instant, configuration: LivenessConfiguration) {
        let value = UInt32(clamping: gap.nanoseconds / 1_000)
        if gaps.count < HeartbeatGapWindow.capacity {
            gaps.append(value)
        } else {
            let old = UInt64(gaps[next])
            sum -= old
            sumOfSquares -= old * old
            gaps[next] = value
        }
        next = (next + 1) % HeartbeatGapWindow.capacity
        sum += UInt64(value)
        sumOfSquares += UInt64(value) * UInt64(value)
        advance(to: now, memory: configuration.memory)
        let bucket = Int(newestBucket % UInt64(HeartbeatGapWindow.buckets))
        longestGaps[bucket] = max(longestGaps[bucket], value)
    }

    /// Records a gap that exceeded the threshold. It is recorded as the threshold itself, which raises that by only
    /// half, so that recurring freezes are still detected. Lasting jitter raises it again and again.
    mutating func recordOutage(now: Instant, configuration: LivenessConfiguration) {
        record(threshold(now: now, configuration: configuration), now: now, configuration: configuration)
    }

    /// Clears the time buckets that have expired since the last call.
    private mutating func advance(to now: Instant, memory: Interval) {
        let width = max(memory.nanoseconds / UInt64(HeartbeatGapWindow.buckets), 1)
        let bucket = now.nanoseconds / width
        guard bucket > newestBucket else { return }
        for step in 0..<min(bucket - newestBucket, UInt64(HeartbeatGapWindow.buckets)) {
            longestGaps[Int((bucket - step) % UInt64(HeartbeatGapWindow.buckets))] = 0
        }
        newestBucket = bucket
    }

    /// Returns how long the peer may be silent before it is suspected.
    mutating func threshold(now: Instant, configuration: LivenessConfiguration) -> Interval {
        advance(to: now, memory: configuration.memory)
        var micros =
            max(configuration.minimumFailureTimeout.nanoseconds, 4 * configuration.interval.nanoseconds) / 1_000
        if let largest = longestGaps.max() { micros = max(micros, UInt64(largest) * 3 / 2) }
        if gaps.count >= 16 {
            let count = UInt64(gaps.count)
            let mean = sum / count
            let square = sumOfSquares / count
            let variance = square > mean * mean ? square - mean * mean : 0
            micros = max(micros, mean + 6 * HeartbeatGapWindow.squareRoot(variance))
        }
        return Swift.min(.microseconds(micros), configuration.maximumFailureTimeout)
    }

    static func squareRoot(_ value: UInt64) -> UInt64 {
        guard value > 1 else { return value }
        var guess = UInt64(1) << UInt64((64 - value.leadingZeroBitCount + 1) / 2)
        while true {
            let better = (guess + value / guess) / 2
            if better >= guess { return guess }
            guess = better
        }
    }
}

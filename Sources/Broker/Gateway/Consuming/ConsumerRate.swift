package import Primitives

/// Measures a consumer's acknowledgement rate. It samples the consumer's counters, so it costs nothing per message.
package struct ConsumerRate: Sendable {
    private struct Sample {
        var acknowledged: UInt64 = 0
        var at = Instant.zero
    }

    private static let interval = Interval.seconds(5)

    private var olderSample = Sample()
    private var newerSample = Sample()
    private var settledCount: UInt64 = 0
    /// Acknowledgements per second, over the last five to ten seconds.
    package private(set) var rate = 0.0
    /// Since when the consumer has held messages without settling any; nil if it holds none.
    package private(set) var quietSince: Instant?

    package init() {}

    /// Takes a sample. It is called about twice a second while the consumer holds messages or its rate is not zero.
    package mutating func sample(at now: Instant, delivered: UInt64, acknowledged: UInt64, held: Int) {
        let settledCount = delivered &- UInt64(truncatingIfNeeded: held)
        if held == 0 {
            quietSince = nil
        } else if quietSince == nil || settledCount != self.settledCount {
            quietSince = now
        }
        self.settledCount = settledCount
        let current = Sample(acknowledged: acknowledged, at: now)
        if newerSample.at == .zero {
            olderSample = current
            newerSample = current
        } else if now - newerSample.at >= ConsumerRate.interval + ConsumerRate.interval {
            // The consumer was idle and not sampled, so its acknowledgements since then are recent.
            olderSample = Sample(
                acknowledged: newerSample.acknowledged,
                at: Instant(nanoseconds: now.nanoseconds - ConsumerRate.interval.nanoseconds))
            newerSample = current
        } else if now - newerSample.at >= ConsumerRate.interval {
            olderSample = newerSample
            newerSample = current
        }
        let time = max(now - olderSample.at, .seconds(1))
        rate = Double(acknowledged &- olderSample.acknowledged) * 1e9 / Double(time.nanoseconds)
    }
}

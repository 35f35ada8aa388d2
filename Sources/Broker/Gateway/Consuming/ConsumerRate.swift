package import Primitives

/// Measures a consumer's acknowledgement rate. It samples the consumer's counters, so it costs nothing per message.
package struct ConsumerRate: Sendable {
    private struct Sample {
        var acknowledged: UInt64 = 0
        var at = Instant.zero
    }

    private static let interval = Interval.seconds(5)

    private var older = Sample()
    private var newer = Sample()
    private var answered: UInt64 = 0
    /// Acknowledgements per second, over the last five to ten seconds.
    package private(set) var rate = 0.0
    /// Since when the consumer has held messages without settling any; nil if it holds none.
    package private(set) var quietSince: Instant?

    var lookahead = LookaheadRequest()

    var needsSample: Bool { rate > 0 || lookahead.limit > 0 }

    package init() {}

    /// Takes a sample. It is called about twice a second while the consumer holds messages or its rate is not zero.
    package mutating func sample(at now: Instant, delivered: UInt64, acknowledged: UInt64, held: Int) {
        let answered = delivered &- UInt64(truncatingIfNeeded: held)
        if held == 0 { quietSince = nil } else if quietSince == nil || answered != self.answered { quietSince = now }
        self.answered = answered
        let current = Sample(acknowledged: acknowledged, at: now)
        if newer.at == .zero {
            older = current
            newer = current
        } else if now - newer.at >= ConsumerRate.interval + ConsumerRate.interval {
            // The consumer was idle and not sampled, so its acknowledgements since then are recent.
            older = Sample(
                acknowledged: newer.acknowledged,
                at: Instant(nanoseconds: now.nanoseconds - ConsumerRate.interval.nanoseconds))
            newer = current
        } else if now - newer.at >= ConsumerRate.interval {
            older = newer
            newer = current
        }
        let time = max(now - older.at, .seconds(1))
        rate = Double(acknowledged &- older.acknowledged) * 1e9 / Double(time.nanoseconds)
    }
}

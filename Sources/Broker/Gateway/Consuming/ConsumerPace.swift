package import Primitives

/// How fast a consumer acknowledges. It is sampled from the consumer's counters, so it costs nothing per message.
package struct ConsumerPace: Sendable {
    private static let interval = Interval.seconds(5)

    private var older = (acknowledged: UInt64(0), at: Instant.zero)
    private var newer = (acknowledged: UInt64(0), at: Instant.zero)
    private var answered: UInt64 = 0
    /// Acknowledgements a second, over the last five to ten seconds.
    package private(set) var rate = 0.0
    /// Since when the consumer has held messages without settling any; nil if it holds none.
    package private(set) var quietSince: Instant?

    package init() {}

    /// Takes a sample. It is called about twice a second while the consumer holds messages or its rate is not zero.
    package mutating func sample(at now: Instant, delivered: UInt64, acknowledged: UInt64, held: Int) {
        let answered = delivered &- UInt64(truncatingIfNeeded: held)
        if held == 0 { quietSince = nil } else if quietSince == nil || answered != self.answered { quietSince = now }
        self.answered = answered
        if newer.at == .zero {
            (older, newer) = ((acknowledged, now), (acknowledged, now))
        } else if now - newer.at >= ConsumerPace.interval + ConsumerPace.interval {
            // The consumer was idle and not sampled, so its acknowledgements since then are recent.
            (older, newer) = (
                (newer.acknowledged, Instant(nanoseconds: now.nanoseconds - ConsumerPace.interval.nanoseconds)),
                (acknowledged, now)
            )
        } else if now - newer.at >= ConsumerPace.interval {
            (older, newer) = (newer, (acknowledged, now))
        }
        let time = max(now - older.at, .seconds(1))
        rate = Double(acknowledged &- older.acknowledged) * 1e9 / Double(time.nanoseconds)
    }
}

import Bench
package import Primitives

/// Deliveries stay within the rate and its burst. A fault can delay deliveries so that they arrive together, so the
/// rule is checked at the end, when one consumer drains a backlog.
package struct DeliveryRateRule: StormRule {
    /// Deliveries per second.
    package static let rate: UInt64 = 500
    package static let burst: UInt64 = 20
    /// The allowed difference between elapsed time in the queue's log and on the client's clock.
    private static let tolerance = Interval.milliseconds(50)

    private var drainStart: Instant?
    private var count: UInt64 = 0

    package init() {}

    package mutating func beginDrain(at now: Instant) { drainStart = now }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard let drainStart else { return nil }
        count += 1
        let elapsed = delivery.time - drainStart
        let maxDeliveries = Self.burst + (elapsed + Self.tolerance).nanoseconds * Self.rate / 1_000_000_000
        guard count > maxDeliveries else { return nil }
        return "\(count) deliveries in \(elapsed.inSeconds.fixed(3)) s, but at most \(maxDeliveries) are allowed"
    }
}

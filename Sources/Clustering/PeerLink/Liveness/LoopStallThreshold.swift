import Primitives

/// How long a peer's event loop may be late before the peer is suspected.
///
/// A loop that continues after a stall was busy, not hung. The false suspicion causes elections, whose load could stall
/// the loops again. Each such stall therefore doubles the threshold for a while.
struct LoopStallThreshold: Sendable {
    private static let factorLimit: UInt64 = 16

    private var raisedThreshold = Interval.zero
    private var raisedUntil = Instant.zero

    func value(now: Instant, configuration: LivenessConfiguration) -> Interval {
        now < raisedUntil ? raisedThreshold : configuration.loopStall
    }

    mutating func stallEnded(after length: Interval, now: Instant, configuration: LivenessConfiguration) {
        raisedThreshold = min(length, configuration.loopStall * (Self.factorLimit / 2)) * 2
        raisedUntil = now + configuration.memory
    }
}

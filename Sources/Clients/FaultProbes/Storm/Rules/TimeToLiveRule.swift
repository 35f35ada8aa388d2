import Bench
import Primitives

/// Messages are dead-lettered only on expiry, and never early.
package struct TimeToLiveRule: StormRule {
    /// The allowed drift between the broker's clock and the client's during the TTL.
    private static let tolerance = Interval.milliseconds(5)

    private let ttl: Interval

    package init(milliseconds: UInt64) { ttl = .milliseconds(milliseconds) }

    package mutating func recordDeadLetter(_ deadLetter: StormDeadLetter) -> String? {
        guard deadLetter.reason == "expired" else { return "dead-lettered as \(deadLetter.reason) instead of expired" }
        return deadLetter.age + TimeToLiveRule.tolerance < ttl
            ? "expired after \(deadLetter.age.inSeconds.fixed(3)) s, but the TTL is \(ttl.inSeconds.fixed(3)) s" : nil
    }
}

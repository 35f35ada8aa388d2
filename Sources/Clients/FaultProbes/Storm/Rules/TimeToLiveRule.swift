import Bench
import Primitives

/// Messages are dead-lettered only on expiry, and never early.
package struct TimeToLiveRule: StormRule {
    /// The allowed drift between the broker's clock and the client's during the TTL.
    private static let tolerance = Interval.milliseconds(5)

    private let life: Interval

    package init(milliseconds: UInt64) { life = .milliseconds(milliseconds) }

    package mutating func noteDeadLetter(_ letter: StormLetter) -> String? {
        guard letter.reason == "expired" else { return "dead-lettered as \(letter.reason) instead of expired" }
        return letter.age + TimeToLiveRule.tolerance < life
            ? "expired after \(letter.age.inSeconds.fixed(3)) s, but the TTL is \(life.inSeconds.fixed(3)) s" : nil
    }
}

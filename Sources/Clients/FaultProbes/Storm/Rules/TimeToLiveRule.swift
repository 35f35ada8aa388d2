import Bench
import Primitives

/// Messages die of age, and not before.
package struct TimeToLiveRule: StormRule {
    /// What the clocks of broker and client may be apart over so short a time.
    private static let tolerance = Interval.milliseconds(5)

    private let life: Interval

    package init(milliseconds: UInt64) { life = .milliseconds(milliseconds) }

    package mutating func noteDeadLetter(_ letter: StormLetter) -> String? {
        guard letter.reason == "expired" else { return "dead-lettered as \(letter.reason) instead of expired" }
        return letter.age + TimeToLiveRule.tolerance < life
            ? "expired after \(letter.age.inSeconds.fixed(3)) s, but the TTL is \(life.inSeconds.fixed(3)) s" : nil
    }
}

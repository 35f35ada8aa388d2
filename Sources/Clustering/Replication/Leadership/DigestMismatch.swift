package import Primitives

/// Tracks how long a peer's leadership digest has differed from the one that this node expects.
///
/// A leadership that ended unnoticed causes a constant difference. Queue churn causes a harmless difference that keeps
/// changing, and repeatedly comparing thousands of groups would then cost more than the churn itself.
package struct DigestMismatch: Sendable {
    /// The timeout is multiplied by this factor for a difference that keeps changing.
    private static let changingFactor: UInt64 = 20

    private var difference: UInt64 = 0
    /// When the difference took its current value.
    private var since = Instant.zero
    /// When the digests began to differ.
    private var began = Instant.zero

    package init() {}

    /// Records the latest difference, 0 for none. Returns whether the groups should be compared one by one, and
    /// restarts the timeout (`timeout`) if so.
    package mutating func lasts(_ newest: UInt64, timeout: Interval, now: Instant) -> Bool {
        if difference == 0 { began = now }
        if difference != newest { since = now }
        difference = newest
        guard newest != 0, now - since >= timeout || now - began >= timeout * DigestMismatch.changingFactor else {
            return false
        }
        since = now
        began = now
        return true
    }
}

package import Primitives

/// Tracks how long a peer's leadership digest has differed from the one that this node expects.
///
/// A leadership that ended unnoticed causes a constant difference. Queue churn causes a harmless difference that keeps
/// changing, and repeatedly comparing thousands of groups would then cost more than the churn itself.
package struct DigestMismatch: Sendable {
    /// The timeout is multiplied by this factor while the difference between the leadership digests keeps changing.
    private static let changingFactor: UInt64 = 20

    private var difference: UInt64 = 0
    /// When the difference between the two digests last changed.
    private var since = Instant.zero
    /// When the leadership digests began to differ.
    private var began = Instant.zero

    package init() {}

    /// Records the XOR of the two digests. Returns true, and restarts the timeout, if they have differed for so long
    /// that the groups' leaders should be compared one by one.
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

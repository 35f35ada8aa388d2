package import Primitives

/// For how long a peer's digest of what it leads has differed from what this node believes it to lead.
///
/// A leadership that ended unheard leaves the same difference for as long as it is not found. Where queues come and go
/// the digests differ all the time, and each time in another way: nothing is wrong then, and to compare thousands of
/// groups again and again would take more time than the queues do.
package struct DigestMismatch: Sendable {
    /// Changing differences count as one that stands after so many times the patience.
    private static let changingFactor: UInt64 = 20

    private var difference: UInt64 = 0
    /// Since when the present difference has stood.
    private var since = Instant.zero
    /// Since when there has been any.
    private var began = Instant.zero

    package init() {}

    /// Takes the newest difference, 0 for none. Says whether the groups should be compared one by one; the time begins
    /// anew then.
    package mutating func lasts(_ newest: UInt64, patience: Interval, now: Instant) -> Bool {
        if difference == 0 { began = now }
        if difference != newest { since = now }
        difference = newest
        guard newest != 0, now - since >= patience || now - began >= patience * DigestMismatch.changingFactor else {
            return false
        }
        since = now
        began = now
        return true
    }
}

package import Primitives

/// Records that need not leave with their tick. A sync costs as much as a thousand records, and nobody waits for those
/// of volatile groups: they leave with others, or after a moment.
package struct HeldRecords {
    /// Bytes of entries at which they are written.
    private static let bytesLimit = 1 << 20

    private var unhurried = 0
    /// Until when they may wait for others.
    package private(set) var until = Instant.distantFuture

    package init() {}

    package mutating func addUnhurried() { unhurried += 1 }

    /// Whether all `count` records that were not written yet stay for another tick; if not, they count as gone.
    package mutating func holds(_ count: Int, bytes: Int, now: Instant, delay: Interval) -> Bool {
        if count == unhurried && bytes < HeldRecords.bytesLimit {
            if until == .distantFuture { until = now + delay }
            if now < until { return true }
        }
        self = HeldRecords()
        return false
    }
}

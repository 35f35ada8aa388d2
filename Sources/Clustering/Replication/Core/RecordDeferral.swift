package import Primitives

/// Defers the records of volatile (non-durable) groups until other records are written or a delay has passed. Nothing
/// waits for these records, and a sync costs as much as writing a thousand of them.
package struct RecordDeferral {
    /// Deferred records are written once their entries reach this size.
    private static let bytesLimit = 1 << 20

    private var deferrableCount = 0
    package private(set) var until = Instant.distantFuture

    package init() {}

    package mutating func addDeferrable() { deferrableCount += 1 }

    /// Returns whether all `count` unwritten records can wait for a later tick. If not, the caller must write them.
    package mutating func holds(_ count: Int, bytes: Int, now: Instant, delay: Interval) -> Bool {
        if count == deferrableCount && bytes < RecordDeferral.bytesLimit {
            if until == .distantFuture { until = now + delay }
            if now < until { return true }
        }
        self = RecordDeferral()
        return false
    }
}

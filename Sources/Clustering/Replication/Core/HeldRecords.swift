package import Primitives

/// Defers the records of volatile (non-durable) groups until other records are written or a delay has passed. Nothing
/// waits for these records, and a sync costs as much as writing a thousand of them. During an election it also
/// *gathers* other records for a moment, so that they share a sync.
package struct HeldRecords {
    /// Deferred records are written once their entries reach this size.
    private static let bytesLimit = 1 << 20

    private var deferrable = 0
    package private(set) var until = Instant.distantFuture
    private(set) var isGathering = false

    package init() {}

    /// Keeps a slow, idle disk from syncing an election's record alone. The votes of other groups, and the commands
    /// that clients resend to a new leader, follow within a round trip, and would have to wait for the next sync.
    mutating func gatherElection(writeTime: Interval, now: Instant) {
        let delay = min(writeTime / 12, .milliseconds(3))
        guard delay >= .microseconds(300) else { return }
        until = min(until, now + delay)
        isGathering = true
    }

    package mutating func addDeferrable() { deferrable += 1 }

    /// Returns whether all `count` unwritten records can wait for a later tick. If not, the caller must write them.
    package mutating func holds(_ count: Int, bytes: Int, now: Instant, delay: Interval) -> Bool {
        if (isGathering || count == deferrable) && bytes < HeldRecords.bytesLimit {
            if until == .distantFuture { until = now + delay }
            if now < until { return true }
        }
        self = HeldRecords()
        return false
    }
}

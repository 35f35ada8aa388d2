package import Primitives

/// Decides how long the log writer waits for more to write before it syncs.
///
/// An idle log syncs immediately. At high rates, syncs and wake-ups cost more than the bytes, so the writer waits for a
/// larger batch: until 128 KiB are queued, or for a quarter of the recent commit latency, at most 300 µs. It does not
/// wait if each submission arrives only after the previous one completed, because the batch would not grow.
package struct SyncPacer: Sendable {
    /// Mean interval between syncs under which the log counts as busy: about 1,500 a second.
    package static let busyInterval = Interval.microseconds(667)
    /// The number of queued bytes that ends the wait.
    package static let enoughBytes = 128 << 10
    package static let longestWait = Interval.microseconds(300)
    /// The mean number of submissions per round, in units of 1/256, from which waiting is likely to collect more.
    static let enoughSubmissions = 320

    // Moving averages over about 16 syncs. A gap is capped at 11 ms; one such gap makes the log count as idle.
    private static let weight: UInt64 = 16
    private static let longestGap = Interval.milliseconds(11)
    private var meanInterval = longestGap.nanoseconds
    private var meanLatency: UInt64 = 0
    private var meanSubmissions = 256
    private var lastSync: Instant?

    package init() {}

    /// Records a sync that ended at `now`. `latency` is measured from its oldest submission.
    package mutating func synced(at now: Instant, latency: Interval) {
        if let lastSync {
            let gap = min(now - lastSync, SyncPacer.longestGap).nanoseconds
            meanInterval = (meanInterval * (SyncPacer.weight - 1) + gap) / SyncPacer.weight
        }
        meanLatency = (meanLatency * (SyncPacer.weight - 1) + latency.nanoseconds) / SyncPacer.weight
        lastSync = now
    }

    /// Records how many submissions were written together.
    package mutating func record(submissions count: Int) {
        meanSubmissions += (min(count, 64) * 256 - meanSubmissions) / Int(SyncPacer.weight)
    }

    /// Returns how long to wait for more submissions when `bytes` are queued.
    package func wait(at now: Instant, bytes: Int) -> Interval {
        guard bytes < SyncPacer.enoughBytes, let lastSync, now - lastSync < SyncPacer.longestGap,
            meanInterval < SyncPacer.busyInterval.nanoseconds, meanSubmissions >= SyncPacer.enoughSubmissions
        else { return .zero }
        return min(Interval(nanoseconds: meanLatency / 4), SyncPacer.longestWait)
    }
}

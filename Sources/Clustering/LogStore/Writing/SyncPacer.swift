package import Primitives

/// Decides how long the log writer waits for more to write before it syncs.
///
/// An idle log syncs immediately. At high rates, syncs and wake-ups cost more than the bytes, so the writer waits for a
/// larger batch: until 128 KiB are queued, or for a quarter of the recent commit latency, at most 300 µs. It does not
/// wait if each submission arrives only after the previous one completed, because the batch would not grow.
package struct SyncPacer: Sendable {
    /// Mean interval between syncs under which the log counts as busy: about 1,500 a second.
    package static let busyInterval = Interval.microseconds(667)
    /// The number of queued bytes at which the log writer stops waiting for a larger batch.
    package static let enoughBytes = 128 << 10
    package static let longestWait = Interval.microseconds(300)
    /// Delaying a sync pays off only if batches average at least 1.25 write requests. The unit is 1/256 of a request.
    static let enoughSubmissions = 320

    // The moving averages span about 16 syncs. The time between syncs is capped at 11 ms, which counts as idle.
    private static let weight: UInt64 = 16
    private static let longestGap = Interval.milliseconds(11)
    private var meanInterval = longestGap.nanoseconds
    private var meanLatency: UInt64 = 0
    private var meanSubmissions = 256
    private var lastSync: Instant?

    package init() {}

    /// Records a sync that ended at `now`. `latency` is how long the oldest write request in its batch waited.
    package mutating func synced(at now: Instant, latency: Interval) {
        if let lastSync {
            let gap = min(now - lastSync, SyncPacer.longestGap).nanoseconds
            meanInterval = (meanInterval * (SyncPacer.weight - 1) + gap) / SyncPacer.weight
        }
        meanLatency = (meanLatency * (SyncPacer.weight - 1) + latency.nanoseconds) / SyncPacer.weight
        lastSync = now
    }

    /// Records how many write requests were batched together.
    package mutating func record(submissions count: Int) {
        meanSubmissions += (min(count, 64) * 256 - meanSubmissions) / Int(SyncPacer.weight)
    }

    /// Returns how long to delay the next sync to collect a larger batch, given that `bytes` are already queued.
    package func wait(at now: Instant, bytes: Int) -> Interval {
        guard bytes < SyncPacer.enoughBytes, let lastSync, now - lastSync < SyncPacer.longestGap,
            meanInterval < SyncPacer.busyInterval.nanoseconds, meanSubmissions >= SyncPacer.enoughSubmissions
        else { return .zero }
        return min(Interval(nanoseconds: meanLatency / 4), SyncPacer.longestWait)
    }
}

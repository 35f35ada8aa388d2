import LogStore
import Logging
import Primitives

/// Logs the failed writes and syncs of all threads, in at most one line every ten seconds.
struct WriteFailureLog {
    private static let interval = Interval.seconds(10)

    private var loggedCount: UInt64 = 0
    private var nextLogAt = Instant.zero

    mutating func logNewFailures(_ failures: WriteFailures, now: Instant, to logger: Logger) {
        guard failures.count > loggedCount, now >= nextLogAt, let last = failures.last else { return }
        logger.warning(
            "a write to the data directory failed: \(last)", metadata: ["failures": "\(failures.count - loggedCount)"])
        (loggedCount, nextLogAt) = (failures.count, now + Self.interval)
    }
}

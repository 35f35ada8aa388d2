import LogStore
import Logging
import Primitives

/// Logs the failed writes and syncs of all threads, in at most one line every ten seconds.
struct WriteFailureLog {
    private static let interval = Interval.seconds(10)

    private var logged: UInt64 = 0
    private var nextLine = Instant.zero

    mutating func review(_ failures: WriteFailures, now: Instant, to logger: Logger) {
        guard failures.count > logged, now >= nextLine, let last = failures.last else { return }
        logger.warning(
            "a write to the data directory failed: \(last)", metadata: ["failures": "\(failures.count - logged)"])
        (logged, nextLine) = (failures.count, now + Self.interval)
    }
}

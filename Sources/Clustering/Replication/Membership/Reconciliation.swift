import Primitives

/// The state of a membership change, which lasts no longer than the leadership.
struct Reconciliation {
    private(set) var isRunning = false
    /// Whether the leader has yet to start replicating to nodes that have new data directories.
    private var needsFirstAppend = false
    private var reportedRevision: UInt64 = 0
    private var nextReport = Instant.zero

    mutating func begin() { (isRunning, needsFirstAppend) = (true, true) }
    mutating func end() { isRunning = false }

    mutating func takeFirstAppend() -> Bool {
        defer { needsFirstAppend = false }
        return needsFirstAppend
    }

    /// Returns whether the end of the change is to be reported now: at first, and then again after each timeout.
    mutating func takeReport(of revision: UInt64, timeout: Interval, now: Instant) -> Bool {
        guard reportedRevision != revision || now >= nextReport else { return false }
        (reportedRevision, nextReport) = (revision, now + timeout)
        return true
    }
}

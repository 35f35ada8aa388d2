import Primitives

/// The messages from streams that a connection has written and its socket has not accepted yet.
struct UnreadRecords {
    /// A connection with fewer unread bytes than this is not closed as stalled.
    private static let minBytes = 64 << 10
    /// How long a client may read nothing while the node needs the memory.
    private static let timeout = Interval.seconds(10)

    /// An upper bound of their size.
    private(set) var bytes = 0
    /// The offset in the connection's output at which the last one ends.
    private var end = 0
    /// How much of the output the socket had accepted at the last check, and when that last grew.
    private var acceptedBytes = 0
    private var lastProgress = Instant.zero

    mutating func add(_ range: Range<Int>, now: Instant) {
        if bytes == 0 { lastProgress = now }
        bytes += range.count
        end = range.upperBound
    }

    mutating func noteAccepted(_ total: Int, now: Instant) {
        if total > acceptedBytes {
            acceptedBytes = total
            lastProgress = now
        }
        bytes = max(0, min(bytes, end - total))
    }

    func isStalled(now: Instant) -> Bool {
        bytes >= UnreadRecords.minBytes && now - lastProgress > UnreadRecords.timeout
    }
}

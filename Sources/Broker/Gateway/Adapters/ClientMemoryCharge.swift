import Primitives

/// The bytes that one connection counts towards the ``ClientBudget``, and whether its client is reading.
struct ClientMemoryCharge {
    /// Fewer bytes than this do not justify querying the socket. Nor do they count as progress: they may be heartbeats.
    private static let minSignificantBytes = 16 << 10
    /// How long a client may read nothing while the node needs the memory.
    private static let timeout = Interval.seconds(10)

    private(set) var bytes = 0
    private(set) var hasUnread = false
    private var pendingChange = 0
    /// How much of the output the socket had accepted at the last progress, and when that was.
    private var acceptedBytes = 0
    private var lastProgress = Instant.zero

    @inline(__always)
    mutating func isOutdated(after change: Int) -> Bool {
        pendingChange &+= change
        return pendingChange.magnitude >= ClientMemoryCharge.minSignificantBytes
    }

    /// - Parameters:
    ///   - ownBytes: the bytes that are buffered for this connection alone.
    ///   - unread: the bytes of unsent output, including bodies shared with other connections.
    mutating func update(ownBytes: Int, unread: Int, accepted totalAccepted: Int, now: Instant) {
        if !hasUnread || totalAccepted - acceptedBytes >= ClientMemoryCharge.minSignificantBytes {
            acceptedBytes = totalAccepted
            lastProgress = now
        }
        hasUnread = unread >= ClientMemoryCharge.minSignificantBytes
        // The budget recounts only connections with a nonzero charge.
        bytes = ownBytes == 0 && hasUnread ? 1 : ownBytes
        pendingChange = 0
    }

    func isStalled(now: Instant) -> Bool { hasUnread && now - lastProgress > ClientMemoryCharge.timeout }
}

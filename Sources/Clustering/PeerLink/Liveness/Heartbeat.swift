package import Primitives

/// The status that a node sends to each peer every interval, on a dedicated connection.
///
/// Later versions append fields; a decoder ignores what follows the ones it knows.
package struct Heartbeat: Hashable, Sendable {
    package var node: NodeID
    /// The sender's start counter, which identifies its process.
    package var incarnation: Incarnation
    /// Rises with each heartbeat of the sender's process. A receiver may see gaps.
    package var sequence: UInt64
    /// The sender's monotonic clock; comparable only with other heartbeats of the same incarnation.
    package var sentAt: Instant
    /// Age of the sender's oldest unfinished fdatasync; zero when none is under way.
    package var pendingSyncTime: Interval
    /// How long the sender's slowest event loop has been unresponsive; zero if all loops respond.
    package var loopStallTime: Interval
    /// Digest of the groups that the sender leads and this peer follows, with their terms.
    package var digest: UInt64
    /// The number of the sender's last durable log frame, or 0 if there is none.
    package var frame: UInt64
    /// The sender's wall clock time.
    package var wall: WallTime
    /// The sender's `cluster.failure_timeout`.
    package var failureTimeout: Interval
    /// The time until the sender's next heartbeat; zero from release 0.5.0.
    package var interval: Interval

    package init(
        node: NodeID, incarnation: Incarnation, sequence: UInt64, sentAt: Instant, pendingSyncTime: Interval = .zero,
        loopStallTime: Interval = .zero, digest: UInt64 = 0, frame: UInt64 = 0,
        wall: WallTime = .zero, failureTimeout: Interval = .zero, interval: Interval = .zero
    ) {
        self.node = node
        self.incarnation = incarnation
        self.sequence = sequence
        self.sentAt = sentAt
        self.pendingSyncTime = pendingSyncTime
        self.loopStallTime = loopStallTime
        self.digest = digest
        self.frame = frame
        self.wall = wall
        self.failureTimeout = failureTimeout
        self.interval = interval
    }

    package func encode(into writer: inout ByteWriter) {
        writer.write(node.rawValue)
        writer.write(incarnation.rawValue)
        writer.write(sequence)
        writer.write(sentAt.nanoseconds)
        writer.write(pendingSyncTime.nanoseconds)
        writer.write(loopStallTime.nanoseconds)
        writer.write(digest)
        writer.write(frame)
        writer.write(wall.milliseconds)
        writer.write(failureTimeout.nanoseconds)
        writer.write(UInt32(clamping: interval.nanoseconds))
    }

    /// - Throws: `DecodingFailure` if a required field is missing.
    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        node = NodeID(try reader.read())
        incarnation = Incarnation(try reader.read())
        sequence = try reader.read()
        sentAt = Instant(nanoseconds: try reader.read())
        pendingSyncTime = Interval(nanoseconds: try reader.read())
        loopStallTime = Interval(nanoseconds: try reader.read())
        digest = try reader.read()
        frame = try reader.read(UInt64.self)
        wall = WallTime(milliseconds: try reader.read())
        failureTimeout = Interval(nanoseconds: try reader.read())
        interval = reader.isAtEnd ? .zero : Interval(nanoseconds: UInt64(try reader.read(UInt32.self)))
    }
}

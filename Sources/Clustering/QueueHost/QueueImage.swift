package import Primitives
import QuorumQueue

/// The answer to a request for an image.
package enum QueueImageAnswer: Sendable {
    /// The image is there, with so many messages.
    case opened(UInt64, messages: Int)
    case part(QueueImagePart)
    /// The part cannot be read now.
    case unreadable
    /// This node does not lead the queue, or has the image no more.
    case gone
}

/// Messages of an image.
package struct QueueImagePart: Sendable {
    /// A message as the queue keeps it.
    package struct Message: Sendable {
        package let body: Bytes
        /// See `LiveRange.due`.
        package let due: WallTime
    }

    /// In the order in which they were published.
    package var messages: [Message] = []
    /// Where the next part begins; nil behind the last.
    package var next: Int?
}

/// The messages of a queue as they were at one moment. While somebody reads it, the queue goes on, and no snapshot of
/// this replica gives up the entries that hold them.
struct QueueImage {
    /// The ID of the request that this part answers.
    let id: UInt64
    let ranges: [LiveRange]
    /// Bytes of the replica's log when it was taken.
    let logSize: Int
    var lastUse: Instant
    var reading: Reading?

    struct Reading {
        var requestID: UInt64
        /// The number of the read; nil before it begins.
        var read: UInt64?
        var ranges: Range<Int>
        /// The entries that were in memory.
        var entries: [LogIndex: Entry]
    }

    /// An image that nobody has read from for so long is given up.
    static let idleTimeout = Interval.seconds(30)
    /// An image is given up when the log has grown by so many bytes since: a slow reader must not fill the disk.
    static let growthLimit = 4 << 30
    /// Bytes of entries in one part, and one entry.
    static let partSize = 1 << 20
}

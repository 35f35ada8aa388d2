import LogStore
package import Primitives
import QuorumQueue

package enum QueueImageAnswer: Sendable {
    /// The new image's ID, its number of messages, and the end of the queue's pause if it is paused.
    case opened(UInt64, messages: Int, pausedUntil: WallTime?)
    case part(QueueImagePart)
    case unreadable
    /// This node does not lead the queue, or no longer has the image.
    case gone
}

package struct QueueImagePart: Sendable {
    /// A message in its stored format.
    package struct Message: Sendable {
        package let body: Bytes
        /// The earliest delivery time; zero if the message is not delayed.
        package let due: WallTime
    }

    /// The messages, in the order of `QueueMachine.liveRanges`.
    package var messages: [Message] = []
    /// Where the next part begins; nil after the last part.
    package var next: Int?
}

/// A point-in-time view of a queue's messages. The queue keeps running while the image is read, and this replica's
/// snapshots do not release the entries that hold those messages.
struct QueueImage {
    let id: UInt64
    let ranges: [LiveRange]
    /// The size in bytes of the replica's log when the image was taken.
    let logSize: Int
    var lastUse: Instant
    var reading: Reading?

    struct Reading {
        var requestID: UInt64
        /// The ID of the disk read; nil before it begins.
        var read: UInt64?
        var ranges: Range<Int>
        /// The entries that were in memory.
        var entries: [LogIndex: Entry]
        /// The bodies of messages that replaced jobs. They are out of log order, so they are read without their
        /// entries.
        var replacements = ScatteredBodies()
    }

    /// An image that is not read for this long is discarded.
    static let idleTimeout = Interval.seconds(30)
    /// An image is discarded once the log has grown by this many bytes, so that a slow reader cannot fill the disk.
    static let growthLimit = 4 << 30
    /// The bytes of entries in one part. The last entry may exceed this limit.
    static let partSize = 1 << 20
    /// The maximum number of job replacements whose bodies one part reads individually.
    static let replacementLimit = 4_096
}

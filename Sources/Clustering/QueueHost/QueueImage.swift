import LogStore
package import Primitives
import QuorumQueue

package enum QueueImageAnswer: Sendable {
    /// The ID of a hold that has taken effect.
    case held(UInt64)
    case opened(OpenedImage)
    case part(QueueImagePart)
    case unreadable
    /// This node does not lead the queue, or no longer has the image.
    case gone
}

package struct OpenedImage: Sendable {
    package let id: UInt64
    package let messageCount: Int
    /// The end of the queue's pause; nil unless it is paused.
    package let pausedUntil: WallTime?
    /// Whether the hold that the request named has lasted until the image was taken.
    package let isHeld: Bool
    /// For at least this long, no operator's move has taken a message out of the queue.
    package let millisecondsSinceMove: UInt64
    /// The same for dead letters, delays and links.
    package let millisecondsSinceForwarding: UInt64
    package let isForwarding: Bool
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
    /// The milliseconds by which the due times in `ranges` are ahead of the cluster's clock.
    let clockLead: UInt64
    var lastUse: Instant
    var reading: Reading?
    /// Whether its last part has been read. It is then kept only for a repetition of that request.
    var isRead = false

    var expiry: Instant { lastUse + (isRead ? .seconds(2) : QueueImage.idleTimeout) }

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

import LogStore
import Primitives
package import QuorumQueue

/// Asks a queue's leader for the next messages of a `MessageScan`.
package struct ScanChunkRequest: Sendable {
    enum Subject {
        case range(after: MessageID)
        /// Lists messages by their place in the delivery order; see `PlaceListing`.
        case places(after: MessageID)
        /// `hasMore` is true if the scan will request further IDs.
        case ids([MessageID], hasMore: Bool)
        case job(JobKey)
        /// Only the IDs of the next deliveries.
        case deliveryOrder
    }

    var state: MessageStatus
    var subject: Subject
    var end: MessageID?
    /// The maximum number of messages; at least 1.
    var limit: Int
    /// Whether a quorum must confirm the leader first. Later chunks need no check: the same replica only gets newer.
    var isFirst: Bool
}

package enum ScanChunkAnswer: Sendable {
    case chunk(ScanChunk)
    /// A log entry is damaged or has just been moved by compaction. The ID is that of the chunk's first message.
    case unreadable(MessageID)
    case notLeader
}

/// One chunk of a message scan: some messages with their log entries. It shares no mutable state with the queue, so any
/// thread can examine it.
package struct ScanChunk: Sendable {
    /// These limits bound the work in one tick of the shard. The last entry may exceed the size.
    static let messageLimit = 4_096
    static let entryLimit = 512
    static let sizeLimit = 1 << 20

    var ranges: [ListedRange] = []
    var entries: [LogIndex: Entry] = [:]
    /// The bodies of messages that replaced jobs. They are out of log order, so they are read without their entries.
    var replacements = ScatteredBodies()
    var annotations: [MessageID: [Annotation]] = [:]
    /// The places that these messages have inherited from replaced jobs; nil if no message in the queue has one.
    var places: [MessageID: MessageID]?
    /// The ID after which the next chunk begins; nil for the last chunk.
    var next: MessageID?
    var end: MessageID
    var total: Int
    /// The queue's time, and the milliseconds by which it is ahead of the cluster's clock.
    var time: WallTime
    var clockLead: UInt64
}

extension ListedRange {
    func id(at ordinal: Int) -> MessageID { MessageID(index: index, ordinal: UInt16(ordinal)) }

    var firstID: MessageID { id(at: ordinals.lowerBound) }
}

extension MessageID {
    /// The highest ID that a message of this message's log entry can have.
    package var endOfEntry: MessageID { MessageID(index: index, ordinal: UInt16(EntryHeader.commandLimit - 1)) }
}

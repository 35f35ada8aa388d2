import LogStore
import Primitives
package import QuorumQueue

/// Asks a queue's leader for the next messages of a `MessageScan`.
package struct PieceRequest: Sendable {
    enum Subject {
        case range(after: MessageID)
        /// See `PlaceListing`.
        case places(after: MessageID)
        /// `hasMore` says that the scan has further IDs to ask for.
        case ids([MessageID], hasMore: Bool)
        case job(JobKey)
        /// Only the IDs of the next deliveries.
        case deliveryOrder
    }

    var state: MessageStatus
    var subject: Subject
    var end: MessageID?
    /// The most messages; at least 1.
    var limit: Int
    /// Whether a quorum has to confirm the leader first. Later pieces come from the same replica, and so are newer.
    var isFirst: Bool
}

package enum PieceAnswer: Sendable {
    case piece(QueuePiece)
    /// An entry is damaged or has just been relocated. The ID is that of the piece's first message.
    case unreadable(MessageID)
    case notLeader
}

/// Some messages of a queue with their log entries. It shares no mutable state with the queue, so any thread can
/// examine it.
package struct QueuePiece: Sendable {
    /// These limits bound the work in one turn of the shard. The last entry may exceed the size.
    static let messageLimit = 4_096
    static let entryLimit = 512
    static let sizeLimit = 1 << 20

    var ranges: [ListedRange] = []
    var entries: [LogIndex: Entry] = [:]
    /// The replacements of jobs that were read without their entries.
    var heirs = ScatteredBodies()
    var annotations: [MessageID: [Annotation]] = [:]
    /// The places that the piece's messages have inherited; nil if no message of the queue has one.
    var places: [MessageID: MessageID]?
    /// The ID after which the next piece begins; nil for the last piece.
    var next: MessageID?
    var end: MessageID
    var total: Int
    var time: WallTime
}

extension ListedRange {
    func id(at ordinal: Int) -> MessageID { MessageID(index: index, ordinal: UInt16(ordinal)) }

    var firstID: MessageID { id(at: ordinals.lowerBound) }
}

extension MessageID {
    /// The highest ID that a message of this message's log entry can have.
    package var endOfEntry: MessageID { MessageID(index: index, ordinal: UInt16(EntryHeader.commandLimit - 1)) }
}

import Primitives
import QuorumQueue

/// The model's state of a queue's job keys and edited messages.
struct JobRecords {
    /// The last message that took a key.
    struct Owner {
        let position: UInt64
        let rememberedUntil: UInt64
        var wasDelivered = false
    }

    /// An effect of an entry that `QueueChecker` handles. Messages are identified by their numbers.
    enum Event {
        case published(MessageStamp, JobHeader?)
        /// The message no longer has to arrive in its publisher's order.
        case displaced(UInt64)
        case reserved(UInt64, destination: GroupID)
        case moved(UInt64)
        /// A numbered move has ended with the message in its source.
        case returned(UInt64)
        case reached(CoveragePoint)
    }

    var isUsed = false
    var owners: [JobKey: Owner] = [:]
    var removals = RemovalCounts()
    /// The messages that were deleted or purged, and not stored again since. The queue has no move receipt for them.
    var deletedMessages: Set<UInt64> = []
    var refusedMoves: Set<PublishingID> = []
    var events: [Event] = []
    /// The positions of delayed messages that were released after their time. The next entry makes them ready.
    var overdue: [UInt64] = []
    private(set) var stamps: [UInt64: MessageStamp] = [:]
    /// The status of each position, at the start and after each entry that changed one.
    var statuses: [[UInt64: MessageStatus]] = [[:]]

    mutating func notePublish(_ stamp: MessageStamp, _ header: JobHeader?, at position: UInt64) {
        stamps[position] = stamp
        events.append(.published(stamp, header))
    }

    mutating func noteDelivery(of key: JobKey, at position: UInt64) {
        if owners[key]?.position == position { owners[key]?.wasDelivered = true }
    }
}

extension RemovalCounts {
    /// The messages that were discarded because a key was taken or remembered.
    var keyMatches: UInt64 { duplicates + replaced + cancelled }
    var ofSingleMessages: [UInt64] { [duplicates, replaced, cancelled, cancellations, removed, moved] }
}

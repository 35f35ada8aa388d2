public import Primitives

/// Consecutive messages of one entry that a queue still needs.
public struct LiveRange: Hashable, Sendable {
    /// The entry that enqueued them.
    public let index: LogIndex
    /// The first message's ordinal within the entry.
    public let firstOrdinal: UInt16
    /// At least 1.
    public let count: UInt16
    /// The earliest time at which the messages may be delivered; zero if they are not delayed.
    public let due: WallTime

    /// The messages' ordinals within the entry.
    public var ordinals: Range<Int> { Int(firstOrdinal)..<Int(firstOrdinal) + Int(count) }
}

extension QueueMachine {
    /// All messages that the queue still needs, whoever holds them, in the order in which they were published. Costs
    /// time and memory in proportion to the entries that they came in.
    public var liveRanges: [LiveRange] {
        let dues = Dictionary(
            delayed.unordered.map { ($0.run.first.messageID, $0.due) }, uniquingKeysWith: { first, _ in first })
        var found: [LiveRange] = []
        forEachLive { index, ordinals in
            let first = UInt16(truncatingIfNeeded: ordinals.lowerBound)
            let due = dues.isEmpty ? nil : dues[MessageID(index: index, ordinal: first)]
            found.append(
                LiveRange(
                    index: index, firstOrdinal: first, count: UInt16(truncatingIfNeeded: ordinals.count),
                    due: WallTime(milliseconds: due ?? 0)))
        }
        found.sort { ($0.index, $0.firstOrdinal) < ($1.index, $1.firstOrdinal) }
        return found
    }
}

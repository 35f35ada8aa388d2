public import Primitives

/// Consecutive messages of one log entry that are still in the queue.
public struct LiveRange: Hashable, Sendable {
    /// The index of the log entry that enqueued the messages.
    public let index: LogIndex
    /// The number of the first message within its log entry, from 0.
    public let firstOrdinal: UInt16
    /// The number of messages; at least 1.
    public let count: UInt16
    /// The earliest time at which the messages may be delivered; zero if they are not delayed.
    public let due: WallTime
    /// The position in the delivery order that this message has inherited from the job that it replaced, if any.
    public var place: MessageID?

    public var firstID: MessageID { MessageID(index: index, ordinal: firstOrdinal) }

    /// The numbers of the messages within their log entry, from 0.
    public var ordinals: Range<Int> { Int(firstOrdinal)..<Int(firstOrdinal) + Int(count) }
}

extension QueueMachine {
    /// All messages that are still in the queue, including unsettled ones, ordered by `place` or else by ID. Takes time
    /// and memory in proportion to the number of log entries that contain them.
    public var liveRanges: [LiveRange] {
        var dueTimes: [MessageID: UInt64] = [:]
        backlog.delayed.runs.forEachItem { dueTimes[$0.run.first.messageID] = $0.rank }
        backlog.reserved.all.forEach {
            if $0.message.status == .delayed { dueTimes[$0.position.messageID] = $0.message.due }
        }
        var ranges: [LiveRange] = []
        // Interleaved groups yield one range per message. Merge the ranges of each entry to keep the result small.
        var bitmaps: [LogIndex: [UInt64]] = [:]
        forEachLive { index, ordinals in
            let first = UInt16(truncatingIfNeeded: ordinals.lowerBound)
            let due = dueTimes.isEmpty ? nil : dueTimes[MessageID(index: index, ordinal: first)]
            guard due != nil || !backlog.ready.hasGroups else {
                return setBits(ordinals, in: &bitmaps[index, default: []])
            }
            ranges.append(
                LiveRange(
                    index: index, firstOrdinal: first, count: UInt16(truncatingIfNeeded: ordinals.count),
                    due: WallTime(milliseconds: due ?? 0)))
        }
        for (index, words) in bitmaps {
            var start = 0
            for end in 0...words.count * 64 where end / 64 == words.count || words[end / 64] >> (end % 64) & 1 == 0 {
                if end > start {
                    ranges.append(
                        LiveRange(index: index, firstOrdinal: UInt16(start), count: UInt16(end - start), due: .zero))
                }
                start = end + 1
            }
        }
        if backlog.hasInheritedPlaces {
            let unsplitRanges = ranges
            ranges = []
            for range in unsplitRanges {
                backlog.ready.places.split(range.ordinals, of: range.index) { ordinals, place in
                    ranges.append(
                        LiveRange(
                            index: range.index, firstOrdinal: UInt16(ordinals.lowerBound),
                            count: UInt16(ordinals.count), due: range.due, place: place?.messageID))
                }
            }
        }
        ranges.sort { $0.place ?? $0.firstID < $1.place ?? $1.firstID }
        return ranges
    }
}

private func setBits(_ ordinals: Range<Int>, in words: inout [UInt64]) {
    while words.count * 64 < ordinals.upperBound { words.append(0) }
    for ordinal in ordinals { words[ordinal / 64] |= 1 << (ordinal % 64) }
}

public import Primitives

extension QueueMachine {
    /// The indices of the log entries with messages that are still in the queue, as ascending, non-adjacent ranges.
    /// Takes time in proportion to the number of runs of consecutive messages.
    public var liveIndices: [ClosedRange<LogIndex>] {
        var mergedRanges: [ClosedRange<LogIndex>] = []
        func add(_ first: LogIndex, _ last: LogIndex) {
            if let range = mergedRanges.last, first <= range.upperBound.next {
                mergedRanges[mergedRanges.count - 1] = range.lowerBound...max(last, range.upperBound)
            } else {
                mergedRanges.append(first...last)
            }
        }
        var entries: [ClosedRange<LogIndex>] = nonFreshRanges.map { span in
            let index = Position(rawValue: span.lowerBound).index
            return index...index
        }
        let nonFreshCount = entries.count
        backlog.ready.forEachLevel { _, fresh in
            fresh.forEachRun { first, count, _ in entries.append(first.index...first.index + UInt64(count) - 1) }
        }
        if backlog.ready.hasGroups { entries += backlog.ready.groups.positions.entries }
        // With one priority the ranges are usually sorted already, as delivered messages are older than the backlog.
        let isSorted =
            nonFreshCount == 0 || entries.count == nonFreshCount
            || entries[nonFreshCount - 1].lowerBound <= entries[nonFreshCount].lowerBound
        if !isSorted || !backlog.ready.otherLevels.isEmpty || backlog.ready.hasGroups {
            entries.sort { $0.lowerBound < $1.lowerBound }
        }
        for range in entries { add(range.lowerBound, range.upperBound) }
        return mergedRanges
    }

    /// The log positions of all staged, requeued, unsettled, delayed, reserved and dead-lettered messages, ascending.
    /// Each range lies within one entry.
    var nonFreshRanges: [Range<UInt64>] {
        var ranges: [Range<UInt64>] = []
        func add(_ run: MessageRun) {
            ranges.append(run.first.rawValue..<run.first.advanced(by: Int(run.count)).rawValue)
        }
        backlog.ready.returned.forEach(add)
        if backlog.ready.hasGroups { backlog.ready.groups.returned.forEach(add) }
        backlog.delayed.forEach(add)
        backlog.reserved.forEach(add)
        backlog.deadLetters.forEach(add)
        for transaction in stagedTransactions { for part in transaction.parts { add(part.messages) } }
        for session in sessions {
            for consumer in session.consumers { consumers[Int(consumer.slot)].unsettled.forEach { add($0.messages) } }
        }
        ranges.sort { $0.lowerBound < $1.lowerBound }
        return ranges
    }
}

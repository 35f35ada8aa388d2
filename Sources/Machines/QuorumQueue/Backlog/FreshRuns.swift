import Primitives

/// Messages that were never delivered, in log order and run-length encoded. A series of log entries with the same
/// message count takes 16 bytes. If expiry times or lengths are tracked, each series of equal values takes 32 more.
///
/// To remove a message from the middle, it and all older messages first move to `spans`, at 48 bytes per series. No
/// message moves twice, and a queue that removes only from the front never uses `spans`.
struct FreshRuns: Sendable {
    private typealias Run = EntrySpan

    /// The oldest messages, which are not in `runs` and `states`.
    private(set) var spans = FreshSpans()
    /// The messages in log order, run-length encoded. No run is empty or extends past its log entry's last message.
    private var runs = Ring<Run>()
    private(set) var states = StateRuns()
    private(set) var count = 0

    /// Appends messages of one entry. They must follow all previously added messages in log order.
    mutating func append(_ first: Position, count addedCount: Int, state: MessageState = .plain) {
        states.append(state, count: addedCount, after: count &- spans.count)
        count += addedCount
        guard let last = runs.last else { return runs.append(Run(first: first, entries: 1, count: UInt16(addedCount))) }
        let lastEntry = last.first.advanced(entries: last.entries - 1)
        if lastEntry.index == first.index && lastEntry.advanced(by: Int(last.count)) == first {
            runs.popLast()
            if last.entries > 1 { runs.append(Run(first: last.first, entries: last.entries - 1, count: last.count)) }
            appendMerging(Run(first: lastEntry, entries: 1, count: last.count + UInt16(addedCount)))
        } else {
            appendMerging(Run(first: first, entries: 1, count: UInt16(addedCount)))
        }
    }

    mutating func averageLengths() -> Int { states.averageLengths() }

    /// Appends one log entry's messages. If they lie at the same offsets as those of the previous entry, both entries
    /// share one element of `runs`.
    private mutating func appendMerging(_ run: Run) {
        if var last = runs.last, last.count == run.count, last.entries < .max,
            last.first.advanced(entries: last.entries) == run.first
        {
            last.entries += 1
            runs[runs.count - 1] = last
        } else {
            runs.append(run)
        }
    }

    /// Removes up to `limit` (at least 1) messages from the front, all of one log entry and with equal attributes.
    mutating func popFirst(limit: Int) -> MessageRun? {
        spans.count == 0 ? popRun(limit: limit) : popSpan(limit: limit)
    }

    @inline(never)
    private mutating func popSpan(limit: Int) -> MessageRun? {
        let run = spans.popFirst(limit: limit)
        count -= Int(run?.count ?? 0)
        return run
    }

    @inline(__always)
    private mutating func popRun(limit: Int) -> MessageRun? {
        guard let run = runs.first else { return nil }
        let (state, sameStateCount) = states.first
        let takenCount = min(limit, Int(run.count), sameStateCount)
        states.removeFirst(takenCount)
        count -= takenCount
        if run.entries > 1 {
            runs[0] = Run(first: run.first.advanced(entries: 1), entries: run.entries - 1, count: run.count)
        } else {
            runs.popFirst()
        }
        if takenCount < Int(run.count) {
            runs.prepend(
                Run(first: run.first.advanced(by: takenCount), entries: 1, count: run.count - UInt16(takenCount)))
        }
        return MessageRun(first: run.first, count: UInt16(takenCount), state: state)
    }

    /// Returns a message's attributes, and prepares it for `remove`.
    mutating func find(_ position: Position) -> MessageState? {
        let at = firstRun(endingAfter: position)
        guard at < runs.count, runs[at].contains(position) else { return spans.state(at: position) }
        while let run = runs.first, run.first <= position {
            let (state, sameStateCount) = states.first
            let entries = min(
                run.entries(before: position), run.entries - 1, UInt32(clamping: sameStateCount / Int(run.count)))
            if entries > 0 {
                let span = Run(first: run.first, entries: entries, count: run.count)
                spans.append(span, state: state)
                states.removeFirst(span.messageCount)
                runs[0] = Run(
                    first: run.first.advanced(entries: entries), entries: run.entries - entries, count: run.count)
            } else if let next = popRun(limit: .max) {
                spans.append(Run(first: next.first, entries: 1, count: next.count), state: next.state)
                count += Int(next.count)
            }
        }
        return spans.state(at: position)
    }

    /// Removes a message that `find` has found.
    mutating func remove(_ message: MessageRun) {
        spans.remove(message)
        count -= Int(message.count)
    }

    private func firstRun(endingAfter position: Position) -> Int {
        (0..<runs.count).partitioningIndex { runs[$0].end > position }
    }

    /// Restores `spans` from a snapshot. Call it after the newer messages have been restored.
    mutating func restore(_ restoredSpans: FreshSpans) throws(DecodingFailure) {
        guard let last = restoredSpans.items.last, first.map({ last.span.end <= $0 }) ?? true else {
            throw .invalid("order of messages")
        }
        spans = restoredSpans
        count += restoredSpans.count
    }

    /// Restores `entries` consecutive log entries of `count` messages each from a snapshot, without their attributes.
    mutating func append(_ first: Position, entries: UInt32, count addedCount: Int) {
        count += Int(entries) * addedCount
        runs.append(Run(first: first, entries: entries, count: UInt16(addedCount)))
    }

    /// Sets the attributes (such as expiry and length) of all messages from a snapshot. None may have been set before.
    mutating func restore(_ states: StateRuns) { self.states = states }

    /// The log position of the oldest message that was never delivered.
    var first: Position? { spans.items.first?.span.first ?? runs.first?.first }
    /// The position after the newest message.
    var end: Position? { runs.last?.end ?? spans.items.last?.span.end }
    var firstState: MessageState { spans.items.first?.state ?? states.first.state }
    /// The number of message runs in memory. `forEachRun` may visit fewer, because it merges adjacent ones.
    var storedRunCount: Int { runs.count + spans.items.count }

    /// Visits each run of consecutive log entries with equally many messages, in order. Adjacent runs are merged, so
    /// that the result does not depend on how a replica happens to store them.
    func forEachRun(_ visit: (_ first: Position, _ entries: UInt32, _ count: Int) -> Void) {
        spans.items.forEach { visit($0.span.first, $0.span.entries, Int($0.span.count)) }
        forEachRunAfterSpans(visit)
    }

    private func forEachRunAfterSpans(_ visit: (_ first: Position, _ entries: UInt32, _ count: Int) -> Void) {
        guard var run = runs.first else { return }
        for number in 1..<runs.count {
            var next = runs[number]
            if run.count == next.count && run.first.advanced(entries: run.entries) == next.first {
                let joinedEntries = min(next.entries, .max - run.entries)
                run.entries += joinedEntries
                if joinedEntries == next.entries { continue }
                next.first = next.first.advanced(entries: joinedEntries)
                next.entries -= joinedEntries
            }
            visit(run.first, run.entries, Int(run.count))
            run = next
        }
        visit(run.first, run.entries, Int(run.count))
    }

    /// Visits the messages in order, passing the first position and the count for one log entry at a time.
    func forEach(_ visit: (Position, Int) -> Void) {
        scan(from: Position(rawValue: 0)) { first, count in
            visit(first, count)
            return true
        }
    }

    /// Visits the messages as `forEach` does, but begins in the entry of `start` and ends when `visit` returns false.
    func scan(from start: Position, _ visit: (Position, Int) -> Bool) {
        var shouldContinue = true
        spans.items.scan(from: spans.items.search { $0.span.end > start }) {
            shouldContinue = $0.span.scan(from: start, visit)
            return shouldContinue
        }
        guard shouldContinue else { return }
        _ = (firstRun(endingAfter: start)..<runs.count).allSatisfy { runs[$0].scan(from: start, visit) }
    }
}

extension FreshRuns {
    /// Writes the messages that are not in `spans`.
    func encode(into writer: inout ByteWriter) {
        var runs: UInt64 = 0
        forEachRunAfterSpans { _, _, _ in runs += 1 }
        writer.writeVarint(runs)
        var index: UInt64 = 0
        forEachRunAfterSpans { first, entries, count in
            writer.writeVarint(first.index.rawValue - index)
            index = first.index.rawValue + UInt64(entries) - 1
            writer.writeVarint(UInt64(first.ordinal))
            writer.writeVarint(UInt64(count))
            writer.writeVarint(UInt64(entries))
        }
        writer.writeVarint(UInt64(states.runCount))
        states.forEach { state, count in
            writer.writeVarint(UInt64(count))
            state.encode(into: &writer)
        }
    }
}

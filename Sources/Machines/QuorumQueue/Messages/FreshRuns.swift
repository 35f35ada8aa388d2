import Primitives

/// Messages that were never delivered, in log order. A *stretch* of consecutive entries with the same ordinals takes 16
/// bytes. Unless all states are `plain`, each run of messages with the same state takes another 32 bytes.
struct FreshRuns: Sendable {
    /// `entries` consecutive entries with `count` messages each, the first of each at the ordinal of `first`.
    private struct Run {
        var first: Position
        var entries: UInt32
        var count: UInt16
    }

    /// Ascending; never an empty run; a run of one entry ends at or before the entry's end.
    private var runs = Ring<Run>()
    private(set) var states = StateRuns()
    /// The number of messages.
    private(set) var count = 0

    /// Appends messages of one entry. They must follow all previously added messages in log order.
    mutating func append(_ first: Position, count added: Int, state: MessageState = .plain) {
        states.append(state, count: added, behind: count)
        count += added
        guard let last = runs.last else { return runs.append(Run(first: first, entries: 1, count: UInt16(added))) }
        let lastEntry = last.first.advanced(entries: last.entries - 1)
        if lastEntry.index == first.index && lastEntry.advanced(by: Int(last.count)) == first {
            runs.popLast()
            if last.entries > 1 { runs.append(Run(first: last.first, entries: last.entries - 1, count: last.count)) }
            join(Run(first: lastEntry, entries: 1, count: last.count + UInt16(added)))
        } else {
            join(Run(first: first, entries: 1, count: UInt16(added)))
        }
    }

    /// See `StateRuns.averageLengths`.
    mutating func averageLengths() -> Int { states.averageLengths() }

    /// Appends a run of one entry. It extends the last run if it has the same ordinals in the next entry.
    private mutating func join(_ run: Run) {
        if var last = runs.last, last.count == run.count, last.entries < .max,
            last.first.advanced(entries: last.entries) == run.first
        {
            last.entries += 1
            runs[runs.count - 1] = last
        } else {
            runs.append(run)
        }
    }

    /// Takes up to `limit` (at least 1) messages of one entry and one state from the front.
    mutating func popFirst(limit: Int) -> MessageRun? {
        guard let run = runs.first else { return nil }
        let (state, alike) = states.first
        let taken = min(limit, Int(run.count), alike)
        states.removeFirst(taken)
        count -= taken
        if run.entries > 1 {
            runs[0] = Run(first: run.first.advanced(entries: 1), entries: run.entries - 1, count: run.count)
        } else {
            runs.popFirst()
        }
        if taken < Int(run.count) {
            runs.prepend(
                Run(first: run.first.advanced(by: taken), entries: 1, count: run.count - UInt16(taken)))
        }
        return MessageRun(first: run.first, count: UInt16(taken), state: state)
    }

    /// Appends a stretch from a snapshot, in the order of `forEachRun`. `restore` sets the states afterwards.
    mutating func append(_ first: Position, entries: UInt32, count added: Int) {
        count += Int(entries) * added
        runs.append(Run(first: first, entries: entries, count: UInt16(added)))
    }

    /// Sets the states of all messages from a snapshot. No states may have been recorded before.
    mutating func restore(_ states: StateRuns) { self.states = states }

    /// The oldest message.
    var first: Position? { runs.first?.first }
    var firstState: MessageState { states.first.state }
    /// The number of stored stretches, which is at least the number that `forEachRun` visits.
    var storedRunCount: Int { runs.count }

    /// Visits the stretches in order, merging adjacent ones. The same messages therefore yield the same stretches,
    /// however they are stored.
    func forEachRun(_ visit: (_ first: Position, _ entries: UInt32, _ count: Int) -> Void) {
        guard var run = runs.first else { return }
        for number in 1..<runs.count {
            var next = runs[number]
            if run.count == next.count && run.first.advanced(entries: run.entries) == next.first {
                let joined = min(next.entries, .max - run.entries)
                run.entries += joined
                if joined == next.entries { continue }
                next.first = next.first.advanced(entries: joined)
                next.entries -= joined
            }
            visit(run.first, run.entries, Int(run.count))
            run = next
        }
        visit(run.first, run.entries, Int(run.count))
    }

    /// Visits the messages in order, a stretch of one entry at a time.
    func forEach(_ visit: (Position, Int) -> Void) {
        for number in 0..<runs.count {
            let run = runs[number]
            for entry in 0..<run.entries { visit(run.first.advanced(entries: entry), Int(run.count)) }
        }
    }
}

extension FreshRuns {
    func encode(into writer: inout ByteWriter) {
        var runs: UInt64 = 0
        forEachRun { _, _, _ in runs += 1 }
        writer.writeVarint(runs)
        var index: UInt64 = 0
        forEachRun { first, entries, count in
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

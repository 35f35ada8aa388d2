import Primitives

/// Consecutive messages of one entry and one state, delivered under consecutive numbers.
struct UnsettledRun: Sendable {
    /// The first message's delivery number.
    var number: UInt64
    /// A count of 0 marks a *hole*: a removed run that stays in the array until the next compaction.
    var messages: MessageRun

    var count: UInt16 { messages.count }
    var end: UInt64 { number + UInt64(messages.count) }

    /// Whether `next` directly follows this run in delivery number and log position, and has the same state.
    func isContinued(by next: UnsettledRun) -> Bool {
        end == next.number && count > 0 && messages.isContinued(by: next.messages)
    }

    /// The part with the delivery numbers `range`, which must lie within.
    func part(_ range: Range<UInt64>) -> UnsettledRun {
        var part = self
        part.number = range.lowerBound
        part.messages.first = messages.first.advanced(by: Int(range.lowerBound - number))
        part.messages.count = UInt16(range.count)
        return part
    }
}

/// The messages that a consumer holds, by delivery number: 48 bytes a run, found by binary search.
struct UnsettledRuns: Sendable {
    /// Sorted by delivery number from `head` on. Holes keep their numbers, so that binary search still works.
    private var runs: [UnsettledRun] = []
    /// The index of the first run that is still in use.
    private var head = 0
    /// Holes from `head` on.
    private var holes = 0
    /// The number of messages.
    private(set) var count = 0

    /// Runs, without the holes.
    var runCount: Int { runs.count - head - holes }

    /// The message with the lowest delivery number.
    var firstPosition: Position? { runs[head...].first { $0.count > 0 }?.messages.first }

    /// Adds messages with higher numbers than any before.
    mutating func append(_ run: UnsettledRun) {
        count += Int(run.count)
        if head < runs.count && runs[runs.count - 1].isContinued(by: run) {
            runs[runs.count - 1].messages.count += run.count
        } else {
            runs.append(run)
        }
    }

    /// Removes the messages with these delivery numbers and passes each run to `visit`. Ignores unknown numbers.
    mutating func remove(_ numbers: ClosedRange<UInt64>, _ visit: (UnsettledRun) -> Void) {
        var at = lastRun(upTo: numbers.lowerBound)
        let end = numbers.upperBound + 1
        while at < runs.count && runs[at].number < end {
            let run = runs[at]
            if run.count == 0 || run.end <= numbers.lowerBound {
                at += 1
                continue
            }
            let taken = run.part(max(run.number, numbers.lowerBound)..<min(run.end, end))
            visit(taken)
            count -= Int(taken.count)
            at = cut(taken, from: at)
        }
        rejoinOrFree()
    }

    /// Returns the messages with these delivery numbers. Ignores unknown numbers.
    func runs(in numbers: ClosedRange<UInt64>) -> [MessageRun] { parts(in: numbers).map(\.messages) }

    /// As `runs(in:)`, with the delivery numbers.
    func parts(in numbers: ClosedRange<UInt64>) -> [UnsettledRun] {
        let end = numbers.upperBound + 1
        return runs[lastRun(upTo: numbers.lowerBound)...].prefix { $0.number < end }
            .filter { $0.count > 0 && $0.end > numbers.lowerBound }
            .map { $0.part(max($0.number, numbers.lowerBound)..<min($0.end, end)) }
    }

    /// Cuts `taken` out of the run at `at`, and returns the next index to examine.
    private mutating func cut(_ taken: UnsettledRun, from at: Int) -> Int {
        let run = runs[at]
        let before = taken.number > run.number
        let after = taken.end < run.end
        if before && after {
            runs[at] = run.part(run.number..<taken.number)
            runs.insert(run.part(taken.end..<run.end), at: at + 1)
            return at + 2
        }
        if before {
            runs[at] = run.part(run.number..<taken.number)
        } else if after {
            runs[at] = run.part(taken.end..<run.end)
        } else {
            runs[at].messages.count = 0
            holes += 1
        }
        return at + 1
    }

    /// Advances `head` past leading holes, and compacts the array when more than half of it is unused.
    private mutating func rejoinOrFree() {
        while head < runs.count && runs[head].count == 0 {
            head += 1
            holes -= 1
        }
        if count == 0 {
            // Release a large buffer, so that one burst does not hold memory permanently.
            runs.removeAll(keepingCapacity: runs.capacity <= 64)
            head = 0
            holes = 0
        } else if head + holes > 32 && head + holes > runs.count / 2 {
            var kept = 0
            for at in head..<runs.count where runs[at].count > 0 {
                runs[kept] = runs[at]
                kept += 1
            }
            runs.removeLast(runs.count - kept)
            head = 0
            holes = 0
        }
    }

    /// The index of the last run that starts at or below `number`, or else `head`. It may be a hole or end earlier.
    private func lastRun(upTo number: UInt64) -> Int {
        let found = (head..<runs.count).partitioningIndex { runs[$0].number > number }
        return max(found - 1, head)
    }

    /// Visits the runs in order of delivery number.
    func forEach(_ visit: (UnsettledRun) -> Void) {
        for at in head..<runs.count where runs[at].count > 0 { visit(runs[at]) }
    }

    /// Visits the messages with delivery numbers above `number`, in order.
    func forEach(after number: UInt64, _ visit: (UnsettledRun) -> Void) {
        for at in lastRun(upTo: number)..<runs.count where runs[at].count > 0 && runs[at].end > number + 1 {
            let run = runs[at]
            visit(run.number > number ? run : run.part(number + 1..<run.end))
        }
    }
}

import Primitives

/// Consecutive messages of one log entry with equal attributes, delivered under consecutive delivery numbers.
struct UnsettledRun: Sendable {
    /// The first message's delivery number.
    var number: UInt64
    /// The messages. A count of 0 marks a *hole*: a removed element that stays in the array until it is compacted.
    var messages: MessageRun

    var count: UInt16 { messages.count }
    var end: UInt64 { number + UInt64(messages.count) }

    /// Whether `next` directly follows these messages in delivery number and log position, and has equal attributes.
    func isContinued(by next: UnsettledRun) -> Bool {
        end == next.number && count > 0 && messages.isContinued(by: next.messages)
    }

    /// Returns the messages with the delivery numbers in `range`, all of which must be present.
    func part(_ range: Range<UInt64>) -> UnsettledRun {
        var part = self
        part.number = range.lowerBound
        part.messages.first = messages.first.advanced(by: Int(range.lowerBound - number))
        part.messages.count = UInt16(range.count)
        return part
    }
}

/// A consumer's unsettled messages, searchable by delivery number. Each run of consecutive messages takes 48 bytes.
struct UnsettledRuns: Sendable {
    /// The deliveries by ascending number, from `head` on. Removed elements keep their numbers for binary search.
    private var runs: [UnsettledRun] = []
    /// The index of the first element of `runs` that still holds unsettled messages.
    private var head = 0
    /// The number of removed elements that remain in `runs` after `head`, until the array is compacted.
    private var holes = 0
    private(set) var count = 0

    var runCount: Int { runs.count - head - holes }

    /// The message with the lowest delivery number.
    var firstPosition: Position? { runs[head...].first { $0.count > 0 }?.messages.first }

    /// Adds delivered messages, whose delivery numbers must exceed all earlier ones.
    mutating func append(_ run: UnsettledRun) {
        invariant((runs.last?.end ?? 0) <= run.number, "a consumer's delivery numbers only increase")
        count += Int(run.count)
        if head < runs.count && runs[runs.count - 1].isContinued(by: run) {
            runs[runs.count - 1].messages.count += run.count
        } else {
            runs.append(run)
        }
    }

    /// Removes the messages with these delivery numbers and passes them to `visit`. Ignores unknown numbers.
    mutating func remove(_ numbers: ClosedRange<UInt64>, _ visit: (UnsettledRun) -> Void) {
        var at = lastRun(upTo: numbers.lowerBound)
        let end = numbers.upperBound + 1
        while at < runs.count && runs[at].number < end {
            let run = runs[at]
            if run.count == 0 || run.end <= numbers.lowerBound {
                at += 1
                continue
            }
            let removedRun = run.part(max(run.number, numbers.lowerBound)..<min(run.end, end))
            visit(removedRun)
            count -= Int(removedRun.count)
            at = cut(removedRun, from: at)
        }
        compact()
    }

    /// Returns the messages with these delivery numbers. Ignores unknown numbers.
    func runs(in numbers: ClosedRange<UInt64>) -> [MessageRun] { parts(in: numbers).map(\.messages) }

    /// Returns the unsettled messages in a range of delivery numbers, together with their numbers.
    func parts(in numbers: ClosedRange<UInt64>) -> [UnsettledRun] {
        var parts: [UnsettledRun] = []
        forEach(in: numbers) { parts.append($0) }
        return parts
    }

    func forEach(in numbers: ClosedRange<UInt64>, _ visit: (UnsettledRun) -> Void) {
        let end = numbers.upperBound + 1
        for at in lastRun(upTo: numbers.lowerBound)..<runs.count {
            let run = runs[at]
            guard run.number < end else { return }
            if run.count > 0 && run.end > numbers.lowerBound {
                visit(run.part(max(run.number, numbers.lowerBound)..<min(run.end, end)))
            }
        }
    }

    /// Returns the delivery number of a message. The search spreads out from the number `hint`.
    func number(of position: Position, near hint: UInt64) -> UInt64? {
        let start = lastRun(upTo: hint)
        for step in 0..<2 * (runs.count - head) {
            let at = step.isMultiple(of: 2) ? start + step / 2 : start - 1 - step / 2
            guard at >= head, at < runs.count, (runs[at].messages.first..<runs[at].messages.end).contains(position)
            else { continue }
            return runs[at].number + (position.rawValue - runs[at].messages.first.rawValue)
        }
        return nil
    }

    /// Removes `removedRun` from `runs[at]`, splitting it if needed, and returns the next index to examine.
    private mutating func cut(_ removedRun: UnsettledRun, from at: Int) -> Int {
        let run = runs[at]
        let hasPrefix = removedRun.number > run.number
        let hasSuffix = removedRun.end < run.end
        if hasPrefix && hasSuffix {
            runs[at] = run.part(run.number..<removedRun.number)
            runs.insert(run.part(removedRun.end..<run.end), at: at + 1)
            return at + 2
        }
        if hasPrefix {
            runs[at] = run.part(run.number..<removedRun.number)
        } else if hasSuffix {
            runs[at] = run.part(removedRun.end..<run.end)
        } else {
            runs[at].messages.count = 0
            holes += 1
        }
        return at + 1
    }

    /// Advances `head` past removed elements, and compacts the array when more than half of it is unused.
    private mutating func compact() {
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
            var keptCount = 0
            for at in head..<runs.count where runs[at].count > 0 {
                runs[keptCount] = runs[at]
                keptCount += 1
            }
            runs.removeLast(runs.count - keptCount)
            head = 0
            holes = 0
        }
    }

    /// Where a search for a delivery number begins: the last element that starts at or below `number`, or else `head`.
    private func lastRun(upTo number: UInt64) -> Int {
        let indexAfter = (head..<runs.count).partitioningIndex { runs[$0].number > number }
        return max(indexAfter - 1, head)
    }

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

import Primitives

/// An index from log position to message group, for all never-delivered messages that have a group.
struct GroupPositions: Sendable {
    /// Consecutive messages of one entry and group, in 14 bytes, because interleaved groups need one for each message.
    struct Run: Sendable {
        /// Stored in 16-bit parts to avoid alignment padding.
        private let position: (UInt16, UInt16, UInt16, UInt16)
        private let id: (UInt16, UInt16)
        private let length: UInt16

        init(_ first: Position, count: Int, group: UInt32) {
            position = unsafeBitCast(first.rawValue, to: (UInt16, UInt16, UInt16, UInt16).self)
            id = unsafeBitCast(group, to: (UInt16, UInt16).self)
            length = UInt16(count)
        }

        var first: Position { Position(rawValue: unsafeBitCast(position, to: UInt64.self)) }
        var count: Int { Int(length) }
        var group: UInt32 { unsafeBitCast(id, to: UInt32.self) }
        var end: Position { first.advanced(by: count) }
    }

    private var runs = SortedChunks<Run>()

    init() {}

    init(sorting unsortedRuns: inout [Run]) throws(DecodingFailure) {
        unsortedRuns.sort { $0.first < $1.first }
        var end = Position(rawValue: 0)
        for run in unsortedRuns {
            guard run.first >= end else { throw .invalid("message in two places") }
            end = run.end
            runs.append(run)
        }
    }

    /// The position after the newest message.
    var end: Position? { runs.last?.end }

    /// Appends messages, which must follow all others in log order.
    mutating func append(_ run: MessageRun) {
        invariant(runs.last.map { $0.end <= run.first } ?? true, "grouped messages are added in log order")
        runs.append(Run(run.first, count: Int(run.count), group: run.state.group))
    }

    func group(at position: Position) -> UInt32? {
        runs[runs.search { $0.end > position }].flatMap { $0.first <= position ? $0.group : nil }
    }

    mutating func remove(_ removedRun: MessageRun) {
        var next = removedRun.first
        while next < removedRun.end {
            let at = runs.first?.first == next ? .start : runs.search { $0.end > next }
            guard let run = runs[at] else { return }
            func part(_ first: Position, _ end: Position) -> Run? {
                first < end ? Run(first, count: Int(end.rawValue - first.rawValue), group: run.group) : nil
            }
            let (before, after) = (part(run.first, next), part(removedRun.end, run.end))
            if let rest = after ?? before { runs.replace(at: at, with: rest) } else { runs.remove(at: at) }
            if let before, after != nil { runs.insert(before, at: at) }
            next = run.end
        }
    }

    /// Visits the runs that end after `start`, until `visit` returns false.
    func scan(from start: Position, _ visit: (Position, Int) -> Bool) {
        runs.scan(from: runs.search { $0.end > start }) { visit($0.first, $0.count) }
    }

    /// The indices of the log entries that hold these messages, as ascending ranges.
    var entries: [ClosedRange<LogIndex>] {
        guard var first = runs.first?.first.index else { return [] }
        var last = first
        var ranges: [ClosedRange<LogIndex>] = []
        runs.forEach { run in
            if run.first.index > last.next {
                ranges.append(first...last)
                first = run.first.index
            }
            last = run.first.index
        }
        return ranges + [first...last]
    }
}

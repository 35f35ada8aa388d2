import HeapModule
import Primitives

/// The dead letters that wait to be published, in the order in which they were dead-lettered.
struct DeadLetters: Sendable {
    private var runs = Ring<MessageRun>()
    /// The number of messages.
    private(set) var count = 0
    /// Bytes that count towards a limit.
    private(set) var bytes = 0
    /// The last report of the attached dead-letter consumer. It holds these letters, so they are not in `count`.
    var blocked = BlockedLetters()

    private mutating func adjustTotals(_ run: MessageRun, _ change: Int) {
        count += Int(run.count) * change
        bytes += run.bytes * change
    }

    mutating func append(_ run: MessageRun) {
        adjustTotals(run, 1)
        if let last = runs.last, last.isContinued(by: run) {
            runs[runs.count - 1].count = last.count + run.count
        } else {
            runs.append(run)
        }
    }

    /// Puts returned runs back at the front, preserving their order.
    mutating func prepend(_ returned: [MessageRun]) {
        for var run in returned.reversed() {
            adjustTotals(run, 1)
            if let first = runs.first, run.isContinued(by: first) {
                run.count += first.count
                runs[0] = run
            } else {
                runs.prepend(run)
            }
        }
    }

    /// Takes up to `limit` (at least 1) messages of one run from the front.
    mutating func popFirst(limit: Int) -> MessageRun? {
        guard var run = runs.popFirst() else { return nil }
        if Int(run.count) > limit {
            let front = run.split(at: limit)
            runs.prepend(run)
            run = front
        }
        adjustTotals(run, -1)
        return run
    }

    var runCount: Int { runs.count }

    func forEach(_ visit: (MessageRun) -> Void) {
        for index in 0..<runs.count { visit(runs[index]) }
    }
}

/// Messages that wait for a due time, because of a delayed retry or because they were published with a delay.
struct DelayedMessages: Sendable {
    struct Waiting: Comparable, Sendable {
        /// Wall time in milliseconds.
        var due: UInt64
        var run: MessageRun
        /// Whether the delay is the default back-off after repeated refusals, as opposed to a requested delay.
        var isBackOff: Bool

        static func < (a: Waiting, b: Waiting) -> Bool { (a.due, a.run.first) < (b.due, b.run.first) }
        static func == (a: Waiting, b: Waiting) -> Bool { a.due == b.due && a.run.first == b.run.first }
    }

    private var heap = Heap<Waiting>()
    /// The number of messages.
    private(set) var count = 0
    /// The messages whose delay is a back-off.
    private(set) var backOffCount = 0

    mutating func insert(_ run: MessageRun, due: UInt64, isBackOff: Bool = false) {
        if isBackOff { backOffCount += Int(run.count) }
        count += Int(run.count)
        heap.insert(Waiting(due: due, run: run, isBackOff: isBackOff))
    }

    /// Removes and returns the earliest run if it is due.
    mutating func pop(due time: UInt64) -> MessageRun? {
        guard let first = heap.min, first.due <= time else { return nil }
        count -= Int(first.run.count)
        if first.isBackOff { backOffCount -= Int(first.run.count) }
        return heap.removeMin().run
    }

    var nextDue: UInt64 { heap.min?.due ?? MessageState.never }
    /// In the order in which they are due.
    var sorted: [Waiting] { heap.unordered.sorted() }
    var unordered: [Waiting] { heap.unordered }
    var runCount: Int { heap.count }
}

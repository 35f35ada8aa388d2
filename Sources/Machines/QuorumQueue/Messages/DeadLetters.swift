import HeapModule
import Primitives

/// The dead letters that wait to be published, in the order in which they were dead-lettered.
struct DeadLetters: Sendable {
    private var runs = Ring<MessageRun>()
    private(set) var count = 0
    /// The size of the dead letters, as counted towards the queue's byte limit.
    private(set) var bytes = 0
    /// The dead letters that the forwarding consumer last reported as unpublishable. They are not in `count`.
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

    /// Puts dead letters that were not forwarded back at the front, preserving their order.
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

    /// Removes up to `limit` (at least 1) consecutive dead letters of one log entry from the front.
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
        /// The wall time at which the messages become ready, in milliseconds.
        var due: UInt64
        var run: MessageRun
        /// Whether the delay is the default back-off after repeated nacks, as opposed to a requested delay.
        var isBackOff: Bool

        static func < (a: Waiting, b: Waiting) -> Bool { (a.due, a.run.first) < (b.due, b.run.first) }
        static func == (a: Waiting, b: Waiting) -> Bool { a.due == b.due && a.run.first == b.run.first }
    }

    private var heap = Heap<Waiting>()
    private(set) var count = 0
    /// The number of messages that are delayed by the default back-off after repeated nacks.
    private(set) var backOffCount = 0

    mutating func insert(_ run: MessageRun, due: UInt64, isBackOff: Bool = false) {
        if isBackOff { backOffCount += Int(run.count) }
        count += Int(run.count)
        heap.insert(Waiting(due: due, run: run, isBackOff: isBackOff))
    }

    /// Removes and returns the messages with the earliest due time, if that time has come.
    mutating func pop(due time: UInt64) -> MessageRun? {
        guard let first = heap.min, first.due <= time else { return nil }
        count -= Int(first.run.count)
        if first.isBackOff { backOffCount -= Int(first.run.count) }
        return heap.removeMin().run
    }

    var nextDue: UInt64 { heap.min?.due ?? MessageState.never }
    var sorted: [Waiting] { heap.unordered.sorted() }
    var unordered: [Waiting] { heap.unordered }
    var runCount: Int { heap.count }
}

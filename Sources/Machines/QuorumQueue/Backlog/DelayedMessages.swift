import Primitives

/// Messages that wait for a due time, because of a delayed retry or because they were published with a delay.
struct DelayedMessages: Sendable {
    /// A run's rank is the wall time at which it becomes ready, in milliseconds.
    private(set) var runs = IndexedRuns()
    /// The number of messages that are delayed by the default back-off after repeated nacks.
    private(set) var backOffCount = 0
    private(set) var bytes = 0

    var count: Int { runs.count }
    var nextDue: UInt64 { runs.first?.rank ?? MessageState.never }

    mutating func insert(_ run: MessageRun, due: UInt64, isBackOff: Bool = false) {
        if isBackOff { backOffCount += Int(run.count) }
        bytes += run.bytes
        runs.insert(IndexedRuns.Item(rank: due, place: run.first, run: run, isBackOff: isBackOff))
    }

    /// Delays each message until up to `jitter` milliseconds before `due`. All replicas compute the same jitter.
    mutating func insert(_ run: MessageRun, due: UInt64, jitter: UInt64) {
        var rest = run
        while rest.count > 0 {
            var random = SeededRandom(seed: rest.first.rawValue ^ due << 20)
            insert(rest.split(at: 1), due: due - random.next(below: jitter + 1))
        }
    }

    /// Removes and returns the messages with the earliest due time, if that time has come.
    @inline(__always)
    mutating func pop(due time: UInt64) -> MessageRun? {
        guard let first = runs.first, first.rank <= time else { return nil }
        remove(first.run, isBackOff: first.isBackOff)
        return first.run
    }

    mutating func remove(_ run: MessageRun, isBackOff: Bool) {
        if isBackOff { backOffCount -= Int(run.count) }
        bytes -= run.bytes
        runs.remove(run)
        invariant(backOffCount >= 0 && backOffCount <= count, "the messages in back-off are among the delayed ones")
    }

    /// Visits the runs by due time.
    func forEach(_ visit: (MessageRun) -> Void) { runs.forEachItem { visit($0.run) } }
}

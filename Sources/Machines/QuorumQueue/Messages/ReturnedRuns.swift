/// Requeued messages and delayed messages that are due, by priority and then in log order.
///
/// Consecutive messages may be stored as separate runs, depending on the order in which they were requeued. Reading
/// always merges them, so that deliveries and snapshots are the same on every replica.
struct ReturnedRuns: Sendable {
    private var tree = RunTree()
    private(set) var count = 0
    /// The number of message runs in memory. `forEach` may visit fewer, because it merges adjacent ones.
    private(set) var storedRunCount = 0

    /// Requeues the messages, and empties the array `returned`.
    mutating func insert(_ returned: inout [MessageRun]) {
        for run in returned { insert(run) }
        returned.removeAll(keepingCapacity: returned.capacity <= 4_096)
    }

    /// Requeues a run of consecutive messages, none of which may be present already.
    mutating func insert(_ run: MessageRun) {
        count += Int(run.count)
        storedRunCount += tree.insert(run)
    }

    /// Removes up to `limit` (at least 1) consecutive messages of one log entry from the front.
    mutating func popFirst(limit: Int) -> MessageRun? {
        guard var run = popStored() else { return nil }
        while Int(run.count) < limit, let next = tree.first, run.isContinued(by: next) {
            run.count += next.count
            _ = popStored()
        }
        guard Int(run.count) > limit else { return run }
        let front = run.split(at: limit)
        insert(run)
        return front
    }

    private mutating func popStored() -> MessageRun? {
        guard let run = tree.popFirst() else { return nil }
        count -= Int(run.count)
        storedRunCount -= 1
        return run
    }

    /// The next requeued message to deliver, possibly with some that directly follow it.
    @inline(__always)
    var first: MessageRun? { count == 0 ? nil : tree.first }

    /// Counts the runs of consecutive messages after merging adjacent ones, in linear time.
    func countRuns() -> Int {
        var runs = 0
        forEach { _ in runs += 1 }
        return runs
    }

    /// Visits the runs of consecutive messages in delivery order, merging adjacent ones.
    func forEach(_ visit: (MessageRun) -> Void) {
        var open: MessageRun?
        tree.forEach { run in
            if open?.isContinued(by: run) ?? false {
                open?.count += run.count
            } else {
                if let open { visit(open) }
                open = run
            }
        }
        if let open { visit(open) }
    }
}

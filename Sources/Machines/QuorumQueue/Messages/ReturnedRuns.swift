/// Requeued messages and delayed messages that are due, by priority and then in log order.
///
/// Adjacent runs may be stored apart, depending on the order in which they returned. They are always joined when they
/// are read, so that deliveries and snapshots are the same on every replica.
struct ReturnedRuns: Sendable {
    private var tree = RunTree()
    /// The number of messages.
    private(set) var count = 0
    /// The number of stored runs, which is at least the number that `forEach` visits.
    private(set) var storedRunCount = 0

    /// Puts messages back, and leaves `returned` empty.
    mutating func insert(_ returned: inout [MessageRun]) {
        for run in returned { insert(run) }
        returned.removeAll(keepingCapacity: returned.capacity <= 4_096)
    }

    /// Puts back a run that overlaps no other.
    mutating func insert(_ run: MessageRun) {
        count += Int(run.count)
        storedRunCount += tree.insert(run)
    }

    /// Takes up to `limit` (at least 1) messages of one entry from the front.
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

    /// A run that begins with the first message.
    @inline(__always)
    var first: MessageRun? { count == 0 ? nil : tree.first }

    /// Counts the runs that `forEach` visits, in linear time.
    func countRuns() -> Int {
        var runs = 0
        forEach { _ in runs += 1 }
        return runs
    }

    /// Visits the runs in order.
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

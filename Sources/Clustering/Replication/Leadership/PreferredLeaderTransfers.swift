package import Primitives

package struct PreferredLeaderTransfers {
    private static let batchSize = 16

    /// Nodes that have returned, ordered by when their transfers may start.
    private var nodes = DeadlineQueue<NodeID>()
    private var retries: [NodeID: Instant] = [:]
    private var groups = Ring<GroupID>()
    private var nextBatchAt = Instant.distantFuture

    package init() {}

    package var next: Instant { min(nodes.next, nextBatchAt) }

    package mutating func expect(_ node: NodeID, at time: Instant) { nodes.insert(node, at: time) }

    /// Schedules another attempt to hand leaderships to a node that was not ready. One attempt covers all its groups.
    mutating func retry(_ node: NodeID, at time: Instant) {
        guard retries[node] == nil else { return }
        retries[node] = time
        nodes.insert(node, at: time)
    }

    package mutating func popNode(due now: Instant) -> NodeID? {
        guard let node = nodes.pop(due: now) else { return nil }
        if let time = retries[node], time <= now { retries[node] = nil }
        return node
    }

    var hasGroups: Bool { !groups.isEmpty }
    /// Whether more than one batch of transfers is queued. Another scan for groups to transfer would add them twice.
    var isBusy: Bool { groups.count > PreferredLeaderTransfers.batchSize }

    package mutating func add(_ due: [GroupID], now: Instant) {
        for group in due { groups.append(group) }
        nextBatchAt = min(nextBatchAt, now)
    }

    /// Returns the groups to hand over now. The next ones come after `pause`.
    ///
    /// - Parameter underWay: the unfinished transfers. They shrink the batch, so that a slow target sets the pace.
    package mutating func takeGroups(due now: Instant, pause: Interval, underWay: Int = 0) -> [GroupID] {
        guard nextBatchAt <= now else { return [] }
        let due = (0..<max(0, PreferredLeaderTransfers.batchSize - underWay)).compactMap { _ in groups.popFirst() }
        nextBatchAt = groups.isEmpty ? .distantFuture : now + pause
        return due
    }
}

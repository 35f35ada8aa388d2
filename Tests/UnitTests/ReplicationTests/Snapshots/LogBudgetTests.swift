import LogStore
import Primitives
import Replication
import Testing
import Topology

/// The obsolete entries of all queues together are bounded, although no queue reaches its own threshold.
@Suite struct LogBudgetTests {
    private static let queueCount = 12
    /// The bytes that the queues may keep in addition to the budget.
    private static let remainder = queueCount * 700

    private func cluster(limit: Int) -> ToyNodes {
        var configuration = ShardConfiguration()
        configuration.obsoleteLogLimit = limit
        return ToyNodes.withVirtualHost(configuration)
    }

    private func declareQueues(_ nodes: ToyNodes) throws -> [QueueRecord] {
        try (0..<Self.queueCount).map { try nodes.queue("q\($0)") }
    }

    private func purge(_ queue: QueueRecord, _ nodes: ToyNodes) {
        ToyClient(queue, nodes, generation: 2).purge()
        nodes.onLeaderMessage = { _, _, _ in }
    }

    private func logBytes(of queues: [QueueRecord], on shard: Shard) -> Int {
        queues.flatMap { shard.inspector.locations(of: $0.group) }.reduce(0) { $0 + Int($1.length) }
    }

    @Test(arguments: [false, true])
    func drainedQueuesShareOneBudget(isFollowerDown: Bool) throws {
        let nodes = cluster(limit: 30_000)
        let queues = try declareQueues(nodes)
        let backlog = try nodes.queue("backlog")
        if isFollowerDown { nodes.cut(NodeID(3)) }
        nodes.fill(backlog, messages: 50)
        for queue in queues { nodes.fill(queue, messages: 10) }
        #expect(logBytes(of: queues, on: nodes[1]) > 120_000)
        for queue in queues { purge(queue, nodes) }
        nodes.advance(milliseconds: 200)
        for shard in nodes.shards { #expect(logBytes(of: queues, on: shard) < 30_000 + Self.remainder) }
        #expect(nodes[1].inspector.base(of: backlog.group) == .zero, "a snapshot of a backlog would release nothing")
        if isFollowerDown { nodes.heal(NodeID(3)) }
        nodes.advance(milliseconds: 500)
        #expect(logBytes(of: queues, on: nodes[3]) < 30_000 + Self.remainder)
        #expect(nodes.messages(in: backlog, on: 3) == 50)
    }

    @Test(arguments: [false, true])
    func diskAlarmCompactsLogsThatWereWithinBudget(afterRestart: Bool) throws {
        let nodes = cluster(limit: 640_000)
        let queues = try declareQueues(nodes)
        for queue in queues {
            nodes.fill(queue, messages: 10)
            purge(queue, nodes)
        }
        nodes.advance(milliseconds: 100)
        if afterRestart { nodes.restart() }
        nodes.advance(milliseconds: 1_000)
        nodes[2].setDiskAlarm(true, now: nodes.now)
        // After a restart, the entries are replayed only now, long after the last commit.
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 500)
        #expect(logBytes(of: queues, on: nodes[2]) < 10_000 + Self.remainder)
        #expect(logBytes(of: queues, on: nodes[1]) > 120_000)
    }

    @Test func aReplicaWhoseDiskIsAlwaysBehindTakesSnapshots() throws {
        let nodes = cluster(limit: 5_000)
        let queue = try nodes.queue()
        let client = ToyClient(queue, nodes)
        defer { withExtendedLifetime(client) {} }
        for _ in 0..<40 {
            nodes.release(NodeID(1))
            nodes.stalled = [NodeID(1)]
            client.publish(String(repeating: "x", count: 1_000))
            client.purge()
            nodes.advance(milliseconds: 25)
        }
        #expect(nodes[1].inspector.base(of: queue.group) > .zero)
        #expect(logBytes(of: [queue], on: nodes[1]) < 15_000)
    }

    @Test func theLargestGroupAndTheTotalAgreeWithAModel() {
        var random = SeededRandom(seed: 1)
        var releasable = ReleasableBytes()
        var model: [GroupID: Int] = [:]
        for _ in 0..<5_000 {
            let group = GroupID(random.next(below: 20))
            let bytes = Int(random.next(below: 2 << random.next(below: 12))) - 2
            releasable.set(bytes, for: group)
            model[group] = bytes > 0 ? bytes : nil
            #expect(releasable.total == model.values.reduce(0, +))
            #expect((releasable.largest == nil) == model.isEmpty)
            guard let largest = releasable.largest else { continue }
            #expect(model[largest.group] == largest.bytes && model.values.allSatisfy { $0 < 2 * largest.bytes })
        }
    }
}

import Primitives
import QueueClient
import QueueHost
import Replication
import Testing
import Topology

/// A node's memory use and its traffic to peers stay within the configured limits.
@Suite struct MemoryBoundTests {
    private static var small: ShardConfiguration {
        var configuration = ShardConfiguration()
        configuration.cacheLimit = 4_000
        configuration.readBackLimit = 40_000
        configuration.backlogLimit = 40_000
        return configuration
    }

    @Test func readWindowsShareABudgetAndAreFreedWhenIdle() throws {
        let nodes = ToyNodes.withVirtualHost(MemoryBoundTests.small)
        var clients: [ToyClient] = []
        for number in 0..<10 { clients.append(nodes.fill(try nodes.queue("q\(number)"), messages: 15)) }
        var peak = 0
        for client in clients {
            let queue = try #require(nodes[1].topology.queue(group: client.client.group))
            ToyClient(queue, nodes, generation: 2).attach()
            nodes.onLeaderMessage = { _, _, _ in }
            #expect(nodes[1].queues.monitor.status(of: queue.group)?.messagesUnacknowledged == 10)
            peak = max(peak, nodes[1].inspector.memoryUse.readBuffers)
        }
        #expect((1...22_000).contains(peak))
        nodes.advance(milliseconds: 2_100)
        #expect(nodes[1].inspector.memoryUse.readBuffers == 0)
    }

    @Test func restartLimitsConcurrentLogReads() throws {
        let nodes = ToyNodes.withVirtualHost(MemoryBoundTests.small)
        let queues = try (0..<10).map { try nodes.queue("q\($0)") }
        for queue in queues { nodes.fill(queue, messages: 30) }
        nodes.restart()
        nodes.advance(milliseconds: 500)
        #expect((1...42_000).contains(nodes[1].inspector.memoryUse.reading))
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 100)
        #expect(queues.allSatisfy { nodes.messages(in: $0, on: 1) == 30 })
    }

    @Test func aLeaderWithASlowDiskStopsProposingAndHandsOver() throws {
        let nodes = ToyNodes.withVirtualHost(MemoryBoundTests.small)
        let queue = try nodes.queue(ledBy: 2)
        nodes.stalled = [NodeID(2)]
        let client = ToyClient(queue, nodes)
        for _ in 0..<100 {
            client.publish(String(repeating: "x", count: 1_000))
            nodes.advance(milliseconds: 5)
        }
        #expect(nodes[2].inspector.memoryUse.cached < 25_000)
        #expect(nodes.servingLeader(of: queue) == 2)
        nodes.advance(milliseconds: 1_100)
        nodes.fill(queue, messages: 1, generation: 2)
        #expect([1, 3].contains(nodes.servingLeader(of: queue)))
    }

    @Test(arguments: [false, true])
    func returningNodeWithStalledDiskIsSentBoundedBacklog(bySnapshots: Bool) throws {
        var configuration = MemoryBoundTests.small
        if bySnapshots { configuration.snapshotThreshold = 16 }
        let nodes = ToyNodes.withVirtualHost(configuration)
        let queues = try (0..<20).map { try nodes.queue("q\($0)") }
        nodes.cut(NodeID(3))
        for queue in queues { nodes.fill(queue, messages: 10) }
        nodes.advance(milliseconds: 600)
        #expect(queues.allSatisfy { nodes[1].inspector.base(of: $0.group) > LogIndex(5) } == bySnapshots)
        nodes.bytesReceived = [:]
        nodes.stalled = [NodeID(3)]
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 150)
        #expect(nodes.bytesReceived[NodeID(3), default: 0] < 40_000)
        nodes.release(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(queues.allSatisfy { nodes.messages(in: $0, on: 3) == 10 })
        #expect(nodes.bytesReceived[NodeID(3), default: 0] < 200 * 1_100 * 12 / 10)
    }

    @Test func aFormerLeaderIsSentOnlyWhatItLacks() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue(ledBy: 2)
        nodes.fill(queue, messages: 200)
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 200)
        nodes.fill(queue, messages: 20, generation: 2)
        nodes.restart(NodeID(2))
        nodes.bytesReceived = [:]
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 200)
        #expect(nodes.messages(in: queue, on: 2) == 220)
        #expect(nodes.bytesReceived[NodeID(2), default: 0] < 20 * 1_100 * 12 / 10)
    }
}

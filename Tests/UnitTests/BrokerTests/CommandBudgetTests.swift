import AMQP
import Gateway
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing

/// After an outage all queue clients send at once, but the link to the leader has a byte limit per tick.
@Suite struct CommandBudgetTests {
    private static let names = ["q1", "q2", "q3", "q4"]

    /// Two nodes and four queues, which node 2 leads after an outage in which 2.1 MB were published to each on node 1.
    private func clusterAfterOutage(isBackedUp: Bool) -> TestCluster {
        let cluster = TestCluster(nodes: 2) { $0.tickBytesLimit = 1_000_000 }
        let client = TestClient.open(cluster)
        for name in CommandBudgetTests.names {
            client.send(.queueDeclare(QueueDeclare(queue: name, durable: true)))
            client.publish("before", key: name)
        }
        let groups = CommandBudgetTests.names.compactMap { cluster.group($0) }
        for group in groups { cluster.deposeLeader(group) }
        let body = String(repeating: "x", count: 700_000)
        for name in CommandBudgetTests.names {
            for _ in 0..<3 { client.publish(body, key: name, frameMax: 131_072) }
        }
        // The commands wait until all queues have a leader, so that they compete for the same tick.
        cluster[1].setBackedUp(true, to: NodeID(2))
        for group in groups { cluster.elect(NodeID(2), group) }
        cluster[1].setBackedUp(isBackedUp, to: NodeID(2))
        cluster.run()
        return cluster
    }

    private func readyCounts(_ cluster: TestCluster) -> [Int?] {
        CommandBudgetTests.names.map { cluster.queue($0)?.machine.messagesReady }
    }

    @Test func forwardedBytesPerTickAreLimited() {
        let cluster = clusterAfterOutage(isBackedUp: false)
        #expect(readyCounts(cluster) == [4, 4, 4, 4])
        // A tick may exceed the limit by one batch.
        #expect(cluster[1].maxForwardedBytes > 700_000 && cluster[1].maxForwardedBytes < 1_701_000)
    }

    @Test func commandsWaitForALinkThatIsBackedUp() {
        let cluster = clusterAfterOutage(isBackedUp: true)
        cluster.tick(2_000)
        #expect(readyCounts(cluster) == [1, 1, 1, 1] && cluster[1].maxForwardedBytes == 0)
        cluster[1].setBackedUp(false, to: NodeID(2))
        cluster.run()
        #expect(readyCounts(cluster) == [4, 4, 4, 4])
    }
}

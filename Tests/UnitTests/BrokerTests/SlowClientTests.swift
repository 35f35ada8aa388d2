import AMQP
import AMQPServer
import Gateway
import Primitives
import QuorumQueue
import Testing
import Topology

/// Clients that do not read, in a cluster whose feature level does not allow pausing deliveries yet.
@Suite struct SlowClientTests {
    private func publish(_ count: Int, _ cluster: TestCluster) {
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        // In one entry, so that the connection backs up in the middle of a run of deliveries.
        client.send(.txSelect(TxSelect()))
        for number in 1...count { client.publish("\(number) " + String(repeating: "x", count: 1_000), key: "q") }
        client.send(.txCommit(TxCommit()))
        _ = client.read()
    }

    /// Another client has used up the first node's memory for clients, so it has no room for a pause.
    private func exhaustedCluster() -> TestCluster {
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 20_000
        (configuration.resourceLimits.minQuota, configuration.resourceLimits.memory) = (100_000, 0)
        let cluster = TestCluster(nodes: 2, configuration: configuration)
        let hog = TestClient.open(cluster)
        hog.send(.queueDeclare(QueueDeclare(queue: "hog", durable: true)))
        hog.publish(String(repeating: "x", count: 500_000), key: "hog", frameMax: 131_072)
        hog.isWritable = false
        hog.send(.basicConsume(BasicConsume(queue: "hog", consumerTag: "hog")))
        #expect(cluster[1].gateway.clientBudget.isExhausted)
        return cluster
    }

    @Test(arguments: [false, true]) func messagesWaitInTheQueueWhileTheClientDoesNotRead(noAck: Bool) {
        let cluster = exhaustedCluster()
        publish(200, cluster)
        let client = TestClient.open(cluster)
        client.isWritable = false
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c", noAck: noAck)))
        cluster.run()
        let readyCount = cluster.queue("q")?.machine.messagesReady ?? 0
        // The queue delivers one burst before the broker notices that the socket is full.
        #expect(readyCount >= 50)

        client.isWritable = true
        client.connection.becameWritable()
        let deliveries = client.read().filter { $0.hasPrefix("deliver") }
        let numbers = deliveries.compactMap { line in line.split(separator: "[").last?.split(separator: " ").first }
        #expect(numbers.map { Int($0) } == (1...200).map { $0 })
        #expect(cluster.queue("q")?.machine.messagesReady == 0)
    }

    @Test func otherConsumersGetTheMessagesThatASlowClientDoesNotRead() {
        let cluster = exhaustedCluster()
        let slowClient = TestClient.open(cluster)
        let quick = TestClient.open(cluster)
        publish(1, cluster)
        slowClient.isWritable = false
        slowClient.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "slow")))
        publish(200, cluster)
        quick.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "quick")))
        #expect(quick.read().count { $0.hasPrefix("deliver") } >= 50)
        #expect(cluster.queue("q")?.machine.messagesReady == 0)
    }
}

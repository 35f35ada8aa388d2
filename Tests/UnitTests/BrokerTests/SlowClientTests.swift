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
        for number in 1...count { client.publish("\(number) " + String(repeating: "x", count: 1_000), key: "q") }
        _ = client.read()
    }

    @Test(arguments: [false, true]) func messagesWaitInTheQueueWhileTheClientDoesNotRead(noAck: Bool) {
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 20_000
        configuration.resourceLimits.minQuota = 10_000
        configuration.resourceLimits.memory = 0
        let cluster = TestCluster(nodes: 2, configuration: configuration)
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
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 20_000
        configuration.resourceLimits.minQuota = 10_000
        configuration.resourceLimits.memory = 0
        let cluster = TestCluster(nodes: 2, configuration: configuration)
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

import AMQP
import Gateway
import Primitives
import QuorumQueue
import Testing
import Topology

@Suite struct ConsumerTimeoutTests {
    private static let cancelNotify: FieldTable = ["capabilities": .table(["consumer_cancel_notify": true])]

    private func start(
        _ cluster: TestCluster, properties: FieldTable = ConsumerTimeoutTests.cancelNotify, queue: FieldTable = [:],
        consumer: FieldTable = [:]
    ) -> TestClient {
        let client = TestClient.open(cluster, properties: properties)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: queue)))
        for body in ["a", "b"] { client.publish(body, key: "q") }
        client.send(.basicQos(BasicQos(prefetchCount: 1)))
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c", arguments: consumer)))
        #expect(client.read().last == "deliver c 1 [a]")
        return client
    }

    @Test(
        arguments: [
            (["x-consumer-timeout": .int32(2_000)], [:]), ([:], ["x-consumer-timeout": .int32(2_000)]),
            (["x-consumer-timeout": .int32(60_000)], ["x-consumer-timeout": .int32(2_000)]),
        ] as [(FieldTable, FieldTable)])
    func timeoutCancelsTheConsumerAndRequeuesItsMessage(queue: FieldTable, consumer: FieldTable) {
        let cluster = TestCluster()
        let client = start(cluster, queue: queue, consumer: consumer)
        cluster.tick(1_500)
        #expect(client.read() == [])
        cluster.tick(1_500)
        #expect(client.read() == ["cancel c"])
        #expect(cluster.queue("q")?.machine.messagesReady == 2)
        // An ack after the timeout is not an error.
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.send(.basicGet(BasicGet(queue: "q")))
        #expect(client.read() == ["get-ok 2 again of 1 [a]"])
    }

    @Test func timeoutClosesTheChannelOfAClientWithoutCancelNotify() {
        var configuration = BrokerConfiguration()
        configuration.consumerTimeout = .seconds(3)
        let cluster = TestCluster(configuration: configuration)
        let client = start(cluster, properties: [:], queue: ["x-queue-type": "quorum"])
        cluster.tick(4_000)
        #expect(
            client.read() == [
                "channel.close 406 PRECONDITION_FAILED - delivery acknowledgement on channel 1 timed out. Timeout "
                    + "value used: 3000 ms. This timeout value can be configured, see consumers doc guide to learn more"
            ])
        #expect(cluster.queue("q")?.machine.messagesReady == 2)
    }

    @Test func consumerThatAcksInTimeIsNotCancelled() {
        let cluster = TestCluster()
        let client = start(cluster, consumer: ["x-consumer-timeout": .int32(2_000)])
        cluster.tick(1_500)
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        #expect(client.read() == ["deliver c 2 [b]"])
        cluster.tick(1_500)
        #expect(client.read() == [])
        client.send(.basicAck(BasicAck(deliveryTag: 2)))
        cluster.tick(5_000)
        #expect(client.read() == [])
    }

    @Test func nonNumericTimeoutIsRefused() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.send(
            .basicConsume(BasicConsume(queue: "q", consumerTag: "c", arguments: ["x-consumer-timeout": "soon"])))
        #expect(
            client.read().last
                == "channel.close 406 PRECONDITION_FAILED - invalid arg 'x-consumer-timeout' for consumer 'c'")
    }
}

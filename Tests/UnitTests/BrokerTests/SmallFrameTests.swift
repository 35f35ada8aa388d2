import AMQP
import Gateway
import Primitives
import QuorumQueue
import Testing

/// Clients whose `frame_max` is too small for the headers of a message.
@Suite struct SmallFrameTests {
    private func start(_ cluster: TestCluster) -> TestClient {
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        var large = BasicProperties()
        large.headers = ["trace": .string(String(repeating: "t", count: 9_000))]
        client.publish("large", key: "q", properties: large)
        for body in ["1", "2"] { client.publish(body, key: "q") }
        _ = client.read()
        return client
    }

    @Test func consumerSkipsAnOversizedMessageAndGetsTheOthers() {
        let cluster = TestCluster()
        _ = start(cluster)
        let small = TestClient.open(cluster, frameMax: 8_192)
        small.send(.basicQos(BasicQos(prefetchCount: 1)))
        small.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c")))
        #expect(small.read().last == "deliver c 1 [1]")
        small.send(.basicAck(BasicAck(deliveryTag: 1)))
        #expect(small.read() == ["deliver c 2 [2]"])
        // The consumer is at its prefetch limit, so the requeued message stays ready for other consumers.
        cluster.tick(2_000)
        #expect(small.read() == [])
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
        let large = TestClient.open(cluster)
        large.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "large")))
        #expect(large.read().last == "deliver large 1 again [large]")
    }

    @Test func oversizedMessageIsRetriedWithBackoff() {
        let cluster = TestCluster()
        _ = start(cluster)
        let small = TestClient.open(cluster, frameMax: 8_192)
        small.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c", noAck: true)))
        #expect(small.read().suffix(2) == ["deliver c 1 [1]", "deliver c 2 [2]"])
        for _ in 0..<60 { cluster.tick(1_000) }
        small.send(.basicCancel(BasicCancel(consumerTag: "c")))
        let reader = TestClient.open(cluster)
        reader.send(.basicGet(BasicGet(queue: "q")))
        let count = reader.readProperties().first?.headers?["x-acquired-count"]?.integer ?? 0
        #expect((12...20).contains(count))
    }

    @Test func basicGetSkipsAnOversizedMessage() {
        let cluster = TestCluster()
        _ = start(cluster)
        let small = TestClient.open(cluster, frameMax: 8_192)
        for _ in 1...3 { small.send(.basicGet(BasicGet(queue: "q", noAck: true))) }
        #expect(small.read() == ["get-ok 1 of 1 [1]", "get-ok 2 of 0 [2]", "get-empty"])
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }
}

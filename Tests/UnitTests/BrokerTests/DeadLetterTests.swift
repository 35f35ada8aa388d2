import AMQP
import Gateway
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Dead letters that have no route yet.
@Suite struct DeadLetterTests {
    /// Without a cache, every body is read from the log.
    private let cluster = TestCluster { $0.cacheLimit = 0 }
    private let client: TestClient

    /// The dead letters of `q` go to the exchange `x`, to which `dead` is not bound yet.
    init() {
        client = TestClient.open(cluster)
        let arguments: FieldTable = [
            "x-dead-letter-exchange": "x", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
        ]
        client.send(.exchangeDeclare(ExchangeDeclare(exchange: "x", durable: true)))
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: arguments)))
        client.send(.queueDeclare(QueueDeclare(queue: "dead", durable: true)))
        cluster.run()
    }

    private func reject(_ numbers: ClosedRange<UInt64>) {
        for number in numbers {
            client.publish("\(number)", key: "q")
            client.send(.basicGet(BasicGet(queue: "q")))
            client.send(.basicReject(BasicReject(deliveryTag: number, requeue: false)))
        }
        cluster.run()
    }

    private func bind() { client.send(.queueBind(QueueBind(queue: "dead", exchange: "x", routingKey: "q"))) }

    private func arrivedMessages() -> [String] {
        _ = client.read()
        client.send(.basicConsume(BasicConsume(queue: "dead", consumerTag: "c", noAck: true)))
        return client.read().compactMap { $0.hasPrefix("deliver") ? String($0.dropLast().suffix(1)) : nil }
    }

    @Test func inFlightDeadLettersDoNotOvertakeRetriedOnes() throws {
        reject(1...3)
        client.publish("4", key: "q")
        client.send(.basicGet(BasicGet(queue: "q")))
        // Another read displaces the fourth body from the read buffer.
        client.publish("5", key: "q")
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        let queue = try #require(cluster.queue("q"))
        let sent = queue.sentBytes
        cluster[1].holdsReads = true
        client.send(.basicReject(BasicReject(deliveryTag: 4, requeue: false)))
        cluster.tick(1_100)
        #expect(queue.sentBytes == sent && queue.machine.unconfirmedDeadLetters == 4)
        cluster[1].holdsReads = false
        cluster.run()
        bind()
        cluster.tick(1_100)
        #expect(arrivedMessages() == ["1", "2", "3", "4"])
    }

    @Test func deadLetterWithAnUnknownCCQueueWaitsForAMetadataCheck() {
        client.send(.queueDeclare(QueueDeclare(queue: "r", durable: true, arguments: ["x-dead-letter-exchange": ""])))
        client.send(.queueBind(QueueBind(queue: "r", exchange: "amq.fanout")))
        var properties = BasicProperties()
        properties.headers = ["CC": .array([.longString(Bytes("unknown"))])]
        client.publish("1", exchange: "amq.fanout", key: "dead", properties: properties)
        client.send(.basicGet(BasicGet(queue: "r")))
        cluster[1].heldMetadataChecks = []
        client.send(.basicReject(BasicReject(deliveryTag: 1, requeue: false)))
        cluster.run()
        #expect(cluster.queue("dead")?.machine.messagesReady == 0)
        while let answer = cluster[1].heldMetadataChecks?.popLast() { answer(true) }
        cluster[1].heldMetadataChecks = nil
        cluster.tick(1_100)
        #expect(arrivedMessages() == ["1"])
    }

    @Test func deadLettersKeepTheirOrderWhenMetadataChecksCompleteOutOfOrder() {
        cluster[1].heldMetadataChecks = []
        reject(1...3)
        bind()
        while let answer = cluster[1].heldMetadataChecks?.popLast() { answer(true) }
        cluster[1].heldMetadataChecks = nil
        cluster.tick(1_100)
        #expect(arrivedMessages() == ["1", "2", "3"])
    }
}

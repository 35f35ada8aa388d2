import AMQP
import Gateway
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Stored messages in a format that only a newer release can read.
@Suite struct UnknownFormatTests {
    private static let unknown = Bytes([0, 0, 7] + Array("from a newer release".utf8))
    private var cluster = TestCluster()
    private var client: TestClient

    init() { client = TestClient.open(cluster) }

    /// Declares the queue `q` with a message of an unknown format, followed by a readable one.
    private func fill(_ arguments: FieldTable = [:]) throws -> TestCluster.Queue {
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: arguments)))
        #expect(try restore(into: "q") == .stored(refused: 0))
        client.publish("readable", key: "q")
        _ = client.read()
        return try #require(cluster.queue("q"))
    }

    private func restore(into queue: String) throws -> RestorationOutcome? {
        let message = try RestoredMessage(Self.unknown, due: .zero, now: .zero, id: nil)
        var outcome: RestorationOutcome?
        cluster[1].gateway.restore([message], into: try #require(cluster.group(queue))) { outcome = $0 }
        cluster.run()
        return outcome
    }

    private func contents(of queue: String) throws -> [Bytes] {
        var peekedMessages: [PeekedMessage] = []
        let record = try #require(cluster[1].topology.queue(queue, vhost: "/"))
        cluster[1].gateway.peek(at: record, skipping: 0, count: 10) { peekedMessages = $0 ?? [] }
        cluster.run()
        return peekedMessages.map(\.message)
    }

    @Test(arguments: [false, true]) func consumerLeavesAnUnknownFormatInTheQueue(noAck: Bool) throws {
        _ = try fill(["x-queue-type": "quorum"])
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c", noAck: noAck)))
        #expect(client.read().filter { $0.hasPrefix("deliver") } == ["deliver c 1 [readable]"])
        if !noAck { client.send(.basicAck(BasicAck(deliveryTag: 1))) }
        // Long enough for more returns than the default delivery limit allows.
        for _ in 0..<120 { cluster.tick(1_000) }
        #expect(client.read().allSatisfy { $0 == "heartbeat" })
        client.disconnect()
        cluster.tick(1_000)
        #expect(try contents(of: "q") == [Self.unknown])
    }

    @Test func basicGetSkipsAnUnknownFormat() throws {
        _ = try fill()
        for _ in 1...2 { client.send(.basicGet(BasicGet(queue: "q", noAck: true))) }
        #expect(client.read() == ["get-ok 1 of 0 [readable]", "get-empty"])
        #expect(try contents(of: "q") == [Self.unknown])
    }

    @Test func deadLetterOfAnUnknownFormatStaysInTheSourceQueue() throws {
        client.send(.queueDeclare(QueueDeclare(queue: "target", durable: true)))
        let source = try fill(["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"])
        cluster.configure("q") { $0.maxLength = 0 }
        for _ in 0..<30 { cluster.tick(1_000) }
        #expect(cluster.queue("target")?.machine.messagesReady == 1)
        #expect(source.machine.messagesDead + source.machine.deadLettersInFlight == 1)
    }

    @Test func recentHistoryExchangeKeepsAndReplaysAnUnknownFormat() throws {
        client.send(.exchangeDeclare(ExchangeDeclare(exchange: "h", type: "x-recent-history", durable: true)))
        let history = try #require(cluster[1].topology.exchange("h", vhost: "/")?.historyQueue)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(try restore(into: history) == .stored(refused: 0))
        client.send(.exchangeBind(ExchangeBind(destination: "amq.fanout", source: "h")))
        client.send(.queueBind(QueueBind(queue: "q", exchange: "h")))
        #expect(try contents(of: "q") == [Self.unknown])
        #expect(try contents(of: history) == [Self.unknown])
    }
}

import AMQP
import AMQPServer
import Gateway
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

/// A consumer whose client does not read, with 200 messages of about 1,000 bytes assigned to it.
@Suite struct PausedDeliveryTests {
    private let cluster: TestCluster
    private let publisher: TestClient
    private let slowClient: TestClient

    init() {
        var configuration = BrokerConfiguration()
        configuration.backlogLimit = 20_000
        cluster = TestCluster(nodes: 2, configuration: configuration) { $0.tickBytesLimit = 10_000 }
        publisher = TestClient.open(cluster)
        slowClient = TestClient.open(cluster, node: 2)
    }

    private func start(noAck: Bool = false, arguments: FieldTable = [:]) throws -> TestCluster.Queue {
        publisher.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: arguments)))
        for number in 1...200 { publisher.publish("\(number) " + String(repeating: "x", count: 1_000), key: "q") }
        let queue = try #require(cluster.queue("q"))
        slowClient.isWritable = false
        slowClient.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "slow", noAck: noAck)))
        return queue
    }

    private func numbers(_ lines: [String]) -> [Int] {
        lines.filter { $0.hasPrefix("deliver") }.compactMap { line in
            line.split(separator: "[").last?.split(separator: " ").first.flatMap { Int($0) }
        }
    }

    /// Drains the socket repeatedly. The node refills it each time.
    private func readSlowly() -> [String] {
        var received: [String] = []
        for _ in 0..<30 {
            #expect(slowClient.waitingBytes < 180_000)
            received += slowClient.read()
            slowClient.connection.becameWritable()
            cluster.run()
        }
        return received
    }

    @Test(arguments: [false, true], [false, true])
    func eachBodyIsSentOnceWithoutTheRedeliveredFlag(noAck: Bool, isLimited: Bool) throws {
        let queue = try start(noAck: noAck, arguments: isLimited ? ["x-max-length": .int64(1_000_000)] : [:])
        #expect(queue.sentBytes < 50_000)
        let received = readSlowly()
        #expect(numbers(received) == Array(1...200))
        #expect(!received.contains { $0.contains("again") })
        #expect(queue.sentBytes < 210_000)
    }

    @Test func pausedDeliveryStaysPausedAfterAFailover() throws {
        let queue = try start()
        cluster.elect(NodeID(2), try #require(cluster.group("q")))
        cluster.run()
        #expect(queue.sentBytes < 50_000)
        #expect(numbers(readSlowly()) == Array(1...200))
    }

    @Test func otherConsumersGetNewMessages() throws {
        _ = try start()
        publisher.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "quick")))
        for number in 201...210 { publisher.publish("\(number) x", key: "q") }
        #expect(numbers(publisher.read()).suffix(10) == Array(201...210))
    }

    @Test func pausedConsumersChannelStillReceivesConfirms() throws {
        let queue = try start()
        slowClient.send(.confirmSelect(ConfirmSelect()))
        slowClient.publish("201 x", key: "q")
        #expect(queue.sentBytes < 50_000)
        #expect(slowClient.read().contains("ack 1"))
    }

    @Test(arguments: [false, true]) func unsentMessagesAreRequeuedWhenTheConsumerEnds(disconnects: Bool) throws {
        let queue = try start()
        if disconnects {
            slowClient.disconnect()
        } else {
            slowClient.send(.basicCancel(BasicCancel(consumerTag: "slow")))
        }
        #expect(queue.sentBytes < 50_000)
        let keptCount = disconnects ? 0 : numbers(slowClient.read()).count
        #expect(queue.machine.messagesUnacknowledged == keptCount && queue.machine.messagesReady == 200 - keptCount)
    }
}

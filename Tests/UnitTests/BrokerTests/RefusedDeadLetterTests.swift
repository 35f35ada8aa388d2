import AMQP
import Gateway
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Dead letters whose target queue is full.
@Suite struct RefusedDeadLetterTests {
    private let cluster: TestCluster
    private let client: TestClient

    init() {
        cluster = TestCluster(nodes: 2)
        client = TestClient.open(cluster)
        client.send(.exchangeDeclare(ExchangeDeclare(exchange: "x", durable: true)))
    }

    /// Declares a queue whose dead letters go to the exchange `x`, with `key` as their routing key.
    private func declare(_ name: String, key: String?, ttl: Int64? = nil, length: Int64? = nil) {
        var arguments: FieldTable = [
            "x-dead-letter-exchange": "x", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
        ]
        arguments["x-dead-letter-routing-key"] = key.map { .string($0) }
        arguments["x-message-ttl"] = ttl.map { .int64($0) }
        arguments["x-max-length"] = length.map { .int64($0) }
        client.send(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        client.send(.queueBind(QueueBind(queue: name, exchange: "x", routingKey: name)))
    }

    private func declareTarget(_ name: String, length: Int64? = nil, bytes: Int64? = nil) throws -> TestCluster.Queue {
        var arguments: FieldTable = ["x-overflow": "reject-publish"]
        arguments["x-max-length"] = length.map { .int64($0) }
        arguments["x-max-length-bytes"] = bytes.map { .int64($0) }
        client.send(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: arguments)))
        client.send(.queueBind(QueueBind(queue: name, exchange: "x", routingKey: name)))
        return try #require(cluster.queue(name))
    }

    private func consume(_ queue: String, by client: TestClient? = nil) -> [String] {
        let consumer = client ?? TestClient.open(cluster)
        consumer.send(.basicConsume(BasicConsume(queue: queue, consumerTag: "c", noAck: true)))
        cluster.tick(3_000)
        return bodies(consumer)
    }

    private func bodies(_ consumer: TestClient) -> [String] {
        consumer.read().filter { $0.hasPrefix("deliver") }.compactMap {
            $0.dropLast().split(separator: "[").last.map { String($0) }
        }
    }

    /// Declares a queue whose messages become dead letters at once, and keep their routing keys.
    private func declareDelay() throws -> TestCluster.Queue {
        declare("delay", key: nil, ttl: 0)
        client.send(.queueBind(QueueBind(queue: "delay", exchange: "amq.fanout", routingKey: "")))
        return try #require(cluster.queue("delay"))
    }

    private func delay(_ numbers: ClosedRange<Int>, key: String) {
        for number in numbers { client.publish("\(number)", exchange: "amq.fanout", key: key) }
    }

    @Test(arguments: ["missing", "full", "leaderless"])
    func blockedDeadLettersDoNotDelayOtherTargets(targetState: String) throws {
        let source = try declareDelay()
        _ = try declareTarget("healthy")
        if targetState != "missing" { _ = try declareTarget("sick", length: targetState == "full" ? 0 : nil) }
        if targetState == "leaderless" { cluster.deposeLeader(try #require(cluster.group("sick"))) }
        delay(1...1_100, key: "sick")
        delay(1...1, key: "healthy")
        #expect(consume("healthy") == ["1"])
        let blocked = source.machine.contents.blockedLetters
        #expect(blocked.count == 1_100 && (targetState == "missing" ? blocked.routingKey : blocked.queue) == "sick")

        switch targetState {
        case "missing": _ = try declareTarget("sick")
        case "full": cluster.configure("sick") { $0.maxLength = nil }
        default: cluster.elect(NodeID(1), try #require(cluster.group("sick")))
        }
        delay(1_101...1_110, key: "sick")
        #expect(consume("sick") == (1...1_110).map { "\($0)" })
        #expect(source.machine.isEmpty && source.machine.contents.blockedLetters.count == 0)
    }

    /// Targets fill and empty, the source changes its leader, and the topology changes.
    @Test(arguments: 0..<UInt64(8)) func everyTargetGetsItsDeadLettersOnceAndInOrder(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let source = try declareDelay()
        let group = try #require(cluster.group("delay"))
        for name in ["a", "b"] {
            _ = try declareTarget(name, length: 0)
            client.send(.queueBind(QueueBind(queue: name, exchange: "x", routingKey: "ab")))
        }
        var keys: [String] = []
        for step in 0..<300 {
            if step == 200 { _ = try declareTarget("c") }
            switch random.next(below: 16) {
            case 0, 1, 2: cluster.tick(random.next(below: 700))
            case 3, 4:
                cluster.configure(random.oneIn(2) ? "a" : "b") { $0.maxLength? += random.next(below: 8) }
            case 5: client.send(.queueBind(QueueBind(queue: "a", exchange: "x", routingKey: "\(step)")))
            case 6:
                source.dropsReplies = true
                cluster.tick(300)
                source.dropsReplies = false
                cluster.deposeLeader(group)
                cluster.elect(NodeID(1), group)
            default:
                let key = ["a", "b", "ab", "c"][Int(random.next(below: 4))]
                delay(keys.count...keys.count, key: key)
                keys.append(key)
            }
        }
        for name: Character in ["a", "b", "c"] {
            #expect(consume("\(name)") == keys.indices.filter { keys[$0].contains(name) }.map { "\($0)" })
        }
        #expect(source.machine.isEmpty)
    }

    @Test func unrelatedChangesDoNotRereadBlockedDeadLetters() throws {
        let source = try declareDelay()
        delay(1...3, key: "missing")
        cluster.tick(2_000)
        let sent = source.sentBytes
        client.send(.queueDeclare(QueueDeclare(queue: "other", durable: true)))
        client.send(.queueBind(QueueBind(queue: "other", exchange: "amq.direct", routingKey: "missing")))
        let policy = PolicyRecord(
            kind: .user, vhost: "/", name: "p", pattern: "^other$", scope: .queues, definition: ["max-length": .int(1)])
        cluster.change(.putPolicy(policy))
        cluster.tick(3_000)
        #expect(source.sentBytes == sent && source.machine.contents.blockedLetters.count == 3)
    }

    @Test func leaderlessTargetIsSentOnlyOneDeadLetter() throws {
        _ = try declareDelay()
        let target = try declareTarget("sick", length: 0)
        let group = try #require(cluster.group("sick"))
        cluster.deposeLeader(group)
        delay(1...100, key: "sick")
        cluster.tick(2_000)
        cluster.elect(NodeID(1), group)
        cluster.run()
        #expect((1...2).contains(target.machine.traffic.published))
    }

    @Test func fullTargetIsOfferedOneDeadLetterPerSecond() throws {
        let target = try declareTarget("dead", length: 1)
        let names = ["a", "b", "c"]
        for name in names {
            declare(name, key: "dead", ttl: 0)
            for number in 1...500 { client.publish("\(name)\(number)", key: name) }
        }
        cluster.tick(3_000)
        let publishCount = target.machine.traffic.published
        cluster.tick(5_000)
        #expect((4...6).contains(target.machine.traffic.published - publishCount))

        let arrivedBodies = consume("dead")
        #expect(arrivedBodies.count == 1_500)
        for name in names { #expect(arrivedBodies.filter { $0.hasPrefix(name) } == (1...500).map { "\(name)\($0)" }) }
    }

    @Test func unroutableDeadLettersAreNotRetriedUntilTheTopologyChanges() throws {
        declare("a", key: "dead", ttl: 0)
        for number in 1...3 { client.publish("\(number)", key: "a") }
        cluster.tick(2_000)
        cluster[1].heldMetadataChecks = []
        cluster.tick(3_000)
        #expect(cluster[1].heldMetadataChecks?.count == 0)
        cluster[1].heldMetadataChecks = nil
        _ = try declareTarget("dead")
        #expect(consume("dead") == ["1", "2", "3"])
    }

    @Test func blockedDeadLettersFollowANewRoute() throws {
        _ = try declareTarget("dead", length: 0)
        _ = try declareTarget("other")
        for name in ["a", "b"] { declare(name, key: "for \(name)", ttl: 0) }
        for name in ["a", "b"] {
            client.send(.queueBind(QueueBind(queue: "dead", exchange: "x", routingKey: "for \(name)")))
            for number in 1...3 { client.publish("\(name)\(number)", key: name) }
        }
        cluster.tick(2_000)
        client.send(.queueBind(QueueBind(queue: "other", exchange: "x", routingKey: "for b")))
        client.send(.queueUnbind(QueueUnbind(queue: "dead", exchange: "x", routingKey: "for b")))
        #expect(consume("other") == ["b1", "b2", "b3"])
        #expect(cluster.queue("b")?.machine.messagesUnacknowledged == 0)
    }

    @Test func oversizedDeadLetterDoesNotBlockOthers() throws {
        _ = try declareTarget("dead", bytes: 10)
        declare("a", key: "dead", ttl: 0)
        for body in ["longer than the whole queue", "1", "2"] { client.publish(body, key: "a") }
        #expect(consume("dead") == ["1", "2"])
        #expect(cluster.queue("a")?.machine.messagesUnacknowledged == 1)
    }

    @Test func smallDeadLetterDoesNotLiftTheInFlightByteLimit() throws {
        let target = try declareTarget("dead", length: 0)
        declare("a", key: "dead")
        cluster.configure("a") { ($0.overflow, $0.maxLength) = (.dropHead, 0) }
        let source = try #require(cluster.queue("a"))
        // Until the target replies, every dead letter that the source has sent is in memory.
        let group = try #require(cluster.group("dead"))
        cluster.deposeLeader(group)
        client.publish("small", key: "a")
        cluster.configure("a") { $0.maxLength = nil }
        let body = String(repeating: "x", count: 1 << 20)
        for _ in 0..<30 { client.publish(body, key: "a", frameMax: 131_072) }
        cluster.configure("a") { $0.maxLength = 0 }
        cluster.tick(500)
        #expect(source.sentBytes < 17 << 20)

        cluster.elect(NodeID(1), group)
        cluster.tick(2_000)
        #expect(source.machine.contents.blockedLetters.count == 31)

        cluster.configure("dead") { $0.maxLength = nil }
        cluster.tick(2_000)
        #expect(target.machine.messagesReady == 31 && source.machine.messagesUnacknowledged == 0)
    }

    @Test func fullQueuesInADeadLetterCycleDrain() {
        declare("work", key: "retry", length: 200)
        declare("retry", key: "work", ttl: 0, length: 200)
        // The worker rejects more messages than fit into both queues and their in-flight dead letters.
        let worker = TestClient.open(cluster)
        worker.send(.basicConsume(BasicConsume(queue: "work", consumerTag: "w")))
        for number in 1...1_800 { client.publish("\(number)", key: "work") }
        worker.send(.basicCancel(BasicCancel(consumerTag: "w")))
        worker.send(.basicNack(BasicNack(deliveryTag: 1_800, multiple: true, requeue: false)))
        cluster.tick(5_000)
        let consumer = TestClient.open(cluster)
        let arrivedBodies = consume("work", by: consumer)
        #expect(arrivedBodies.compactMap { Int($0) }.sorted() == Array(1...1_800))
    }
}

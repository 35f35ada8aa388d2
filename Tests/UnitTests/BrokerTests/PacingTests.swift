import AMQP
import AMQPServer
import Gateway
import Primitives
import QuorumQueue
import Testing
import Topology

/// A publisher hands its messages to the queues no faster than the loop's memory and turn budget allow.
@Suite struct PacingTests {
    /// Nodes with the minimum budget for unacknowledged commands, 16 MiB.
    private let cluster: TestCluster
    private let client: TestClient
    private static let mebibyte = String(repeating: "x", count: 1 << 20)

    init() {
        var configuration = BrokerConfiguration()
        configuration.resourceLimits = ResourceLimits(memory: 64 << 20)
        cluster = TestCluster(nodes: 2, configuration: configuration)
        client = TestClient.open(cluster)
    }

    /// Binds new queues to `amq.fanout`, and opens the channel's sessions with one message that is then purged.
    private func bindQueues(_ count: Int) -> [String] {
        let names = (0..<count).map { "q\($0)" }
        for name in names {
            client.send(.queueDeclare(QueueDeclare(queue: name, durable: true)))
            client.send(.queueBind(QueueBind(queue: name, exchange: "amq.fanout")))
        }
        fanOut("first")
        for name in names { client.send(.queuePurge(QueuePurge(queue: name))) }
        _ = client.read()
        return names
    }

    private func fanOut(_ body: String) { client.publish(body, exchange: "amq.fanout", key: "", frameMax: 131_072) }

    private func readyCounts(_ names: [String]) -> [Int] {
        names.map { Int(cluster.queue($0)?.machine.messagesReady ?? 0) }
    }

    private func withholdAnswers(of names: [String]) {
        for name in names { cluster.queue(name)?.dropsReplies = true }
    }

    private func releaseAnswers(of names: [String]) {
        for name in names {
            cluster.queue(name)?.dropsReplies = false
            if let group = cluster.group(name) { cluster.elect(NodeID(1), group) }
        }
        cluster.run()
    }

    @Test func aLargeMessageReachesManyQueuesAFewAtATime() {
        let names = bindQueues(40)
        client.send(.confirmSelect(ConfirmSelect(noWait: true)))
        withholdAnswers(of: names)
        fanOut(PacingTests.mebibyte)
        fanOut("behind")
        #expect((1...17).contains(readyCounts(names).reduce(0, +)))
        #expect(!client.isReading)
        // Back-pressure is not an operation that times out.
        cluster.tick(61_000)
        releaseAnswers(of: names)
        #expect(readyCounts(names) == names.map { _ in 2 })
        #expect(client.read().last { $0 != "heartbeat" }?.hasPrefix("ack 2") == true)
        #expect(client.isReading)
    }

    @Test func smallMessagesToManyQueuesShareOneBudget() {
        let names = bindQueues(20)
        withholdAnswers(of: names)
        let body = String(repeating: "x", count: 10_000)
        var published = 0
        while client.isReading && published < 200 {
            fanOut(body)
            published += 1
        }
        #expect(published * names.count * 10_000 < 17 << 20)
        releaseAnswers(of: names)
        #expect(client.isReading && readyCounts(names) == names.map { _ in published })
    }

    @Test func unresponsiveQueuesDoNotBlockPublishersOfOtherQueues() {
        let names = bindQueues(20)
        withholdAnswers(of: names)
        fanOut(PacingTests.mebibyte)
        let other = TestClient.open(cluster)
        other.send(.queueDeclare(QueueDeclare(queue: "healthy", durable: true)))
        for _ in 0..<20 { other.publish(String(repeating: "x", count: 100_000), key: "healthy") }
        #expect(readyCounts(["healthy"]) == [20] && other.isReading)
    }

    @Test func commitIsPacedAcrossQueuesWithOneEntryPerQueue() {
        let names = bindQueues(30)
        client.send(.txSelect(TxSelect()))
        for _ in 0..<9 { fanOut(String(repeating: "x", count: 100_000)) }
        withholdAnswers(of: names)
        client.send(.txCommit(TxCommit()))
        #expect(Set(readyCounts(names)) == [0, 9])
        releaseAnswers(of: names)
        #expect(client.read() == ["tx.select-ok", "tx.commit-ok"])
        #expect(readyCounts(names) == names.map { _ in 9 })
        #expect(names.allSatisfy { cluster.queue($0)?.log.contains { $0.bodies.count >= 900_000 } == true })
    }

    @Test(arguments: [false, true]) func aCommitIsCompletedWhenItsClientLeaves(isClean: Bool) {
        let names = bindQueues(20)
        client.send(.txSelect(TxSelect()))
        fanOut(PacingTests.mebibyte)
        withholdAnswers(of: names)
        client.send(.txCommit(TxCommit()))
        if isClean {
            client.send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
        } else {
            client.disconnect()
        }
        cluster.tick(isClean ? 20_000 : 2_000)
        releaseAnswers(of: names)
        #expect(readyCounts(names) == names.map { _ in 1 })
        if isClean {
            #expect(client.read().last == "connection.close-ok")
        } else {
            #expect(cluster[1].gateway.connectionSnapshots().isEmpty)
        }
    }

    @Test func disconnectedClientStopsWaitingForQueuesAfterATimeout() {
        let names = bindQueues(20)
        withholdAnswers(of: names)
        fanOut(PacingTests.mebibyte)
        client.disconnect()
        cluster.tick(7_000)
        #expect(cluster[1].gateway.connectionSnapshots().isEmpty)
    }

    @Test func sessionThatExpiresDuringAFanOutIsReplaced() {
        let names = bindQueues(20)
        client.send(.confirmSelect(ConfirmSelect(noWait: true)))
        withholdAnswers(of: names.dropLast())
        fanOut(PacingTests.mebibyte)
        cluster.expire(NodeID(1), at: "q19")
        cluster.run()
        releaseAnswers(of: names)
        #expect(client.read() == ["ack 1"])
        #expect(readyCounts(names) == names.map { _ in 1 })
    }

    @Test(arguments: [false, true]) func largeSocketReadIsRoutedOverSeveralTurns(thenDisconnects: Bool) {
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.send(.queueBind(QueueBind(queue: "q", exchange: "amq.topic", routingKey: "#")))
        var writer = ByteWriter()
        for number in 0..<6_000 {
            Method.basicPublish(BasicPublish(exchange: "amq.topic", routingKey: "key.\(number)"))
                .encodeFrame(channel: 1, into: &writer)
            BasicProperties().encoded().withUnsafeBytes { properties in
                Bytes("\(number)").withUnsafeBytes {
                    writer.writeContent(channel: 1, properties: properties, body: $0, frameMax: 0)
                }
            }
        }
        #expect(writer.withUnsafeBytes { client.connection.receive($0) } == writer.count)
        #expect(cluster[1].gateway.channelSnapshots().allSatisfy { $0.traffic.received < 5_000 })
        if thenDisconnects { client.disconnect() }
        cluster.run()
        let reader = TestClient.open(cluster)
        reader.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c", noAck: true, noWait: true)))
        let isComplete = reader.read() == (0..<6_000).map { "deliver c \($0 + 1) [\($0)]" }
        #expect(isComplete)
        #expect(cluster[1].gateway.connectionSnapshots().count == (thenDisconnects ? 1 : 2))
    }

    @Test func manyExclusiveQueuesAreDeletedInSeveralSteps() {
        for number in 0..<600 { client.send(.queueDeclare(QueueDeclare(queue: "e\(number)", exclusive: true))) }
        client.send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
        #expect(client.read().last == "connection.close-ok")
        #expect(cluster[1].topology.queues.isEmpty)
        #expect(cluster[1].maxChangesPerFlush <= 256)
    }
}

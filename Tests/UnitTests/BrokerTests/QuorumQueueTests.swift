import AMQP
import AMQPServer
import Gateway
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

@Suite struct QuorumQueueTests {
    /// A client with channel 1 open and the durable queue `q` declared.
    private func start(_ cluster: TestCluster, node: Int = 1, properties: FieldTable = [:]) -> TestClient {
        let client = TestClient.open(cluster, node: node, properties: properties)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: ["x-queue-type": "quorum"])))
        _ = client.read()
        return client
    }

    private func consume(_ client: TestClient, _ tag: String = "c", noAck: Bool = false, queue: String = "q") {
        client.send(.basicConsume(BasicConsume(queue: queue, consumerTag: tag, noAck: noAck)))
    }

    @Test func declaresOnceAndAnswersWithCounts() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(client.read() == ["declare-ok q 0 0"])
        client.publish("one", key: "q")
        consume(client, noAck: false)
        client.publish("two", key: "q")
        _ = client.read()
        client.send(.basicCancel(BasicCancel(consumerTag: "c")))
        client.publish("three", key: "q")
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(client.read() == ["cancel-ok c", "declare-ok q 1 0"])
        client.send(.queueDeclare(QueueDeclare(queue: "q", passive: true)))
        #expect(client.read() == ["declare-ok q 1 0"])
        client.send(.queueDeclare(QueueDeclare(queue: "q")))
        #expect(
            client.read() == [
                "channel.close 406 PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'q' in vhost '/': "
                    + "received 'false' but current is 'true'"
            ])
    }

    @Test func batchOfPublishesGetsOneMultipleAck() {
        let cluster = TestCluster()
        let client = start(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        #expect(client.read() == ["confirm.select-ok"])
        var batch: [UInt8] = []
        for number in 1...3 {
            var writer = ByteWriter()
            Method.basicPublish(BasicPublish(routingKey: "q")).encodeFrame(channel: 1, into: &writer)
            BasicProperties().encoded().withUnsafeBytes { raw in
                Bytes("m\(number)").withUnsafeBytes {
                    writer.writeContent(channel: 1, properties: raw, body: $0, frameMax: 0)
                }
            }
            batch += writer.take().toArray()
        }
        client.sendBytes(batch)
        #expect(client.read() == ["ack 3 multiple"])
        #expect(cluster.queue("q")?.machine.messagesReady == 3)
    }

    @Test func confirmsOnlyCommittedMessages() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        client.publish("one", key: "q")
        #expect(client.read() == ["confirm.select-ok", "ack 1"])
        guard let group = cluster.group("q") else {
            Issue.record("no queue")
            return
        }
        cluster.deposeLeader(group)
        client.publish("two", key: "q")
        client.publish("three", key: "q")
        #expect(client.read() == [])
        cluster.elect(NodeID(1), group)
        #expect(client.read() == ["ack 3 multiple"])
        #expect(cluster.queue("q")?.machine.messagesReady == 3)
    }

    @Test func deliversInOrderAndSettles() {
        let cluster = TestCluster()
        let client = start(cluster)
        for body in ["a", "b", "c"] { client.publish(body, key: "q") }
        consume(client)
        #expect(client.read() == ["consume-ok c", "deliver c 1 [a]", "deliver c 2 [b]", "deliver c 3 [c]"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 3)
        client.send(.basicAck(BasicAck(deliveryTag: 2, multiple: true)))
        _ = client.read()
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 1)
        client.send(.basicAck(BasicAck(deliveryTag: 2)))
        #expect(client.read() == ["channel.close 406 PRECONDITION_FAILED - unknown delivery tag 2"])
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }

    @Test func autoAckSettlesOnlyAfterTheSocketWrite() {
        let cluster = TestCluster()
        let client = start(cluster)
        consume(client, noAck: true)
        client.isWritable = false
        client.publish("a", key: "q")
        #expect(client.read() == ["consume-ok c", "deliver c 1 [a]"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 1)
        client.isWritable = true
        client.connection.becameWritable()
        _ = client.read()
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 0)
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        #expect(client.read() == ["channel.close 406 PRECONDITION_FAILED - unknown delivery tag 1"])
    }

    @Test func respectsThePrefetchCount() {
        let cluster = TestCluster()
        let client = start(cluster)
        client.send(.basicQos(BasicQos(prefetchCount: 2)))
        for body in ["a", "b", "c"] { client.publish(body, key: "q") }
        consume(client)
        #expect(client.read() == ["basic.qos-ok", "consume-ok c", "deliver c 1 [a]", "deliver c 2 [b]"])
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        #expect(client.read() == ["deliver c 3 [c]"])
        client.publish("d", key: "q")
        #expect(client.read() == [])
        client.send(.basicQos(BasicQos(prefetchCount: 3, global: true)))
        #expect(client.read() == ["basic.qos-ok", "deliver c 4 [d]"])
    }

    @Test func rejectNackAndRecoverRequeueMessages() {
        let cluster = TestCluster()
        let client = start(cluster)
        client.send(.basicQos(BasicQos(prefetchCount: 1)))
        client.publish("a", key: "q")
        client.publish("b", key: "q")
        consume(client)
        _ = client.read()
        client.send(.basicReject(BasicReject(deliveryTag: 1, requeue: true)))
        let redeliveries = client.read()
        #expect(redeliveries == ["deliver c 2 again [a]"])
        client.send(.basicNack(BasicNack(deliveryTag: 2, requeue: true)))
        #expect(client.read() == ["deliver c 3 again [a]"])
        client.send(.basicNack(BasicNack(deliveryTag: 3, requeue: false)))
        #expect(client.read() == ["deliver c 4 [b]"])
        client.send(.basicRecover(BasicRecover(requeue: true)))
        #expect(client.read() == ["basic.recover-ok", "deliver c 5 again [b]"])
    }

    @Test func addsTheDeliveryCountToTheHeaders() {
        let cluster = TestCluster()
        let client = start(cluster)
        var properties = BasicProperties()
        properties.contentType = "text/plain"
        properties.headers = ["mine": 1, "x-delivery-count": "forged"]
        properties.correlationID = "id"
        client.publish("a", key: "q", properties: properties)
        consume(client)
        #expect(client.readProperties() == [properties])
        client.send(.basicReject(BasicReject(deliveryTag: 1, requeue: true)))
        guard let second = client.readProperties().first else {
            Issue.record("not delivered again")
            return
        }
        #expect(second.headers?["x-delivery-count"] == .int64(1))
        #expect(second.headers?["mine"] == 1)
        #expect(second.contentType == "text/plain")
        #expect(second.correlationID == "id")
    }

    @Test func requeuesTheMessagesOfAClosedConnection() {
        let cluster = TestCluster()
        let first = start(cluster)
        first.publish("a", key: "q")
        consume(first)
        _ = first.read()
        let second = TestClient.open(cluster)
        consume(second, "d")
        #expect(second.read() == ["consume-ok d"])
        first.disconnect()
        #expect(second.read() == ["deliver d 1 again [a]"])
    }

    @Test func basicGetReturnsOneMessageAtATime() {
        let cluster = TestCluster()
        let client = start(cluster)
        client.publish("a", key: "q")
        client.publish("b", key: "q")
        client.send(.basicGet(BasicGet(queue: "q")))
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        client.send(.basicGet(BasicGet(queue: "q")))
        #expect(client.read() == ["get-ok 1 of 1 [a]", "get-ok 2 of 0 [b]", "get-empty"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 1)
        client.send(.basicNack(BasicNack(deliveryTag: 1, requeue: true)))
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        #expect(client.read() == ["get-ok 3 again of 0 [a]"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 0)
    }

    @Test func laterFramesWaitForAPendingOperation() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        guard let group = cluster.group("q") else {
            Issue.record("no queue")
            return
        }
        cluster.deposeLeader(group)
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        client.publish("late", key: "q")
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        client.send(.basicQos(BasicQos(prefetchCount: 5)))
        #expect(client.read() == [])
        cluster.elect(NodeID(1), group)
        #expect(client.read() == ["get-empty", "get-ok 1 of 0 [late]", "basic.qos-ok"])
    }

    /// The queue expires this node's sessions. Only a client with a consumer or unsettled messages gets an error.
    @Test func sessionExpiryIsInvisibleToAnIdleClient() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.send(.confirmSelect(ConfirmSelect()))
        client.publish("one", key: "q")
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        #expect(client.read() == ["declare-ok q 0 0", "confirm.select-ok", "ack 1", "get-ok 1 of 0 [one]"])
        cluster.expire(NodeID(1), at: "q")
        cluster.run()
        client.publish("two", key: "q")
        #expect(client.read() == ["ack 2"])
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c")))
        #expect(client.read() == ["consume-ok c", "deliver c 2 [two]"])
        cluster.expire(NodeID(1), at: "q")
        #expect(client.read().first?.contains("lost contact with this node for too long") == true)
    }

    /// The queue of an earlier `basic.get` is deleted while a second `basic.get` is pending.
    @Test func pendingGetIsUnaffectedByTheDeletionOfAnotherQueue() throws {
        let cluster = TestCluster(nodes: 2) { $0.cacheLimit = 0 }
        let client = TestClient.open(cluster)
        for name in ["one", "two"] {
            client.send(.queueDeclare(QueueDeclare(queue: name, durable: true)))
            client.publish(name, key: name)
        }
        client.send(.basicGet(BasicGet(queue: "one", noAck: true)))
        #expect(client.read() == ["declare-ok one 0 0", "declare-ok two 0 0", "get-ok 1 of 0 [one]"])
        cluster[1].holdsReads = true
        client.send(.basicGet(BasicGet(queue: "two", noAck: true)))
        #expect(client.read() == [])
        cluster.change(.deleteQueue(vhost: "/", name: "one", expected: nil))
        #expect(client.read() == [])
        cluster[1].holdsReads = false
        client.send(.basicQos(BasicQos(prefetchCount: 1)))
        cluster.elect(NodeID(1), try #require(cluster.group("two")))
        #expect(client.read() == ["get-ok 2 of 0 [two]", "basic.qos-ok"])
    }

    @Test func passiveDeclarationWaitsForTheCountsAndThenFails() throws {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        client.publish("one", key: "q")
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        client.send(.queueDeclare(QueueDeclare(queue: "q", passive: true)))
        cluster.tick(5_000)
        #expect(client.read() == [])
        cluster.elect(NodeID(2), group)
        cluster.tick(100)
        #expect(client.read() == ["declare-ok q 1 0"])
        cluster.deposeLeader(group)
        client.send(.queueDeclare(QueueDeclare(queue: "q", passive: true)))
        cluster.tick(61_000)
        #expect(client.read().first { $0 != "heartbeat" }?.hasPrefix("channel.close 541 INTERNAL_ERROR") == true)
    }

    @Test func operationsOnALeaderlessQueueTimeOut() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        if let group = cluster.group("q") { cluster.deposeLeader(group) }
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        cluster.tick(2_100)
        #expect(client.read() == ["declare-ok q 0 0"])
        consume(client)
        cluster.tick(61_000)
        #expect(client.read().last { $0 != "heartbeat" }?.hasPrefix("channel.close 541 INTERNAL_ERROR") == true)
    }

    @Test func purgesAndDeletes() {
        let cluster = TestCluster()
        let client = start(cluster)
        for body in ["a", "b", "c"] { client.publish(body, key: "q") }
        client.send(.queuePurge(QueuePurge(queue: "q")))
        #expect(client.read() == ["purge-ok 3"])
        client.publish("d", key: "q")
        client.send(.queueDelete(QueueDelete(queue: "q", ifEmpty: true)))
        #expect(client.read() == ["channel.close 406 PRECONDITION_FAILED - queue 'q' in vhost '/' not empty"])
        client.send(.channelCloseOk(ChannelCloseOk()))
        client.send(.channelOpen(ChannelOpen()))
        client.send(.queueDelete(QueueDelete(queue: "q")))
        client.send(.queueDelete(QueueDelete(queue: "q")))
        #expect(client.read() == ["channel.open-ok", "delete-ok 1", "delete-ok 0"])
    }

    @Test func queueDeletionCancelsItsConsumers() {
        let cluster = TestCluster()
        let client = start(
            cluster, properties: ["capabilities": .table(["consumer_cancel_notify": true])])
        client.send(.confirmSelect(ConfirmSelect()))
        consume(client)
        client.publish("a", key: "q")
        #expect(client.read() == ["confirm.select-ok", "consume-ok c", "deliver c 1 [a]", "ack 1"])
        let other = TestClient.open(cluster)
        other.send(.queueDelete(QueueDelete(queue: "q")))
        #expect(other.read() == ["delete-ok 0"])
        #expect(client.read() == ["cancel c"])
        // The ack for the deleted queue is accepted, and a new publish is unroutable.
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.publish("b", key: "q", mandatory: true)
        #expect(client.read() == ["return 312 /q [b]", "ack 2"])
    }

    @Test func pendingPublishesAreConfirmedWhenTheQueueIsDeleted() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        if let group = cluster.group("q") { cluster.deposeLeader(group) }
        client.publish("a", key: "q")
        #expect(client.read() == [])
        cluster.change(.deleteQueue(vhost: "/", name: "q", expected: nil))
        #expect(client.read() == ["ack 1"])
    }

    @Test func consumersSurviveALeaderChange() {
        let cluster = TestCluster(nodes: 3)
        let publisher = start(cluster, node: 1)
        publisher.send(.confirmSelect(ConfirmSelect()))
        let consumer = TestClient.open(cluster, node: 2)
        consume(consumer)
        publisher.publish("a", key: "q")
        #expect(consumer.read() == ["consume-ok c", "deliver c 1 [a]"])
        guard let group = cluster.group("q") else {
            Issue.record("no queue")
            return
        }
        cluster.deposeLeader(group)
        publisher.publish("b", key: "q")
        consumer.send(.basicAck(BasicAck(deliveryTag: 1)))
        cluster.elect(NodeID(3), group)
        #expect(publisher.read() == ["confirm.select-ok", "ack 1", "ack 2"])
        #expect(consumer.read() == ["deliver c 2 [b]"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 1)
    }

    @Test func competingConsumersTakeTurns() {
        let cluster = TestCluster()
        let client = start(cluster)
        consume(client, "one")
        consume(client, "two")
        _ = client.read()
        for body in ["a", "b", "c", "d"] { client.publish(body, key: "q") }
        #expect(
            client.read() == ["deliver one 1 [a]", "deliver two 2 [b]", "deliver one 3 [c]", "deliver two 4 [d]"])
    }

    @Test func refusesDuplicateConsumerTagsAndConflictingExclusiveUse() {
        let cluster = TestCluster()
        let client = start(cluster)
        consume(client)
        client.send(.channelOpen(ChannelOpen()), channel: 2)
        client.send(.basicConsume(BasicConsume(queue: "q", exclusive: true)), channel: 2)
        #expect(
            client.read() == [
                "consume-ok c", "#2 channel.open-ok",
                "#2 channel.close 403 ACCESS_REFUSED - queue 'q' in vhost '/' in exclusive use",
            ])
        consume(client)
        #expect(client.read() == ["connection.close 530 NOT_ALLOWED - attempt to reuse consumer tag 'c'"])
    }

    @Test func stopsReadingWhenAQueueFallsBehind() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        guard let group = cluster.group("q") else {
            Issue.record("no queue")
            return
        }
        cluster.deposeLeader(group)
        let body = String(repeating: "x", count: 1 << 20)
        for _ in 0..<9 { client.publish(body, key: "q", frameMax: 131_072) }
        #expect(!client.isReading)
        cluster.elect(NodeID(1), group)
        cluster.run()
        #expect(client.isReading)
        #expect(cluster.queue("q")?.machine.messagesReady == 9)
    }

    /// No client received the message, so the attempts must not count as failed deliveries.
    @Test func abandonedGetsDoNotCountTowardsTheDeliveryLimit() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        let policy = PolicyRecord(
            kind: .user, vhost: "/", name: "p", pattern: "^q$", scope: .queues, definition: ["delivery-limit": .int(2)])
        cluster.change(.putPolicy(policy))
        client.publish("one", key: "q")
        cluster.deposeLeader(cluster.group("q")!)
        for _ in 0..<5 {
            let poller = TestClient.open(cluster)
            poller.send(.basicGet(BasicGet(queue: "q")))
            poller.disconnect()
        }
        cluster.elect(NodeID(1), cluster.group("q")!)
        cluster.run()
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }

    /// The confirm count can be read at any time, and does not depend on which queue replies first.
    @Test func confirmCountIsCorrectWhenOneQueueNacksAndAnotherIsLeaderless() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "full", durable: true)))
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        cluster.configure("full") { ($0.maxLength, $0.overflow) = (0, .rejectPublish) }
        cluster.deposeLeader(cluster.group("q")!)
        client.publish("one", key: "q")
        for _ in 0..<3 { client.publish("two", key: "full") }
        #expect(client.read() == ["nack 2", "nack 3", "nack 4"])
        #expect(cluster[1].gateway.traffic.confirmed == 0)
        cluster.elect(NodeID(1), cluster.group("q")!)
        #expect(client.read() == ["ack 1"])
        #expect(cluster[1].gateway.traffic.confirmed == 1)
    }

    @Test func acceptsMultiFrameBodiesAndRefusesOversizedOnes() {
        var configuration = BrokerConfiguration()
        configuration.maxMessageSize = 100_000
        let cluster = TestCluster(configuration: configuration)
        let client = start(cluster)
        let body = String(repeating: "0123456789", count: 10_000)
        client.publish(body, key: "q", frameMax: 4_096)
        client.publish("", key: "q")
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        client.send(.basicGet(BasicGet(queue: "q", noAck: true)))
        #expect(client.read() == ["get-ok 1 of 1 [\(body)]", "get-ok 2 of 0 []"])
        client.publish(body + "x", key: "q")
        #expect(
            client.read() == [
                "channel.close 406 PRECONDITION_FAILED - message size 100001 is larger than configured max size 100000"
            ])
    }

    /// Two declarations time out waiting for their message counts in the same tick. A publish to the first queue is
    /// queued after the second declaration.
    @Test func publishQueuedAfterATimedOutDeclarationIsStored() throws {
        let cluster = TestCluster(nodes: 2)
        let clients = ["a": TestClient.open(cluster), "b": TestClient.open(cluster)].sorted { $0.key < $1.key }
        for (queue, client) in clients { client.send(.queueDeclare(QueueDeclare(queue: queue, durable: true))) }
        let groups = try clients.map { try #require(cluster.group($0.key)) }
        for group in groups { cluster.deposeLeader(group) }
        for (queue, client) in clients { client.send(.queueDeclare(QueueDeclare(queue: queue, durable: true))) }
        clients[1].value.publish("one", key: "a")
        cluster.tick(2_500)
        for group in groups { cluster.elect(NodeID(2), group) }
        cluster.tick(500)
        #expect(cluster.queue("a")?.machine.messagesReady == 1)
    }
}

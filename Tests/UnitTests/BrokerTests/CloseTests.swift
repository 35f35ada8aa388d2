import AMQP
import Gateway
import GatewayHost
import NodeTypes
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

/// When the broker sends `channel.close-ok` and `connection.close-ok`.
@Suite struct CloseTests {
    private let close = Method.channelClose(ChannelClose(replyCode: 200, replyText: "", classID: 0, methodID: 0))

    /// A client that has a session with the queue `q`, with or without a consumer.
    private func client(of cluster: TestCluster, loop: Int = 0, consumes: Bool) -> TestClient {
        let client = TestClient.open(cluster, loop: loop)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.send(consumes ? .basicConsume(BasicConsume(queue: "q")) : .basicGet(BasicGet(queue: "q")))
        _ = client.read()
        return client
    }

    @Test(arguments: [0, 1]) func publisherCloseDoesNotWaitForTheCommit(loop: Int) {
        let cluster = TestCluster(loops: 2)
        let publisher = client(of: cluster, loop: loop, consumes: false)
        cluster.queue("q")?.dropsReplies = true
        publisher.publish("m", key: "q")
        publisher.send(close)
        #expect(publisher.read() == ["channel.close-ok"])
    }

    @Test func consumerCloseWaitsForAFailover() throws {
        let cluster = TestCluster(nodes: 3)
        let consumer = client(of: cluster, consumes: true)
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        consumer.send(close)
        consumer.send(
            .connectionClose(ConnectionClose(replyCode: 200, replyText: "", classID: 0, methodID: 0)), channel: 0)
        cluster.tick(500)
        #expect(consumer.read() == [])
        cluster.elect(NodeID(2), group)
        #expect(consumer.read() == ["channel.close-ok", "connection.close-ok"])
        #expect(cluster.queue(group).machine.consumerCount == 0)
    }

    @Test func leaderlessQueueDelaysClosesForOnlyOneSecond() throws {
        let cluster = TestCluster(nodes: 3)
        let (first, second) = (client(of: cluster, consumes: true), client(of: cluster, consumes: true))
        cluster.deposeLeader(try #require(cluster.group("q")))
        first.send(close)
        cluster.tick(1_200)
        #expect(first.read() == ["channel.close-ok"])
        second.send(close)
        #expect(second.read() == ["channel.close-ok"])
    }

    @Test func aChannelThatIsOpenedAgainGetsItsRepliesInOrder() {
        let cluster = TestCluster()
        let consumer = client(of: cluster, consumes: true)
        cluster.queue("q")?.dropsReplies = true
        consumer.send(close)
        consumer.send(.channelOpen(ChannelOpen()))
        #expect(consumer.read() == ["channel.close-ok", "channel.open-ok"])
        cluster.tick(2_000)
        #expect(consumer.read() == [])
    }

    @Test func framesAfterChannelCloseAreIgnored() {
        let cluster = TestCluster()
        let consumer = client(of: cluster, consumes: true)
        cluster.queue("q")?.dropsReplies = true
        consumer.send(close)
        consumer.send(.basicAck(BasicAck(deliveryTag: 1)))
        consumer.publish("late", key: "q")
        cluster.tick(1_200)
        #expect(consumer.read() == ["channel.close-ok"])
    }

    @Test(arguments: [false, true]) func noCloseWaitsForAQueueWhoseNodesAreDown(consumes: Bool) {
        let cluster = TestCluster(nodes: 3, loops: 2)
        let client = client(of: cluster, loop: 1, consumes: consumes)
        cluster.queue("q")?.dropsReplies = true
        for node in [NodeID(2), NodeID(3)] {
            cluster[1].shard.nodeSuspected(node, now: cluster.now)
            cluster[1].wiring.handle(.liveness(.suspected(node, .silence(.zero))))
        }
        cluster.run()
        client.publish("m", key: "q")
        client.send(close)
        #expect(client.read() == ["channel.close-ok"])
    }

    @Test func aRefusedDeclarationDoesNotKeepAnAutoDeleteQueueFromExpiring() {
        let cluster = TestCluster()
        TestClient.open(cluster).send(
            .queueDeclare(QueueDeclare(queue: "q", autoDelete: true, arguments: ["x-expires": 2_000])))
        let first = cluster.group("q")
        for _ in 0..<6 {
            TestClient.open(cluster).send(.queueDeclare(QueueDeclare(queue: "q", autoDelete: true)))
            cluster.tick(500)
        }
        #expect(first != nil && cluster.group("q") != first)
    }

    @Test func closeOkWaitsForTheDeletionOfAnAutoDeleteExchange() {
        let cluster = TestCluster(nodes: 3)
        let consumer = TestClient.open(cluster)
        consumer.send(.exchangeDeclare(ExchangeDeclare(exchange: "x", type: "fanout", autoDelete: true)))
        consumer.send(.queueDeclare(QueueDeclare(queue: "q", autoDelete: true)))
        consumer.send(.queueBind(QueueBind(queue: "q", exchange: "x")))
        consumer.send(.basicConsume(BasicConsume(queue: "q")))
        _ = consumer.read()
        cluster.deposeLeader(.topology)
        consumer.send(close)
        #expect(consumer.read() == [])
        cluster.elect(NodeID(1), .topology)
        cluster.tick(200)
        #expect(consumer.read() == ["channel.close-ok"])
        #expect(cluster[1].topology.exchange("x", vhost: "/") == nil)
    }
}

import AMQP
import AMQPServer
import Gateway
import Primitives
import Testing
import Topology

/// Limits of users and virtual hosts, topic permissions and default queue types, as seen by clients.
@Suite struct LimitTests {
    private func connect(_ cluster: TestCluster, node: Int = 1, loop: Int = 0) -> TestClient {
        let client = TestClient(cluster, node: node, loop: loop)
        client.handshake()
        return client
    }

    @Test func connectionsAreCountedOnAllLoopsAndNodes() {
        let cluster = TestCluster(nodes: 2, loops: 2)
        cluster.change(.setLimit(.connections, of: .virtualHost("/"), 2))
        let first = connect(cluster)
        let second = connect(cluster, loop: 1)
        #expect(first.connection.stage == .open && second.connection.stage == .open)
        #expect(connect(cluster).connection.stage == .closing)
        cluster.tick(200)
        #expect(connect(cluster, node: 2).connection.stage == .closing)
        #expect(connect(cluster, node: 2, loop: 1).connection.stage == .closing)
        first.disconnect()
        second.send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
        cluster.tick(200)
        #expect(connect(cluster, node: 2).connection.stage == .open)
        #expect(connect(cluster, node: 2).connection.stage == .open)
        #expect(connect(cluster, node: 2).connection.stage == .closing)
        cluster.change(.setLimit(.connections, of: .virtualHost("/"), nil))
        #expect(connect(cluster, node: 2).connection.stage == .open)
    }

    @Test func connectionsOfADisconnectedNodeDoNotCountTowardsTheLimit() {
        let cluster = TestCluster(nodes: 3)
        cluster.change(.setLimit(.connections, of: .virtualHost("/"), 1))
        let first = connect(cluster, node: 2)
        cluster.reportLinkDown(2, at: 1)
        cluster.tick(200)
        #expect(first.connection.stage == .open && connect(cluster, node: 3).connection.stage == .closing)
        #expect(connect(cluster).connection.stage == .open)
    }

    @Test func closingAConnectionAdmitsExactlyOneMore() {
        let cluster = TestCluster()
        cluster.change(.setLimit(.connections, of: .virtualHost("/"), 2))
        let clients = [connect(cluster), connect(cluster)]
        clients[0].send(.connectionClose(ConnectionClose(replyCode: 200, classID: 0, methodID: 0)), channel: 0)
        #expect(connect(cluster).connection.stage == .open)
        #expect(connect(cluster).connection.stage == .closing)
    }

    @Test func channelsOfAUserAreCounted() {
        let cluster = TestCluster()
        cluster.change(.setLimit(.channels, of: .user("guest"), 2))
        let client = connect(cluster)
        for number in 1...2 as ClosedRange<UInt16> { client.send(.channelOpen(ChannelOpen()), channel: number) }
        client.send(.channelClose(ChannelClose(replyCode: 200, classID: 0, methodID: 0)), channel: 2)
        client.send(.channelOpen(ChannelOpen()), channel: 3)
        _ = client.read()
        client.send(.channelOpen(ChannelOpen()), channel: 4)
        #expect(
            client.read() == [
                "connection.close 530 NOT_ALLOWED - number of channels opened for user 'guest' has reached the maximum "
                    + "allowed user limit of 2"
            ])
        let other = connect(cluster)
        other.send(.channelOpen(ChannelOpen()), channel: 1)
        #expect(other.read() == ["channel.open-ok"])
    }

    @Test func topicPermissionsAreCheckedOnPublishAndBind() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.publish("1", exchange: "amq.topic", key: "other")
        #expect(client.read() == ["declare-ok q 0 0"])
        cluster.change(
            .setTopicPermissions(user: "guest", vhost: "/", exchange: "amq.topic", write: "^a\\.", read: "^b"))
        client.publish("2", exchange: "amq.topic", key: "a.b")
        client.send(.queueBind(QueueBind(queue: "q", exchange: "amq.topic", routingKey: "b.#")))
        client.send(.queueBind(QueueBind(queue: "q", exchange: "amq.direct", routingKey: "c")))
        #expect(client.read() == ["queue.bind-ok", "queue.bind-ok"])
        client.publish("3", exchange: "amq.topic", key: "other")
        #expect(
            client.read() == [
                "channel.close 403 ACCESS_REFUSED - write access to topic 'other' in exchange 'amq.topic' in vhost '/' "
                    + "refused for user 'guest'"
            ])
    }

    @Test func bccHeaderIsRemovedBeforeDelivery() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        for name in ["a", "b"] { client.send(.queueDeclare(QueueDeclare(queue: name, durable: true))) }
        _ = client.read()
        var properties = BasicProperties()
        properties.headers = ["BCC": .array(["b"]), "n": 1]
        properties.messageID = "m"
        client.publish("1", key: "a", properties: properties)
        properties.headers = ["n": 1]
        for name in ["a", "b"] {
            client.send(.basicGet(BasicGet(queue: name, noAck: true)))
            #expect(client.readProperties().last == properties)
        }
    }

    @Test func aVirtualHostHasADefaultQueueType() {
        var configuration = BrokerConfiguration()
        configuration.queueDefaults.type = .classic
        let cluster = TestCluster(configuration: configuration)
        let client = TestClient.open(cluster)
        func type(_ queue: String) -> TopologyValue? {
            client.send(.queueDeclare(QueueDeclare(queue: queue, durable: true)))
            client.send(.queueDeclare(QueueDeclare(queue: queue, durable: true)))
            #expect(client.read() == ["declare-ok \(queue) 0 0", "declare-ok \(queue) 0 0"])
            return cluster[1].topology.queue(queue, vhost: "/")?.arguments["x-queue-type"]
        }
        #expect(type("a") == .string("classic"))
        cluster.change(.putVirtualHost(VirtualHostRecord(name: "/", defaultQueueType: "quorum")))
        #expect(type("b") == nil)
        #expect(type("a") == .string("classic"))
    }
}

import AMQP
import Gateway
import Loops
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Clients of a node whose copy of the metadata lacks changes that other nodes have already acknowledged.
@Suite struct OldMetadataTests {
    /// The queue `q` and the exchange `x` exist, but node 2 does not know of them yet.
    private func start() -> (cluster: TestCluster, client: TestClient) {
        let cluster = TestCluster(nodes: 2)
        let other = TestClient.open(cluster, node: 1)
        let client = TestClient.open(cluster, node: 2)
        let old = cluster[2].topology
        other.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        other.send(.exchangeDeclare(ExchangeDeclare(exchange: "x", durable: true)))
        other.send(.queueBind(QueueBind(queue: "q", exchange: "x", routingKey: "k")))
        #expect(other.read() == ["declare-ok q 0 0", "exchange.declare-ok", "queue.bind-ok"])
        cluster[2].pinnedTopology = old
        cluster[2].isCurrent = {
            cluster[2].pinnedTopology = nil
            return true
        }
        return (cluster, client)
    }

    @Test(arguments: [
        (Method.queueDeclare(QueueDeclare(queue: "q", passive: true)), "declare-ok q 0 0"),
        (.exchangeDeclare(ExchangeDeclare(exchange: "x", passive: true)), "exchange.declare-ok"),
        (.basicConsume(BasicConsume(queue: "q", consumerTag: "c")), "consume-ok c"),
        (.basicGet(BasicGet(queue: "q")), "get-empty"),
        (.queuePurge(QueuePurge(queue: "q")), "purge-ok 0"),
    ])
    func staleNodeFindsNewQueuesAndExchanges(method: Method, answer: String) {
        let (_, client) = start()
        client.send(method)
        #expect(client.read() == [answer])
    }

    /// The queue `q` was deleted and declared again, but node 2 still has the old queue in its metadata.
    private func startWithRecreatedQueue(
        exclusive: Bool = false
    ) -> (cluster: TestCluster, client: TestClient, old: GroupID?) {
        let cluster = TestCluster(nodes: 2)
        let other = TestClient.open(cluster, node: 1)
        let client = TestClient.open(cluster, node: 2)
        other.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, exclusive: exclusive)))
        #expect(other.read() == ["declare-ok q 0 0"])
        let (old, group) = (cluster[2].topology, cluster.group("q"))
        other.send(.queueDelete(QueueDelete(queue: "q")))
        other.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(other.read() == ["delete-ok 0", "declare-ok q 0 0"])
        cluster[2].pinnedTopology = old
        cluster[2].isCurrent = {
            cluster[2].pinnedTopology = nil
            return true
        }
        return (cluster, client, group)
    }

    @Test(arguments: [
        (Method.queueDeclare(QueueDeclare(queue: "q", passive: true)), "declare-ok q 0 0"),
        (.basicConsume(BasicConsume(queue: "q", consumerTag: "c")), "consume-ok c"),
        (.basicGet(BasicGet(queue: "q")), "get-empty"),
        (.queuePurge(QueuePurge(queue: "q")), "purge-ok 0"),
    ])
    func staleNodeFindsARecreatedQueue(method: Method, answer: String) throws {
        let (cluster, client, old) = startWithRecreatedQueue()
        client.send(method)
        #expect(client.read() == [])
        cluster[2].gateways.receive(.leaderMessage(.groupGone, group: try #require(old), from: NodeID(1), loop: nil))
        #expect(client.read() == [answer])
        // The deleted queue was exclusive to another connection.
        let (_, another, _) = startWithRecreatedQueue(exclusive: true)
        another.send(method)
        #expect(another.read() == [answer])
    }

    @Test func staleNodeDeletesARecreatedQueue() {
        let (cluster, client, _) = startWithRecreatedQueue()
        client.send(.queueDelete(QueueDelete(queue: "q")))
        #expect(client.read() == ["delete-ok 0"])
        #expect(cluster[1].topology.queue("q", vhost: "/") == nil)
    }

    /// The queue is deleted during the metadata check, and is not declared again.
    @Test func queueDeletedDuringTheMetadataCheckIsNotFound() throws {
        let (cluster, client, old) = startWithRecreatedQueue()
        let current = try #require(cluster[2].isCurrent)
        cluster[2].isCurrent = {
            let isConfirmed = current()
            cluster.change(.deleteQueue(vhost: "/", name: "q", expected: nil))
            return isConfirmed
        }
        client.send(.basicGet(BasicGet(queue: "q")))
        cluster[2].gateways.receive(.leaderMessage(.groupGone, group: try #require(old), from: NodeID(1), loop: nil))
        #expect(client.read() == ["channel.close 404 NOT_FOUND - no queue 'q' in vhost '/'"])
    }

    @Test func staleNodeDeletesANewQueue() {
        let (cluster, client) = start()
        client.send(.queueDelete(QueueDelete(queue: "q")))
        #expect(client.read() == ["delete-ok 0"])
        #expect(cluster[1].topology.queue("q", vhost: "/") == nil)
    }

    @Test func staleNodeRoutesThroughANewExchange() {
        let (cluster, client) = start()
        client.publish("one", exchange: "x", key: "k")
        #expect(client.read() == [])
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }

    @Test(arguments: [false, true]) func staleNodeDeliversAnUnconfirmedReplyToANewServerNamedQueue(isCopy: Bool) throws
    {
        let (cluster, client) = start()
        let caller = TestClient.open(cluster, node: 1)
        caller.send(.queueDeclare(QueueDeclare(queue: "", exclusive: true)))
        let name = String(try #require(caller.read().first).split(separator: " ")[1])
        var properties = BasicProperties()
        if isCopy { properties.headers = ["CC": .array([.string(name)])] }
        client.publish("reply", key: isCopy ? "q" : name, properties: properties)
        #expect(cluster.queue(name)?.machine.messagesReady == 1)
    }

    /// Without a metadata leader, the node cannot know that the queue is missing.
    @Test func missingQueueIs404OnlyIfTheMetadataIsCurrent() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.basicGet(BasicGet(queue: "q")))
        #expect(client.read() == ["channel.close 404 NOT_FOUND - no queue 'q' in vhost '/'"])
        cluster[1].isCurrent = { false }
        let other = TestClient.open(cluster)
        other.send(.basicGet(BasicGet(queue: "q")))
        cluster.tick(59_000)
        #expect(other.read() == ["heartbeat"])
        cluster.tick(1_000)
        #expect(
            other.read() == [
                "channel.close 541 INTERNAL_ERROR - the cluster's metadata has no leader, or the leader did not "
                    + "respond in time"
            ])
    }

    /// The first node of a new cluster serves clients before the other nodes have registered.
    @Test func newQueuesHaveReplicasOnUnregisteredNodes() {
        let cluster = TestCluster(nodes: 3, registered: 1)
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(client.read() == ["declare-ok q 0 0"])
        #expect(cluster[1].topology.queue("q", vhost: "/")?.members == [NodeID(1), NodeID(2), NodeID(3)])
    }

    @Test func aLinksImplicitDeclarationSeesADeletion() {
        let cluster = TestCluster(nodes: 2)
        let client = TestClient.open(cluster, node: 2)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(client.read() == ["declare-ok q 0 0"])
        let old = cluster[2].topology
        cluster.change(.deleteQueue(vhost: "/", name: "q", expected: nil))
        cluster[2].pinnedTopology = old
        cluster[2].isCurrent = {
            cluster[2].pinnedTopology = nil
            return true
        }
        let access = Access(cluster[2].gateway, Principal(name: "guest", tags: []), vhost: "/")
        var isDeclared = false
        Operations(access, within: .seconds(5)).declareIfMissing(queue: "q") {
            if case .success = $0 { isDeclared = true }
        }
        cluster.tick(100)
        #expect(isDeclared && cluster[1].topology.queue("q", vhost: "/") != nil)
    }

    /// The queue was deleted while the client's node was partitioned.
    @Test func declarationIsNotAnsweredFromStaleMetadata() {
        let cluster = TestCluster(nodes: 2)
        let client = TestClient.open(cluster, node: 2)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(client.read() == ["declare-ok q 0 0"])
        let old = cluster[2].topology
        cluster.change(.deleteQueue(vhost: "/", name: "q", expected: nil))
        cluster[2].pinnedTopology = old
        cluster[2].isCurrent = { false }
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        cluster.tick(5_000)
        #expect(client.read() == [])
        cluster[2].isCurrent = {
            cluster[2].pinnedTopology = nil
            return true
        }
        cluster.tick(2_200)
        #expect(client.read() == ["declare-ok q 0 0"])
        client.publish("one", key: "q")
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }

    @Test func redeclaringAnExpiringQueueWaitsForItsLeader() throws {
        let cluster = TestCluster(nodes: 2)
        let client = TestClient.open(cluster)
        let declare = Method.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: ["x-expires": 60_000]))
        client.send(declare)
        #expect(client.read() == ["declare-ok q 0 0"])
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        client.send(declare)
        cluster.tick(5_000)
        #expect(client.read() == [])
        cluster.elect(NodeID(2), group)
        #expect(client.read() == ["declare-ok q 0 0"])
    }
}

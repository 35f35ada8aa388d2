import AMQP
import Gateway
import Primitives
import Testing
import Topology

@Suite struct TransientQueueTests {
    private func declareExclusive(_ client: TestClient) -> String {
        client.send(.queueDeclare(QueueDeclare(exclusive: true)))
        guard case .queueDeclareOk(let ok)? = client.readMethods().first else {
            Issue.record("not declared")
            return ""
        }
        #expect(ok.queue.hasPrefix("amq.gen-"))
        return ok.queue
    }

    @Test func exclusiveQueuesBelongToTheirConnection() {
        let cluster = TestCluster(nodes: 2)
        let owner = TestClient.open(cluster)
        let name = declareExclusive(owner)
        let other = TestClient.open(cluster, node: 2)
        other.send(.basicConsume(BasicConsume(queue: name)))
        #expect(other.read().first?.hasPrefix("channel.close 405 RESOURCE_LOCKED - cannot obtain exclusive") == true)
        owner.disconnect()
        let lateClient = TestClient.open(cluster, node: 2)
        lateClient.send(.queueDeclare(QueueDeclare(queue: name, passive: true)))
        #expect(lateClient.read() == ["channel.close 404 NOT_FOUND - no queue '\(name)' in vhost '/'"])
    }

    @Test func exclusiveQueueReceivesRepliesFromAnotherNode() {
        let cluster = TestCluster(nodes: 2)
        let caller = TestClient.open(cluster, node: 1)
        let name = declareExclusive(caller)
        caller.send(.basicConsume(BasicConsume(queue: name, consumerTag: "c", noAck: true)))
        #expect(caller.read() == ["consume-ok c"])
        let server = TestClient.open(cluster, node: 2)
        server.send(.confirmSelect(ConfirmSelect()))
        server.publish("answer", key: name)
        #expect(server.read() == ["confirm.select-ok", "ack 1"])
        #expect(caller.read() == ["deliver c 1 [answer]"])
        caller.disconnect()
        server.publish("too late", key: name, mandatory: true)
        #expect(server.read() == ["return 312 /\(name) [too late]", "ack 2"])
    }

    @Test func durableAutoDeleteQueueOfAnEarlierLevelStaysLocalAndCanBeDeclaredAgain() {
        let cluster = TestCluster(nodes: 2, level: .floor)
        func declare(_ name: String, through node: Int) -> Bool? {
            let client = TestClient.open(cluster, node: node)
            client.send(.queueDeclare(QueueDeclare(queue: name, durable: true, autoDelete: true)))
            #expect(client.read() == ["declare-ok \(name) 0 0"])
            return cluster[1].gateway.node.topology.queue(name, vhost: "/")?.isTransient
        }
        #expect(declare("old", through: 1) == true)
        cluster.change(.raiseFeatureLevel(.newest))
        #expect(declare("old", through: 2) == true)
        #expect(declare("new", through: 2) == false)
    }

    @Test func transientQueueCanBeUsedFromAnotherNode() {
        let cluster = TestCluster(nodes: 2)
        let local = TestClient.open(cluster, node: 1)
        local.send(.queueDeclare(QueueDeclare(queue: "temp", autoDelete: true)))
        let remote = TestClient.open(cluster, node: 2)
        for body in ["a", "b", "c"] { remote.publish(body, key: "temp") }
        remote.send(.basicGet(BasicGet(queue: "temp")))
        #expect(remote.read() == ["get-ok 1 of 2 [a]"])
        remote.send(.basicNack(BasicNack(deliveryTag: 1, requeue: true)))
        remote.send(.queueDeclare(QueueDeclare(queue: "temp", passive: true)))
        #expect(remote.read() == ["declare-ok temp 3 0"])
        remote.send(.basicQos(BasicQos(prefetchCount: 1)))
        remote.send(.basicConsume(BasicConsume(queue: "temp", consumerTag: "c")))
        #expect(remote.read() == ["basic.qos-ok", "consume-ok c", "deliver c 2 again [a]"])
        remote.send(.basicAck(BasicAck(deliveryTag: 2)))
        #expect(remote.read() == ["deliver c 3 [b]"])
        remote.send(.queuePurge(QueuePurge(queue: "temp")))
        #expect(remote.read() == ["purge-ok 1"])
        remote.send(.queueDelete(QueueDelete(queue: "temp")))
        #expect(remote.read() == ["delete-ok 0"])
    }

    @Test func exclusiveQueueDeletionIsRetriedUntilTheMetadataHasALeader() {
        let cluster = TestCluster(nodes: 2)
        let owner = TestClient.open(cluster)
        let name = declareExclusive(owner)
        cluster.deposeLeader(.topology)
        owner.disconnect()
        // The first proposal times out.
        cluster.tick(11_000)
        #expect(cluster[1].topology.queue(name, vhost: "/") != nil)
        cluster.elect(NodeID(1), .topology)
        cluster.tick(1_000)
        #expect(cluster[1].topology.queue(name, vhost: "/") == nil)
    }
}

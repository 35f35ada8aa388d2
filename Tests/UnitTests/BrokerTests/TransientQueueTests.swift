import AMQP
import Gateway
import Primitives
import Testing
import Topology

@Suite struct TransientQueueTests {
    private func declareExclusive(_ client: TestClient) -> String {
        client.send(.queueDeclare(QueueDeclare(exclusive: true)))
        guard case .queueDeclareOk(let ok)? = client.hearMethods().first else {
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
        let stranger = TestClient.open(cluster, node: 2)
        stranger.send(.basicConsume(BasicConsume(queue: name)))
        #expect(stranger.hear().first?.hasPrefix("channel.close 405 RESOURCE_LOCKED - cannot obtain exclusive") == true)
        owner.disconnect()
        let late = TestClient.open(cluster, node: 2)
        late.send(.queueDeclare(QueueDeclare(queue: name, passive: true)))
        #expect(late.hear() == ["channel.close 404 NOT_FOUND - no queue '\(name)' in vhost '/'"])
    }

    @Test func answersComeBackFromAnotherNode() {
        let cluster = TestCluster(nodes: 2)
        let caller = TestClient.open(cluster, node: 1)
        let name = declareExclusive(caller)
        caller.send(.basicConsume(BasicConsume(queue: name, consumerTag: "c", noAck: true)))
        #expect(caller.hear() == ["consume-ok c"])
        let server = TestClient.open(cluster, node: 2)
        server.send(.confirmSelect(ConfirmSelect()))
        server.publish("answer", key: name)
        #expect(server.hear() == ["confirm.select-ok", "ack 1"])
        #expect(caller.hear() == ["deliver c 1 [answer]"])
        caller.disconnect()
        server.publish("too late", key: name, mandatory: true)
        #expect(server.hear() == ["return 312 /\(name) [too late]", "ack 2"])
    }

    @Test func farOperationsWork() {
        let cluster = TestCluster(nodes: 2)
        let near = TestClient.open(cluster, node: 1)
        near.send(.queueDeclare(QueueDeclare(queue: "temp", autoDelete: true)))
        let far = TestClient.open(cluster, node: 2)
        for body in ["a", "b", "c"] { far.publish(body, key: "temp") }
        far.send(.basicGet(BasicGet(queue: "temp")))
        #expect(far.hear() == ["get-ok 1 of 2 [a]"])
        far.send(.basicNack(BasicNack(deliveryTag: 1, requeue: true)))
        far.send(.queueDeclare(QueueDeclare(queue: "temp", passive: true)))
        #expect(far.hear() == ["declare-ok temp 3 0"])
        far.send(.basicQos(BasicQos(prefetchCount: 1)))
        far.send(.basicConsume(BasicConsume(queue: "temp", consumerTag: "c")))
        #expect(far.hear() == ["basic.qos-ok", "consume-ok c", "deliver c 2 again [a]"])
        far.send(.basicAck(BasicAck(deliveryTag: 2)))
        #expect(far.hear() == ["deliver c 3 [b]"])
        far.send(.queuePurge(QueuePurge(queue: "temp")))
        #expect(far.hear() == ["purge-ok 1"])
        far.send(.queueDelete(QueueDelete(queue: "temp")))
        #expect(far.hear() == ["delete-ok 0"])
    }

    @Test func cleanUpWaitsForTheTopology() {
        let cluster = TestCluster(nodes: 2)
        let owner = TestClient.open(cluster)
        let name = declareExclusive(owner)
        cluster.depose(.topology)
        owner.disconnect()
        // The first proposal times out.
        cluster.tick(11_000)
        #expect(cluster[1].topology.queue(name, vhost: "/") != nil)
        cluster.elect(NodeID(1), .topology)
        cluster.tick(1_000)
        #expect(cluster[1].topology.queue(name, vhost: "/") == nil)
    }
}

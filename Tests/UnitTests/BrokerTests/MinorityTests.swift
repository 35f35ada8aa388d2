import AMQP
import Gateway
import Loops
import Primitives
import Testing
import Topology

/// How the clients of each event loop are affected when their node loses its metadata lease.
@Suite struct MinorityTests {
    private let blockable: FieldTable = ["capabilities": .table(["connection.blocked": true])]

    /// - Parameter wasSkipped: whether the other nodes completed metadata changes without waiting for this node.
    private func set(_ status: LeaseStatus, in cluster: TestCluster, wasSkipped: Bool = true) {
        var status = status
        if wasSkipped { status.skippedThrough = cluster[1].topology.lastApplied }
        cluster[1].isLeasePinned = true
        cluster[1].gateways.setLease(status)
        cluster[1].runLoops()
        cluster.run()
    }

    @Test(arguments: [0, 1]) func publishesWaitForTheLease(loop: Int) {
        let cluster = TestCluster(loops: 2)
        let client = TestClient.open(cluster, loop: loop)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", key: "q")
        #expect(client.read() == [])
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == ["ack 1"])
    }

    @Test(arguments: [0, 1]) func aRepeatedDeclarationSeesADeletionAlthoughTheQueueStillAnswers(loop: Int) {
        let cluster = TestCluster(loops: 2)
        let (client, other) = (TestClient.open(cluster, loop: loop), TestClient.open(cluster))
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        _ = client.read()
        cluster[1].heldMetadataChecks = []
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(client.read() == [])
        let checks = cluster[1].heldMetadataChecks ?? []
        cluster[1].heldMetadataChecks = nil
        other.send(.queueDelete(QueueDelete(queue: "q")))
        #expect(other.read() == ["delete-ok 0"])
        for answer in checks { answer(true) }
        #expect(client.read() == ["declare-ok q 0 0"])
        #expect(cluster[1].topology.queue("q", vhost: "/") != nil)
    }

    /// Returns a client that has declared the queues `old` and `new`. Only `old` is bound, to `amq.fanout`, and that
    /// exchange also leads to `amq.direct`.
    private func openBindingClient(_ cluster: TestCluster) -> TestClient {
        let client = TestClient.open(cluster)
        for name in ["old", "new"] { client.send(.queueDeclare(QueueDeclare(queue: name, durable: true))) }
        client.send(.queueBind(QueueBind(queue: "old", exchange: "amq.fanout")))
        client.send(.exchangeBind(ExchangeBind(destination: "amq.direct", source: "amq.fanout")))
        _ = client.read()
        return client
    }

    @Test(arguments: [0, 1], ["amq.fanout", "amq.direct", "amq.headers"])
    func aMessageIsRefusedIfItMayHaveMissedABinding(loop: Int, source: String) {
        let cluster = TestCluster(loops: 2)
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster, loop: loop)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", exchange: "amq.fanout", key: "")
        #expect(client.read() == [])
        binder.send(.queueBind(QueueBind(queue: "new", exchange: source)))
        #expect(binder.read() == ["queue.bind-ok"])
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == [source == "amq.headers" ? "ack 1" : "nack 1"])
        client.publish("b", exchange: "amq.fanout", key: "")
        #expect(client.read() == ["ack 2"])
    }

    @Test(arguments: [false, true]) func missedNodeLocalQueueCausesANackOnlyViaANewExchangeBinding(isDirect: Bool) {
        let cluster = TestCluster()
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", exchange: "amq.fanout", key: "k")
        binder.send(.queueDeclare(QueueDeclare(queue: "q", exclusive: true)))
        binder.send(.queueBind(QueueBind(queue: "q", exchange: isDirect ? "amq.fanout" : "amq.topic", routingKey: "k")))
        let source = isDirect ? "amq.headers" : "amq.fanout"
        binder.send(.exchangeBind(ExchangeBind(destination: "amq.topic", source: source)))
        _ = binder.read()
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == [isDirect ? "ack 1" : "nack 1"])
    }

    @Test func randomExchangeDoesNotNackBecauseOfAnUnrelatedBinding() {
        let cluster = TestCluster()
        let client = openBindingClient(cluster)
        client.send(.exchangeDeclare(ExchangeDeclare(exchange: "dice", type: "x-random")))
        for name in ["old", "new"] { client.send(.queueBind(QueueBind(queue: name, exchange: "dice"))) }
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        for _ in 0..<20 { client.publish("a", exchange: "dice", key: "") }
        TestClient.open(cluster).send(.queueBind(QueueBind(queue: "new", exchange: "amq.topic")))
        set(LeaseStatus(), in: cluster)
        let answers = client.read()
        #expect(!answers.isEmpty && answers.allSatisfy { $0.hasPrefix("ack") })
    }

    @Test func newRouteThroughAHeadersExchangeCausesANack() {
        let cluster = TestCluster()
        let binder = openBindingClient(cluster)
        binder.send(.queueBind(QueueBind(queue: "new", exchange: "amq.headers", arguments: ["kind": true])))
        let client = TestClient.open(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        var properties = BasicProperties()
        properties.headers = ["kind": true]
        client.publish("a", exchange: "amq.fanout", key: "", properties: properties)
        binder.send(.exchangeBind(ExchangeBind(destination: "amq.headers", source: "amq.fanout")))
        _ = binder.read()
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == ["nack 1"])
    }

    @Test(arguments: [false, true]) func aTransactionFailsIfItMayHaveMissedABinding(hasLease: Bool) {
        let cluster = TestCluster()
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster)
        client.send(.txSelect(TxSelect()))
        if !hasLease { set(LeaseStatus(expiry: .zero), in: cluster) }
        client.publish("a", exchange: "amq.fanout", key: "")
        _ = client.read()
        binder.send(.queueBind(QueueBind(queue: "new", exchange: "amq.fanout")))
        _ = binder.read()
        set(LeaseStatus(), in: cluster)
        client.send(.txCommit(TxCommit()))
        #expect(client.read().first?.hasPrefix(hasLease ? "tx.commit-ok" : "channel.close 406") == true)
    }

    @Test(arguments: ["new", "unknown"]) func publishWithAnUnknownCCQueueNeedsAMetadataCheck(copy: String) {
        let cluster = TestCluster()
        let client = openBindingClient(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        cluster[1].isCurrent = { false }
        var properties = BasicProperties()
        properties.headers = ["CC": .array([.longString(Bytes(copy))])]
        client.publish("a", key: "old", properties: properties)
        #expect(client.read() == [copy == "new" ? "ack 1" : "nack 1"])
    }

    @Test func aMessageIsNotRefusedIfTheBindingHasWaitedForItsNode() {
        let cluster = TestCluster()
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster, wasSkipped: false)
        client.publish("a", exchange: "amq.fanout", key: "")
        binder.send(.queueBind(QueueBind(queue: "new", exchange: "amq.fanout")))
        _ = binder.read()
        set(LeaseStatus(), in: cluster, wasSkipped: false)
        #expect(client.read() == ["ack 1"])
    }

    @Test(arguments: [false, true]) func anExchangeWithOnlyNodeLocalQueuesConfirmsWithALease(isBound: Bool) {
        let cluster = TestCluster()
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", exclusive: true)))
        client.send(.queueBind(QueueBind(queue: "q", exchange: "amq.direct", routingKey: "k")))
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", exchange: "amq.direct", key: "k")
        client.publish("b", key: "q")
        #expect(client.read() == ["ack 2"])
        if isBound { binder.send(.queueBind(QueueBind(queue: "new", exchange: "amq.direct", routingKey: "k"))) }
        _ = binder.read()
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == [isBound ? "nack 1" : "ack 1"])
    }

    @Test(arguments: [false, true]) func aMessageForTheBridgeIsConfirmedWithALease(isBound: Bool) {
        let cluster = TestCluster(bridge: FakeBridge.self)
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", exchange: "amq.topic", key: "k")
        #expect(client.read() == [])
        if isBound { binder.send(.queueBind(QueueBind(queue: "new", exchange: "amq.topic", routingKey: "k"))) }
        _ = binder.read()
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == [isBound ? "nack 1" : "ack 1"])
    }

    @Test func commitThatMissedABindingDoesNotApplyItsAcks() {
        let cluster = TestCluster()
        let binder = openBindingClient(cluster)
        let client = TestClient.open(cluster)
        client.publish("original", key: "old")
        client.send(.basicGet(BasicGet(queue: "old")))
        client.send(.txSelect(TxSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        cluster[1].heldMetadataChecks = []
        client.publish("copy", exchange: "amq.fanout", key: "")
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == [])
        let checks = cluster[1].heldMetadataChecks ?? []
        cluster[1].heldMetadataChecks = nil
        binder.send(.queueBind(QueueBind(queue: "new", exchange: "amq.fanout")))
        _ = binder.read()
        for answer in checks { answer(true) }
        set(LeaseStatus(), in: cluster)
        #expect(client.read().first?.hasPrefix("channel.close 406") == true)
        binder.send(.queueDeclare(QueueDeclare(queue: "old", durable: true)))
        #expect(binder.read() == ["declare-ok old 1 0"])
    }

    @Test func aNodeLocalQueueNeedsNoLease() {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", exclusive: true)))
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", key: "q")
        #expect(client.read() == ["ack 1"])
    }

    @Test(arguments: [0, 1]) func onlyDeclarationsOfTheDeletedNameWaitForTheFence(loop: Int) {
        let cluster = TestCluster(loops: 2)
        set(LeaseStatus(fencedThrough: LogIndex(2)), in: cluster)
        let clients = (0..<2).map { _ in TestClient.open(cluster, loop: loop) }
        clients[0].send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        clients[0].send(.queueDelete(QueueDelete(queue: "q")))
        clients[0].send(.queueDeclare(QueueDeclare(queue: "other", durable: true)))
        #expect(clients[0].read() == ["declare-ok q 0 0", "delete-ok 0", "declare-ok other 0 0"])
        for client in clients {
            client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
            #expect(client.read() == [])
        }
        set(LeaseStatus(), in: cluster)
        for client in clients { #expect(client.read() == ["declare-ok q 0 0"]) }
    }

    @Test(arguments: [0, 1]) func connectionStaysBlockedUntilQuorumReturnsAndAlarmsClear(loop: Int) {
        var configuration = BrokerConfiguration()
        configuration.resourceLimits = ResourceLimits(memory: 1_000, diskFree: 1_000)
        let cluster = TestCluster(loops: 2, configuration: configuration)
        let client = TestClient.open(cluster, loop: loop, properties: blockable)
        let withoutCapability = TestClient.open(cluster, loop: loop)
        set(LeaseStatus(isInMinority: true), in: cluster)
        #expect(client.read() == ["connection.blocked"] && client.isReading)
        cluster[1].gateway.alarms.observe(ResourceReading(memoryUsed: 10, diskFree: 10))
        cluster[1].runLoops()
        client.publish("a", key: "nowhere")
        set(LeaseStatus(), in: cluster)
        set(LeaseStatus(isInMinority: true), in: cluster)
        cluster[1].gateway.alarms.observe(ResourceReading(memoryUsed: 10, diskFree: 10_000))
        cluster[1].runLoops()
        #expect(client.read() == [])
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == ["connection.unblocked"] && withoutCapability.read() == [])
    }

    @Test func minorityNodeDisconnectsRemoteShovels() {
        let cluster = TestCluster()
        let shovel = TestClient.open(cluster, properties: ["product": "Warren", "connection_name": "Shovel s"])
        set(LeaseStatus(isInMinority: true), in: cluster)
        #expect(shovel.read().first?.hasPrefix("connection.close 320") == true)
    }

    @Test(arguments: [false, true]) func deletingAPolicyCanActivateAnAlternateExchange(hasAlternate: Bool) {
        let cluster = TestCluster()
        let client = openBindingClient(cluster)
        func put(_ name: String, _ definition: TopologyArguments) {
            let policy = PolicyRecord(
                kind: .user, vhost: "/", name: name, pattern: "direct", scope: .all, definition: definition)
            cluster.change(.putPolicy(policy))
        }
        client.send(.queueBind(QueueBind(queue: "new", exchange: "amq.topic", routingKey: "#")))
        put("first", ["max-length": .int(1)])
        if hasAlternate { put("second", ["alternate-exchange": .string("amq.topic")]) }
        client.send(.confirmSelect(ConfirmSelect()))
        _ = client.read()
        set(LeaseStatus(expiry: .zero), in: cluster)
        client.publish("a", exchange: "amq.fanout", key: "")
        #expect(client.read() == [])
        cluster.change(.deletePolicy(.user, vhost: "/", name: "first"))
        set(LeaseStatus(), in: cluster)
        #expect(client.read() == [hasAlternate ? "nack 1" : "ack 1"])
    }
}

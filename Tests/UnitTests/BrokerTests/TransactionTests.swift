import AMQP
import Gateway
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

@Suite struct TransactionTests {
    /// A client with a transaction on channel 1 and the durable queues `q` and `r`.
    private func start(_ cluster: TestCluster) -> TestClient {
        let capabilities: FieldTable = ["consumer_cancel_notify": .bool(true)]
        let client = TestClient.open(cluster, properties: ["capabilities": .table(capabilities)])
        for queue in ["q", "r"] { client.send(.queueDeclare(QueueDeclare(queue: queue, durable: true))) }
        client.send(.txSelect(TxSelect()))
        #expect(client.read().last == "tx.select-ok")
        return client
    }

    @Test func publishesTakeEffectWithTheCommit() {
        let cluster = TestCluster()
        let client = start(cluster)
        for body in ["a", "b"] { client.publish(body, key: "q") }
        client.publish("c", key: "r")
        client.publish("d", key: "nowhere", mandatory: true)
        #expect(client.read() == [])
        #expect(cluster.queue("q")?.machine.messagesReady == 0)
        let before = cluster.queue("q")?.log.count ?? 0
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == ["return 312 /nowhere [d]", "tx.commit-ok"])
        #expect(cluster.queue("q")?.machine.messagesReady == 2)
        #expect(cluster.queue("r")?.machine.messagesReady == 1)
        #expect(cluster.queue("q")?.log.count == before + 1)
        client.publish("e", key: "q")
        client.send(.txRollback(TxRollback()))
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == ["tx.rollback-ok", "tx.commit-ok"])
        #expect(cluster.queue("q")?.machine.messagesReady == 2)
    }

    @Test func rollbackDiscardsAcknowledgements() {
        let cluster = TestCluster()
        let client = start(cluster)
        let other = TestClient.open(cluster)
        for body in ["a", "b", "c"] { other.publish(body, key: "q") }
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c")))
        #expect(client.read() == ["consume-ok c", "deliver c 1 [a]", "deliver c 2 [b]", "deliver c 3 [c]"])
        client.send(.basicAck(BasicAck(deliveryTag: 2, multiple: true)))
        client.send(.basicReject(BasicReject(deliveryTag: 3, requeue: true)))
        #expect(client.read() == [])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 3)
        client.send(.txRollback(TxRollback()))
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.publish("d", key: "q")
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == ["tx.rollback-ok", "deliver c 4 [d]", "tx.commit-ok"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 3)
        client.send(.basicAck(BasicAck(deliveryTag: 2)))
        client.send(.basicAck(BasicAck(deliveryTag: 2)))
        #expect(client.read() == ["channel.close 406 PRECONDITION_FAILED - unknown delivery tag 2"])
        #expect(cluster.queue("q")?.machine.messagesReady == 3)
    }

    /// A transaction's part for one queue is stored atomically, even if other publishers have partly filled the batch.
    @Test func transactionPartForOneQueueIsOneLogEntry() {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        let other = TestClient.open(cluster)
        other.publish("first", key: "q")
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c")))
        _ = client.read()
        let body = String(repeating: "x", count: 100_000)
        for _ in 0..<9 { client.publish(body, key: "q") }
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        guard let group = cluster.group("q") else { return }
        cluster.deposeLeader(group)
        for _ in 0..<3 { other.publish(body, key: "q") }
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == [])
        cluster.elect(NodeID(1), group)
        #expect(client.read().contains("tx.commit-ok"))
        let sizes = cluster.queue("q")?.log.map(\.bodies.count) ?? []
        #expect(sizes.contains { (900_000..<1_000_000).contains($0) })
    }

    /// The queue answers each batch, but only its answer to the last one decides the commit.
    @Test(arguments: [29, 30] as [UInt64]) func largeTransactionIsStoredOrRefusedAsAWhole(room: UInt64) {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        cluster.configure("q") { ($0.maxLength, $0.overflow) = (room, .rejectPublish) }
        for _ in 0..<30 { client.publish(String(repeating: "x", count: 100_000), key: "q") }
        client.send(.txCommit(TxCommit()))
        let refusal = "channel.close 406 PRECONDITION_FAILED - \(Transaction.partialCommit.text)"
        #expect(client.read() == [room == 30 ? "tx.commit-ok" : refusal])
        #expect(cluster.queue("q")?.machine.messagesReady == (room == 30 ? 30 : 0))
    }

    /// Every second delivery is acknowledged, so that the acknowledgements need more than one batch.
    @Test func noEntryAppliesAPartOfATransactionsAcknowledgements() throws {
        let cluster = TestCluster()
        let client = start(cluster)
        let other = TestClient.open(cluster)
        for _ in 0..<8_400 { other.publish("job", key: "q") }
        client.send(.basicQos(BasicQos(prefetchCount: 8_400)))
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c")))
        _ = client.read()
        for tag in stride(from: 1, through: 8_400, by: 2) { client.send(.basicAck(BasicAck(deliveryTag: UInt64(tag)))) }
        client.publish("result", key: "q")
        let queue = try #require(cluster.queue("q"))
        var (machine, effects) = (queue.machine, [QueueEffect]())
        client.send(.txCommit(TxCommit()))
        #expect(client.read().contains("tx.commit-ok"))
        var counts: [Int] = []
        for entry in queue.log where entry.index > machine.appliedIndex {
            machine.apply(entry, into: &effects)
            counts.append(machine.messagesReady + machine.messagesUnacknowledged)
        }
        #expect(counts.first == 8_400 && Set(counts) == [8_400, 4_201])
    }

    @Test(arguments: [false, true]) func aCommitWaitsUntilItsAcknowledgementsAreStored(publishes: Bool) throws {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        TestClient.open(cluster).publish("order", key: "q")
        client.send(.basicGet(BasicGet(queue: "q")))
        #expect(client.read() == ["get-ok 1 of 0 [order]"])
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        if publishes { client.publish("order", key: "r") }
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == [])
        cluster.elect(NodeID(1), group)
        #expect(client.read() == ["tx.commit-ok"])
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 0)
    }

    @Test func aCommitDoesNotWaitForAQueueThatIsDeleted() throws {
        let cluster = TestCluster()
        let client = start(cluster)
        let other = TestClient.open(cluster)
        other.publish("order", key: "q")
        client.send(.basicGet(BasicGet(queue: "q")))
        _ = client.read()
        try #require(cluster.queue("q")).dropsReplies = true
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == [])
        let group = try #require(cluster.group("q"))
        cluster[1].gateway.receive(.leaderMessage(.groupGone, group: group, from: NodeID(1), loop: nil))
        #expect(client.read() == ["tx.commit-ok"])
    }

    /// Returns a client that has consumed one job from `q`, and has published its result to `r` in a transaction.
    private func startJob(_ cluster: TestCluster, arguments: FieldTable = [:]) -> TestClient {
        let client = start(cluster)
        TestClient.open(cluster).publish("job", key: "q")
        client.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "c", arguments: arguments)))
        #expect(client.read() == ["consume-ok c", "deliver c 1 [job]"])
        client.publish("result", key: "r")
        return client
    }

    private func readyCounts(_ cluster: TestCluster) -> [Int?] {
        ["q", "r"].map { cluster.queue($0)?.machine.messagesReady }
    }

    @Test(arguments: [false, true]) func aCommitFailsIfItsJobHadTimedOut(isAcknowledgedInTime: Bool) {
        let cluster = TestCluster()
        let client = startJob(cluster, arguments: ["x-consumer-timeout": .int32(1_000)])
        if isAcknowledgedInTime { client.send(.basicAck(BasicAck(deliveryTag: 1))) }
        cluster.tick(3_000)
        if !isAcknowledgedInTime { client.send(.basicAck(BasicAck(deliveryTag: 1))) }
        client.send(.txCommit(TxCommit()))
        let refusal = "channel.close 406 PRECONDITION_FAILED - \(Transaction.revokedDelivery.text)"
        #expect(client.read() == (isAcknowledgedInTime ? ["tx.commit-ok"] : ["cancel c", refusal]))
        #expect(readyCounts(cluster) == (isAcknowledgedInTime ? [0, 1] : [1, 0]))
    }

    @Test func aCommitMayRequeueAJobThatHasTimedOut() {
        let cluster = TestCluster()
        let client = startJob(cluster, arguments: ["x-consumer-timeout": .int32(1_000)])
        cluster.tick(3_000)
        client.send(.basicReject(BasicReject(deliveryTag: 1, requeue: true)))
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == ["cancel c", "tx.commit-ok"])
        #expect(readyCounts(cluster) == [1, 1])
    }

    @Test func aCommitRemovesTheJobOfACancelledConsumer() {
        let cluster = TestCluster()
        let client = startJob(cluster)
        client.send(.basicCancel(BasicCancel(consumerTag: "c")))
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.send(.txCommit(TxCommit()))
        #expect(client.read().last == "tx.commit-ok")
        #expect(readyCounts(cluster) == [0, 1] && cluster.queue("q")?.machine.messagesUnacknowledged == 0)
    }

    @Test(arguments: ["q", "r"]) func aJobIsNotMovedToADeletedQueue(deleted: String) {
        let cluster = TestCluster()
        let client = startJob(cluster)
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        TestClient.open(cluster).send(.queueDelete(QueueDelete(queue: deleted)))
        client.send(.txCommit(TxCommit()))
        let refusal = "channel.close 404 NOT_FOUND - the transaction moves a message to a queue that has been deleted"
        #expect(client.read().last == (deleted == "q" ? "tx.commit-ok" : refusal))
        #expect(readyCounts(cluster) == (deleted == "q" ? [nil, 1] : [1, nil]))
    }

    @Test func aJobStaysIfItsTargetIsDeletedDuringTheCommit() throws {
        let cluster = TestCluster(nodes: 2)
        let client = startJob(cluster)
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        let group = try #require(cluster.group("r"))
        cluster.deposeLeader(group)
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == [])
        cluster.change(.deleteQueue(vhost: "/", name: "r", expected: nil))
        #expect(client.read() == ["channel.close 406 PRECONDITION_FAILED - \(Transaction.partialCommit.text)"])
        #expect(readyCounts(cluster) == [1, nil])
    }

    @Test(arguments: ["q", "r"]) func aLostQueueSessionEndsTheTransaction(queue: String) {
        let cluster = TestCluster()
        let client = startJob(cluster)
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        cluster.expire(NodeID(1), at: queue)
        #expect(client.read().last?.hasPrefix("channel.close 541") == true)
        #expect(readyCounts(cluster) == [1, 0])
    }

    /// The queue's length limit changes before the metadata that the commit checked reflects the change.
    @Test(arguments: [false, true]) func limitAppliedDuringACommitDoesNotLoseItsJob(isUpgraded: Bool) {
        let cluster = TestCluster(nodes: 2, level: isUpgraded ? .newest : .floor)
        let client = start(cluster)
        let other = TestClient.open(cluster)
        for body in ["job", "filler"] { other.publish(body, key: "q") }
        client.send(.basicGet(BasicGet(queue: "q")))
        #expect(client.read() == ["get-ok 1 of 1 [job]"])
        cluster.configure("q") { ($0.maxLength, $0.overflow) = (1, .rejectPublish) }
        client.publish("result", key: "q")
        client.send(.basicAck(BasicAck(deliveryTag: 1)))
        client.send(.txCommit(TxCommit()))
        #expect(client.read() == ["tx.commit-ok"])
        // The filler, and either the result or the job.
        #expect(cluster.queue("q")?.machine.messagesReady == 2)
        #expect(cluster.queue("q")?.machine.messagesUnacknowledged == 0)
    }

    @Test func tagSetMatchesAReferenceModel() {
        var random = SeededRandom(seed: 1)
        var (tags, model) = (TagSet(), Set<UInt64>())
        for _ in 0..<200 {
            let first = 1 + random.next(below: 1_000)
            let range = first...first + random.next(below: 8)
            #expect(tags.overlaps(range) == range.contains(where: model.contains))
            #expect(Array(tags.intersection(range).joined()) == range.filter(model.contains))
            #expect(Array(tags.gaps(in: range).joined()) == range.filter { !model.contains($0) })
            tags.insert(range)
            model.formUnion(range)
        }
        #expect(tags.ranges.count == model.count { !model.contains($0 + 1) })
    }

    @Test func confirmAndTransactionModesAreMutuallyExclusive() {
        let cluster = TestCluster()
        let confirmClient = TestClient.open(cluster)
        confirmClient.send(.confirmSelect(ConfirmSelect()))
        confirmClient.send(.txSelect(TxSelect()))
        #expect(
            confirmClient.read().last
                == "channel.close 406 PRECONDITION_FAILED - cannot switch from confirm to tx mode")
        let transactionClient = start(cluster)
        transactionClient.send(.txSelect(TxSelect()))
        transactionClient.send(.confirmSelect(ConfirmSelect()))
        #expect(
            transactionClient.read() == [
                "tx.select-ok", "channel.close 406 PRECONDITION_FAILED - cannot switch from tx to confirm mode",
            ])
        for method: Method in [.txCommit(TxCommit()), .txRollback(TxRollback())] {
            let plainClient = TestClient.open(cluster)
            plainClient.send(method)
            #expect(plainClient.read() == ["channel.close 406 PRECONDITION_FAILED - channel is not transactional"])
        }
    }

    /// Routing happens at publish time, so the error does not wait for the commit.
    @Test func anUnknownExchangeFailsThePublish() {
        let client = start(TestCluster())
        client.publish("a", exchange: "none", key: "q")
        #expect(client.read() == ["channel.close 404 NOT_FOUND - no exchange 'none' in vhost '/'"])
    }
}

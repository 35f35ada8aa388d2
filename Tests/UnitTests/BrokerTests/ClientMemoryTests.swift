import AMQP
import AMQPServer
import Gateway
import Primitives
import QuorumQueue
import Testing

/// Open transactions and unread replies each have a quota, which is a fraction of the memory limit.
@Suite struct ClientMemoryTests {
    /// One node with two loops, 24 MiB for transactions and 16 MiB for unread replies.
    private let cluster: TestCluster
    private static let limit: UInt64 = 32 << 20
    private static let body = String(repeating: "x", count: 1_000_000)

    init() {
        var configuration = BrokerConfiguration()
        configuration.resourceLimits = ResourceLimits(memory: ClientMemoryTests.limit)
        cluster = TestCluster(loops: 2, configuration: configuration)
        TestClient.open(cluster).send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
    }

    private func publish(_ count: Int, by client: TestClient, key: String = "q") {
        for _ in 0..<count { client.publish(ClientMemoryTests.body, key: key, mandatory: true, frameMax: 131_072) }
    }

    private func transaction(of count: Int, loop: Int = 0) -> TestClient {
        let client = TestClient.open(cluster, loop: loop)
        client.send(.txSelect(TxSelect()))
        _ = client.read()
        publish(count, by: client)
        return client
    }

    private func reportResources(memory: UInt64) {
        cluster[1].gateway.alarms.observe(ResourceReading(memoryUsed: memory, diskFree: nil))
        cluster.run()
    }

    // MARK: Transactions

    @Test(arguments: ["commit", "rollback", "disconnect"])
    func transactionsOfAllLoopsShareOneLimit(ending: String) {
        let first = transaction(of: 15)
        #expect(
            transaction(of: 15, loop: 1).read() == [
                "channel.close 406 PRECONDITION_FAILED - the open transactions on this node exceed "
                    + "25165824 bytes, their share of the memory limit"
            ])
        switch ending {
        case "commit": first.send(.txCommit(TxCommit()))
        case "rollback": first.send(.txRollback(TxRollback()))
        default: first.disconnect()
        }
        #expect(transaction(of: 24, loop: 1).read() == [])
    }

    @Test func theLargestTransactionFitsUnderTheDefaultLimitOfASmallMachine() {
        let limits = ResourceLimits(memory: ResourceLimit.relative(0.6).bytes(memory: 640 << 20))
        #expect(limits.transactions >= (256 << 20) + 65_536 * 272)
    }

    @Test func prolongedMemoryAlarmAbortsLargeBlockedTransactions() {
        let (large, small, idle) = (transaction(of: 10), transaction(of: 0), transaction(of: 11))
        reportResources(memory: ClientMemoryTests.limit)
        for client in [large, small] { client.publish("blocked", key: "q") }
        cluster.tick(9_000)
        #expect(large.read() == [])
        cluster.tick(5_000)
        #expect(large.read().first?.hasPrefix("channel.close 406") == true)
        reportResources(memory: 0)
        for client in [small, idle] {
            client.send(.txCommit(TxCommit()))
            #expect(client.read() == ["tx.commit-ok"])
        }
    }

    @Test func transactionAbortThresholdIsNotDividedAmongLoops() {
        // The transaction exceeds half of the 2 MiB threshold, which would be one loop's quota.
        let client = transaction(of: 1, loop: 1)
        client.publish(String(repeating: "x", count: 500_000), key: "q", frameMax: 131_072)
        reportResources(memory: ClientMemoryTests.limit)
        client.publish("blocked", key: "q")
        cluster.tick(14_000)
        #expect(client.read() == [])
    }

    // MARK: Unread replies

    /// A client that does not read, and that has published unroutable messages until the broker stopped reading.
    private func floodWithReturns() -> (client: TestClient, published: Int) {
        let client = TestClient.open(cluster)
        client.isWritable = false
        var published = 0
        while client.isReading && published < 30 {
            publish(1, by: client, key: "nowhere")
            published += 1
        }
        return (client, published)
    }

    @Test func unreadReturnsPauseReadingFromTheClient() {
        let (client, published) = floodWithReturns()
        #expect(published == 17)
        let other = TestClient.open(cluster)
        publish(1, by: other, key: "nowhere")
        #expect(other.isReading)
        #expect(client.read().count == published)
        client.isWritable = true
        client.connection.becameWritable()
        cluster.run()
        #expect(client.isReading)
    }

    @Test func aClientThatNeverReadsItsReturnsIsDisconnected() {
        let (client, _) = floodWithReturns()
        cluster.tick(29_000)
        #expect(!client.isClosed)
        cluster.tick(2_000)
        #expect(client.isClosed)
        #expect(floodWithReturns().published == 17)
    }

    @Test func unreadRepliesWithinTheQuotaDisconnectOnlyUnderAMemoryAlarm() {
        let client = TestClient.open(cluster)
        client.isWritable = false
        publish(3, by: client, key: "nowhere")
        cluster.tick(40_000)
        #expect(client.isReading && !client.isClosed)
        reportResources(memory: ClientMemoryTests.limit)
        cluster.tick(1_000)
        #expect(client.isClosed)
    }

    @Test func basicGetWaitsUntilEarlierRepliesAreRead() {
        publish(25, by: TestClient.open(cluster))
        let client = TestClient.open(cluster)
        client.isWritable = false
        var gets = ByteWriter()
        for _ in 0..<25 { Method.basicGet(BasicGet(queue: "q", noAck: true)).encodeFrame(channel: 1, into: &gets) }
        client.sendBytes(gets.take().toArray())
        #expect(cluster.queue("q")?.machine.messagesReady ?? 0 >= 7)
        client.isWritable = true
        client.connection.becameWritable()
        #expect(client.read().count == 25)
    }
}

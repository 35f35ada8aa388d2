import AMQP
import Gateway
import Primitives
import QuorumQueue
import Testing

/// A large body is received only when its memory budget has space for it.
@Suite struct LargeBodyTests {
    /// Nodes that have 16 MiB for large bodies.
    private func cluster() -> TestCluster {
        var configuration = BrokerConfiguration()
        configuration.resourceLimits = ResourceLimits(memory: 1 << 20)
        return TestCluster(nodes: 2, configuration: configuration)
    }

    /// Begins to publish a body of `size` bytes and sends one frame of it.
    private func beginPublish(_ client: TestClient, size: Int, channel: UInt16 = 1) {
        var writer = ByteWriter()
        Method.basicPublish(BasicPublish(routingKey: "q")).encodeFrame(channel: channel, into: &writer)
        // Class, weight, size, and no properties.
        frame(.header, channel, [0, 60, 0, 0] + bigEndian(UInt64(size)) + [0, 0], into: &writer)
        frame(.body, channel, [UInt8](repeating: 1, count: 1_000), into: &writer)
        client.sendBytes(writer.take().toArray())
    }

    /// Sends the rest of a body that `begin` began.
    private func finishPublish(_ client: TestClient, size: Int, channel: UInt16 = 1) {
        var bytesLeft = size - 1_000
        while bytesLeft > 0 { bytesLeft -= sendFrame(client, atMost: bytesLeft, channel: channel) }
    }

    private func sendFrame(_ client: TestClient, atMost size: Int, channel: UInt16 = 1) -> Int {
        var writer = ByteWriter()
        frame(.body, channel, [UInt8](repeating: 2, count: min(size, 100_000)), into: &writer)
        client.sendBytes(writer.take().toArray())
        return min(size, 100_000)
    }

    /// Sends more of a body for as long as the node reads, and returns how much of `size` is left.
    @discardableResult
    private func send(_ client: TestClient, _ size: Int, channel: UInt16 = 1) -> Int {
        var bytesLeft = size
        while bytesLeft > 0 && client.isReading { bytesLeft -= sendFrame(client, atMost: bytesLeft, channel: channel) }
        return bytesLeft
    }

    /// Returns two clients that use up the budget and stop one byte before the ends of their bodies.
    private func fill(_ cluster: TestCluster) -> [TestClient] {
        (0..<2).map { _ in
            let client = start(cluster)
            beginPublish(client, size: 9 << 20)
            #expect(send(client, (9 << 20) - 1_001) == 0)
            return client
        }
    }

    private func frame(_ type: FrameType, _ channel: UInt16, _ payload: [UInt8], into writer: inout ByteWriter) {
        writer.write(type.rawValue)
        writer.writeBigEndian(channel)
        writer.writeBigEndian(UInt32(payload.count))
        writer.write(payload)
        writer.write(UInt8(0xce))
    }

    private func bigEndian(_ value: UInt64) -> [UInt8] { withUnsafeBytes(of: value.bigEndian) { Array($0) } }

    private func start(_ cluster: TestCluster) -> TestClient {
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        _ = client.read()
        return client
    }

    @Test func bodyUsesBudgetOnlyAsItArrives() {
        let cluster = cluster()
        for _ in 0..<16 {
            let client = start(cluster)
            beginPublish(client, size: 16 << 20)
            #expect(send(client, 280_000) == 0 && client.isReading)
        }
    }

    @Test func bodyOverBudgetIsNotReadUntilOthersAreStored() {
        let cluster = cluster()
        let (large, small, stopped) = (start(cluster), start(cluster), fill(cluster))
        beginPublish(large, size: 9 << 20)
        beginPublish(small, size: 300_000)
        #expect(!large.isReading && !small.isReading)
        send(stopped[0], 1)
        #expect(large.isReading && small.isReading)
        #expect(send(small, 299_000) == 0 && cluster.queue("q")?.machine.messagesReady == 2)
    }

    @Test func concurrentBodiesThatExhaustTheBudgetAllComplete() {
        let cluster = cluster()
        let clients = (0..<5).map { _ in start(cluster) }
        var bytesLeft = clients.map { _ in (6 << 20) - 1_000 }
        for client in clients { beginPublish(client, size: 6 << 20) }
        while let last = clients.indices.last(where: { bytesLeft[$0] > 0 && clients[$0].isReading }) {
            for index in 0...last where bytesLeft[index] > 0 && clients[index].isReading {
                bytesLeft[index] -= sendFrame(clients[index], atMost: bytesLeft[index])
            }
        }
        #expect(cluster.queue("q")?.machine.messagesReady == 5)
    }

    @Test func disconnectReleasesTheBudget() {
        let cluster = cluster()
        let (first, second, stopped) = (start(cluster), start(cluster), fill(cluster))
        beginPublish(first, size: 12 << 20)
        beginPublish(second, size: 12 << 20)
        #expect(!first.isReading && !second.isReading)
        // A waiting client that disconnects leaves the wait queue.
        first.disconnect()
        stopped[0].disconnect()
        #expect(second.isReading)
    }

    @Test func twoChannelsOfOneConnectionDoNotDeadlock() {
        let cluster = cluster()
        let client = start(cluster)
        client.send(.channelOpen(ChannelOpen()), channel: 2)
        for channel: UInt16 in [1, 2] {
            beginPublish(client, size: 12 << 20, channel: channel)
            #expect(send(client, 9 << 20, channel: channel) == 0 && client.isReading)
        }
    }

    @Test func unconfirmedPublishesUseBudget() throws {
        let cluster = cluster()
        let (first, second) = (start(cluster), start(cluster))
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        beginPublish(first, size: 16 << 20)
        finishPublish(first, size: 16 << 20)
        beginPublish(second, size: 9 << 20)
        #expect(!second.isReading)
        cluster.elect(NodeID(1), group)
        cluster.run()
        #expect(second.isReading)
    }

    /// The old leader stored all messages but failed before confirming them, so nothing needs to be resent.
    @Test func blockedPublisherResumesWhenTheNewLeaderHasAllMessages() throws {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        client.publish("first", key: "q")
        #expect(client.read() == ["confirm.select-ok", "ack 1"])
        let group = try #require(cluster.group("q"))
        let queue = try #require(cluster.queue("q"))
        queue.dropsReplies = true
        var published = 1
        while client.isReading && published < 100 {
            beginPublish(client, size: 1 << 20)
            finishPublish(client, size: 1 << 20)
            published += 1
        }
        #expect(published == 9)
        #expect(queue.machine.messagesReady == published)
        cluster.deposeLeader(group)
        #expect(client.read() == [] && !client.isReading)
        queue.dropsReplies = false
        cluster.elect(NodeID(2), group)
        #expect(client.read() == ["ack \(published) multiple"])
        #expect(client.isReading)
        #expect(queue.machine.messagesReady == published)
    }

    /// The new leader receives each message that the old leader did not store exactly once.
    @Test func blockedPublisherResumesWhenTheNewLeaderLacksItsMessages() throws {
        let cluster = TestCluster(nodes: 2)
        let client = start(cluster)
        client.send(.confirmSelect(ConfirmSelect()))
        client.publish("first", key: "q")
        #expect(client.read() == ["confirm.select-ok", "ack 1"])
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        var published = 1
        while client.isReading && published < 100 {
            beginPublish(client, size: 1 << 20)
            finishPublish(client, size: 1 << 20)
            published += 1
        }
        #expect(published == 9 && client.read() == [])
        cluster.elect(NodeID(2), group)
        #expect(client.read() == ["ack \(published) multiple"])
        #expect(client.isReading)
        #expect(cluster.queue("q")?.machine.messagesReady == published)
    }

    @Test func stalledClientBlocksOthersOnlyUntilATimeout() {
        let cluster = cluster()
        let (second, stopped) = (start(cluster), fill(cluster))
        defer { withExtendedLifetime(stopped) {} }
        beginPublish(second, size: 1 << 20)
        #expect(!second.isReading)
        cluster.tick(29_000)
        #expect(!second.isReading)
        cluster.tick(2_000)
        #expect(send(second, (1 << 20) - 1_000) == 0)
    }

    @Test func memoryAlarmPausesALargeBodyEarly() {
        let cluster = cluster()
        let client = start(cluster)
        cluster[1].gateway.alarms.observe(ResourceReading(memoryUsed: 2 << 20, diskFree: nil))
        beginPublish(client, size: 1 << 20)
        #expect(send(client, 200_000) == 100_000)
        cluster[1].gateway.alarms.observe(ResourceReading(memoryUsed: 0, diskFree: nil))
        cluster.run()
        #expect(client.isReading)
    }
}

import AMQP
import Gateway
import Loops
import NIOCore
import NIOPosix
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Clients on different event loops of a node behave as if they were on the same loop.
@Suite struct EventLoopsTests {
    private func consume(_ client: TestClient, _ queue: String, _ tag: String, noAck: Bool = false) {
        client.send(.basicConsume(BasicConsume(queue: queue, consumerTag: tag, noAck: noAck)))
    }

    @Test func queuesAreUsableFromAllLoops() {
        let cluster = TestCluster(nodes: 2, loops: 3)
        let clients = [(1, 0), (1, 1), (1, 2), (2, 1)].map { TestClient.open(cluster, node: $0, loop: $1) }
        clients[1].send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(clients[1].read() == ["declare-ok q 0 0"])
        for (number, client) in clients.enumerated() {
            client.send(.confirmSelect(ConfirmSelect()))
            client.publish("m\(number)", key: "q")
            #expect(client.read() == ["confirm.select-ok", "ack 1"])
        }
        for (number, client) in clients.enumerated() {
            client.send(.basicGet(BasicGet(queue: "q")))
            #expect(client.read() == ["get-ok 1 of \(3 - number) [m\(number)]"])
        }
        // A message that one loop's client leaves unacknowledged is redelivered to a client on another loop.
        consume(clients[2], "q", "c")
        clients[1].disconnect()
        #expect(clients[2].read() == ["consume-ok c", "deliver c 2 again [m1]"])
    }

    /// The leader changes and a link resets while several loops have commands and deliveries in flight.
    @Test func noMessageIsLostOnLeaderChangeOrLinkReset() throws {
        let cluster = TestCluster(nodes: 2, loops: 2)
        let publisher = TestClient.open(cluster, loop: 1)
        publisher.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        publisher.send(.confirmSelect(ConfirmSelect()))
        let consumer = TestClient.open(cluster, node: 2, loop: 1)
        consume(consumer, "q", "c")
        publisher.publish("a", key: "q")
        #expect(publisher.read() == ["declare-ok q 0 0", "confirm.select-ok", "ack 1"])
        #expect(consumer.read() == ["consume-ok c", "deliver c 1 [a]"])
        let group = try #require(cluster.group("q"))
        cluster.deposeLeader(group)
        publisher.publish("b", key: "q")
        #expect(publisher.read() == [])
        cluster.elect(NodeID(2), group)
        #expect(publisher.read() == ["ack 2"] && consumer.read() == ["deliver c 2 [b]"])
        cluster.reset(1, 2)
        publisher.publish("c", key: "q")
        #expect(publisher.read() == ["ack 3"] && consumer.read() == ["deliver c 3 [c]"])
    }

    @Test func exclusiveQueuesReceiveMessagesFromAllLoops() {
        let cluster = TestCluster(nodes: 2, loops: 3)
        let caller = TestClient.open(cluster, loop: 1)
        caller.send(.queueDeclare(QueueDeclare(queue: "replies", exclusive: true)))
        consume(caller, "replies", "c", noAck: true)
        #expect(caller.read() == ["declare-ok replies 0 0", "consume-ok c"])
        for (number, location) in [(1, 0), (1, 1), (1, 2), (2, 2)].enumerated() {
            let server = TestClient.open(cluster, node: location.0, loop: location.1)
            server.send(.confirmSelect(ConfirmSelect()))
            server.publish("answer", key: "replies")
            #expect(server.read() == ["confirm.select-ok", "ack 1"])
            #expect(caller.read() == ["deliver c \(number + 1) [answer]"])
            consume(server, "replies", "mine")
            #expect(server.read().first?.hasPrefix("channel.close 405 RESOURCE_LOCKED") == true)
        }
        caller.disconnect()
        let lateClient = TestClient.open(cluster, loop: 2)
        lateClient.send(.queueDeclare(QueueDeclare(queue: "replies", passive: true)))
        #expect(lateClient.read() == ["channel.close 404 NOT_FOUND - no queue 'replies' in vhost '/'"])
    }

    @Test func alarmsAndDeletionsReachAllLoops() {
        var configuration = BrokerConfiguration()
        configuration.resourceLimits = ResourceLimits(memory: 1_000, diskFree: 1_000)
        let cluster = TestCluster(nodes: 2, loops: 2, configuration: configuration)
        let clients = [(1, 0), (1, 1), (2, 0), (2, 1)].map { TestClient.open(cluster, node: $0, loop: $1) }
        cluster[2].gateway.alarms.observe(ResourceReading(memoryUsed: 10, diskFree: 10))
        cluster.run()
        for client in clients { client.publish("a", key: "nowhere") }
        #expect(clients.allSatisfy { $0.isBlocked })
        cluster[2].gateway.alarms.observe(ResourceReading(memoryUsed: 10, diskFree: 10_000))
        cluster.run()
        #expect(clients.allSatisfy { !$0.isBlocked && $0.isReading })
        cluster.change(.deleteUser("guest"))
        for client in clients { #expect(client.read().first?.hasPrefix("connection.close 320") == true) }
    }

    @Test func connectionLimitAppliesAcrossLoops() {
        var configuration = BrokerConfiguration()
        configuration.connectionLimit = 2
        let cluster = TestCluster(loops: 3, configuration: configuration)
        let clients = (0..<2).map { TestClient.open(cluster, loop: $0) }
        let refusedClient = TestClient(cluster, loop: 2)
        refusedClient.sendBytes(ProtocolHeader.octets)
        refusedClient.send(
            .connectionStartOk(ConnectionStartOk(clientProperties: [:], response: Bytes("\0guest\0guest"))), channel: 0)
        refusedClient.send(
            .connectionTuneOk(ConnectionTuneOk(channelMax: 9, frameMax: 8_192, heartbeat: 0)), channel: 0)
        refusedClient.send(.connectionOpen(ConnectionOpen()), channel: 0)
        #expect(
            refusedClient.read().last
                == "connection.close 530 NOT_ALLOWED - connection refused: node connection limit (2) is reached")
        refusedClient.disconnect()
        clients[0].disconnect()
        let next = TestClient.open(cluster, loop: 2)
        next.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        #expect(next.read() == ["declare-ok q 0 0"])
        // 100 connections over the limit are accepted so that they can be sent the error. Further ones are not.
        let more = (0..<101).map { _ in TestClient(cluster) }
        #expect(more.map { $0.connection == nil } == Array(repeating: false, count: 100) + [true])
    }

    /// Commands from worker loops wait for a backed-up link, like those of the main loop, and obey its byte limit.
    @Test func commandsFromWorkerLoopsWaitForABackedUpLink() throws {
        let cluster = TestCluster(nodes: 2, loops: 2) { $0.tickBytesLimit = 1_000_000 }
        let client = TestClient.open(cluster, loop: 1)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        client.publish("before", key: "q")
        cluster.elect(NodeID(2), try #require(cluster.group("q")))
        cluster.run()
        cluster[1].setBackedUp(true, to: NodeID(2))
        let body = String(repeating: "x", count: 700_000)
        for _ in 0..<9 { client.publish(body, key: "q", frameMax: 131_072) }
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
        cluster[1].setBackedUp(false, to: NodeID(2))
        cluster[1].setNeedsFlush()
        cluster.run()
        #expect(cluster.queue("q")?.machine.messagesReady == 10)
        #expect(cluster[1].maxForwardedBytes > 700_000 && cluster[1].maxForwardedBytes < 1_701_000)
    }

    @Test func everyLoopKnowsOfALostDataLink() {
        let cluster = TestCluster(nodes: 2, loops: 2)
        let node = cluster[1].gateway(on: 1).node
        #expect(node.isUp(NodeID(2)) && node.isLinked(NodeID(2)))
        cluster.reportLinkDown(2, at: 1)
        cluster.run()
        #expect(node.isUp(NodeID(2)) && !node.isLinked(NodeID(2)))
    }

    /// The ticks of the main loop pile up during the stall, and the client's heartbeats wait in its socket.
    @Test func stalledLoopDoesNotTimeOutItsClients() {
        let cluster = TestCluster(loops: 2)
        let client = TestClient.open(cluster, loop: 1)
        cluster[1].stalledLoop = 1
        cluster.tick(200_000, step: .milliseconds(500))
        cluster[1].stalledLoop = nil
        cluster.tick(1_000)
        #expect(!client.isClosed)
    }

    @Test func deliveriesWaitInTheirQueueWhileALoopIsStalled() throws {
        let cluster = TestCluster(loops: 3)
        let (publisher, stalled, other) = (
            TestClient.open(cluster), TestClient.open(cluster, loop: 1), TestClient.open(cluster, loop: 2)
        )
        for (client, queue) in [(stalled, "q"), (other, "other")] {
            client.send(.queueDeclare(QueueDeclare(queue: queue, durable: true)))
            consume(client, queue, "c")
            _ = client.read()
        }
        cluster[1].stalledLoop = 1
        let body = String(repeating: "x", count: 1 << 20)
        for _ in 0..<14 { publisher.publish(body, key: "q", frameMax: 131_072) }
        #expect(try #require(cluster.queue("q")).sentBytes < 9 << 20)
        publisher.publish("m", key: "other")
        #expect(other.read() == ["deliver c 1 [m]"])
        cluster[1].stalledLoop = nil
        #expect(stalled.read().count == 14)
    }

    /// A client that is told of a new queue may use it at once through a connection on any loop.
    @Test func changeIsAcknowledgedAfterAllLoopsHaveAppliedIt() {
        let cluster = TestCluster(loops: 3)
        var isAnswered = false
        cluster[1].gateways.receive(.topologyStepped([]))
        cluster[1].gateways.whenAllApplied { isAnswered = true }
        cluster[1].gateways.flush()
        #expect(!isAnswered)
        cluster.run()
        #expect(isAnswered)
        // Nothing would cause another flush now, so an answer must not wait for one.
        isAnswered = false
        cluster[1].gateways.whenAllApplied { isAnswered = true }
        #expect(isAnswered)
    }
}

/// Which event loop the next connection is given to.
@Suite struct ConnectionBalancerTests {
    @Test func picksTheLoopWithTheFewestConnections() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 3)
        let loops = Array(group.makeIterator())
        let balancer = ConnectionBalancer(group)
        func next() -> Int? {
            let next = group.next()
            return loops.firstIndex { $0 === next }
        }
        let ends = loops.map { $0.makePromise(of: Void.self) }
        // Without any reported assignments, loops are picked round-robin.
        #expect((next(), next(), next()) == (2, 0, 1))
        for loop in [2, 1] { balancer.assigned(to: loops[loop], until: ends[loop].futureResult) }
        #expect(next() == 0)
        balancer.assigned(to: loops[0], until: ends[0].futureResult)
        #expect(next() == 2)
        ends[1].succeed()
        try await ends[1].futureResult.get()
        balancer.assigned(to: loops[2], until: ends[2].futureResult)
        #expect(next() == 1)
        for end in [ends[0], ends[2]] { end.succeed() }
        try await group.shutdownGracefully()
    }
}

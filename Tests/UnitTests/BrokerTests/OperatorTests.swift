import AMQP
import Gateway
import Primitives
import QueueClient
import QuorumQueue
import Testing
import Topology

/// Operator actions, which run without a client connection.
@Suite struct OperatorTests {
    private func start(_ cluster: TestCluster) throws -> (client: TestClient, queue: QueueRecord) {
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        _ = client.read()
        return (client, try #require(cluster[1].topology.queue("q", vhost: "/")))
    }

    private func operations(_ node: TestNode, within timeout: Interval = .seconds(8)) -> Operations {
        Operations(Access(node.gateway, Principal(name: "guest", tags: []), vhost: "/"), within: timeout)
    }

    @Test func purgesFromAnyNode() throws {
        let cluster = TestCluster(nodes: 3)
        let (client, queue) = try start(cluster)
        client.publish("one", key: "q")
        client.publish("two", key: "q")
        cluster.run()
        var answers: [UInt64?] = []
        operations(cluster[3]).perform(.purge, on: queue.name) { answers.append(try? $0.get()) }
        cluster.run()
        #expect(answers == [2])
        #expect(cluster.queue("q")?.machine.messagesReady == 0)
        // The purge closes its session, so the queue keeps no state for it.
        #expect(cluster.queue("q")?.machine.sessionCount == 1)
        operations(cluster[3]).perform(.purge, on: queue.name) { answers.append(try? $0.get()) }
        cluster.run()
        #expect(answers == [2, 0])
    }

    @Test func purgesOnceThereIsALeader() throws {
        let cluster = TestCluster(nodes: 3)
        let (client, queue) = try start(cluster)
        client.publish("one", key: "q")
        cluster.run()
        let group = queue.group
        cluster.deposeLeader(group)
        var answers: [UInt64?] = []
        operations(cluster[2]).perform(.purge, on: queue.name) { answers.append(try? $0.get()) }
        cluster.run()
        #expect(answers.isEmpty)
        cluster.elect(NodeID(3), group)
        cluster.run()
        #expect(answers == [1])
    }

    /// The operation has timed out by the time a new leader is elected.
    @Test func timedOutPurgeIsNotAppliedLater() throws {
        let cluster = TestCluster(nodes: 3)
        let (client, queue) = try start(cluster)
        client.publish("one", key: "q")
        cluster.run()
        cluster.deposeLeader(queue.group)
        var answers: [UInt64?] = []
        operations(cluster[2]).perform(.purge, on: queue.name) { answers.append(try? $0.get()) }
        operations(cluster[2]).deleteQueue(queue.name, .ifUnused) { _ in answers.append(nil) }
        cluster.tick(12_000)
        cluster.elect(NodeID(3), queue.group)
        cluster.run()
        #expect(answers.isEmpty)
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
        client.publish("two", key: "q")
        cluster.run()
        #expect(cluster.queue("q")?.machine.messagesReady == 2)
    }

    /// The link fails after the leader has opened the session, but before it receives the command.
    @Test func timedOutInFlightPurgeIsNotAppliedLater() throws {
        let cluster = TestCluster(nodes: 3)
        let (client, record) = try start(cluster)
        let queue = try #require(cluster.queue("q"))
        let other = TestClient.open(cluster, node: 2)
        queue.mutedNodes = [NodeID(2)]
        var answers: [UInt64?] = []
        operations(cluster[2]).perform(.purge, on: record.name) { answers.append(try? $0.get()) }
        operations(cluster[2]).deleteQueue(record.name, .ifUnused) { _ in answers.append(nil) }
        other.send(.queuePurge(QueuePurge(queue: "q")))
        cluster.tick(70_000)
        #expect(other.read().contains { $0.hasPrefix("channel.close 541") })
        client.publish("one", key: "q")
        queue.mutedNodes = []
        cluster.tick(5_000)
        #expect(queue.machine.messagesReady == 1 && !queue.machine.isSealed)
        #expect(answers.isEmpty)
        #expect(queue.machine.sessionCount == 1)
    }

    /// The deletion starts while the queue has a leader, and times out waiting for an unconfirmed dead letter.
    @Test func timedOutDeletionThatWaitedForDeadLettersIsNotAppliedLater() throws {
        let cluster = TestCluster(nodes: 3)
        let client = TestClient.open(cluster)
        let arguments: FieldTable = ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "leaderless"]
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true, arguments: arguments)))
        client.send(.queueDeclare(QueueDeclare(queue: "leaderless", durable: true)))
        cluster.deposeLeader(try #require(cluster.group("leaderless")))
        client.publish("one", key: "q")
        client.send(.basicGet(BasicGet(queue: "q")))
        client.send(.basicReject(BasicReject(deliveryTag: 1, requeue: false)))
        cluster.run()
        let queue = try #require(cluster[1].topology.queue("q", vhost: "/"))
        #expect(cluster.queue("q")?.machine.unconfirmedDeadLetters == 1)
        var answers = 0
        operations(cluster[2], within: .seconds(1)).deleteQueue(queue.name, .ifUnused) { _ in answers += 1 }
        cluster[3].gateway.deleter.afterDeadLetters(queue) { answers += 10 }
        cluster.tick(200)
        cluster.deposeLeader(queue.group)
        cluster.tick(12_000)
        cluster.elect(NodeID(3), queue.group)
        cluster.run()
        cluster.tick(1_000)
        #expect(answers == 10)
        #expect(cluster.queue("q")?.machine.isSealed == false)
    }

    /// A client on a channel would wait, because it relies on the declaration resetting the `x-expires` timer.
    @Test func redeclaringALeaderlessExpiringQueueDoesNotWait() throws {
        let cluster = TestCluster(nodes: 3)
        let request = QueueRequest("q", durable: true, arguments: ["x-expires": 60_000])
        var answers: [Bool?] = []
        operations(cluster[2]).declare(request) { answers.append(try? $0.get().isNew) }
        cluster.run()
        cluster.deposeLeader(try #require(cluster.group("q")))
        operations(cluster[2]).declare(request) { answers.append(try? $0.get().isNew) }
        cluster.tick(3_000)
        #expect(answers == [true, false])
    }

    @Test func pendingPurgeFailsWhenTheQueueIsDeleted() throws {
        let cluster = TestCluster(nodes: 3)
        let (_, queue) = try start(cluster)
        let group = queue.group
        cluster.deposeLeader(group)
        var answers: [UInt64?] = []
        operations(cluster[2]).perform(.purge, on: queue.name) { answers.append(try? $0.get()) }
        cluster.run()
        cluster.change(.deleteQueue(vhost: "/", name: "q", expected: queue.id))
        #expect(answers == [nil])
    }

    @Test func purgesATransientQueueOnAnotherNode() throws {
        let cluster = TestCluster(nodes: 2)
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "t", autoDelete: true)))
        client.publish("one", key: "t")
        _ = client.read()
        let queue = try #require(cluster[2].topology.queue("t", vhost: "/"))
        var answers: [UInt64?] = []
        operations(cluster[2]).perform(.purge, on: queue.name) { answers.append(try? $0.get()) }
        cluster.run()
        #expect(answers == [1])
    }

    @Test func declarationsAreValidatedLikeThoseOfClients() throws {
        let cluster = TestCluster(nodes: 3)
        let gateway = cluster[2].gateway
        func declare(
            _ name: String, durable: Bool = true, autoDelete: Bool = false, _ arguments: FieldTable = [:]
        ) throws(Refusal) -> QueueDeclaration {
            try gateway.declarer.declaration(
                QueueRequest(name, durable: durable, autoDelete: autoDelete, arguments: arguments), vhost: "/",
                user: "guest")
        }
        #expect(
            try declare("q").placement
                == .quorum(members: [NodeID(1), NodeID(2), NodeID(3)], preferredLeader: NodeID(2)))
        #expect(
            try declare("q", durable: false, autoDelete: true).placement
                == .transient(owner: NodeID(2), incarnation: Incarnation(1), connection: nil))
        #expect(
            try declare("q", autoDelete: true).placement
                == .quorum(members: [NodeID(1), NodeID(2), NodeID(3)], preferredLeader: NodeID(2)))
        #expect(try declare("q", ["x-max-length": 5]).arguments["x-max-length"] == .int(5))
        func declarationError(_ name: String, _ arguments: FieldTable = [:]) -> String? {
            do throws(Refusal) {
                _ = try declare(name, arguments)
                return nil
            } catch {
                return error.text
            }
        }
        #expect(declarationError("amq.mine") == "queue 'amq.mine' in vhost '/' contains reserved prefix 'amq.*'")
        #expect(declarationError("") == "a queue name must be 1 to 255 bytes long")
        #expect(declarationError(String(repeating: "q", count: 256)) == "a queue name must be 1 to 255 bytes long")
        #expect(declarationError("q", ["x-queue-type": "ring"])?.hasSuffix("invalid value 'ring'") == true)
        #expect(
            declarationError("q", ["x-subscription-selector": "n ="])?.hasPrefix("invalid arg 'x-subscription-sel")
                == true)
        #expect(declarationError("q", ["x-max-length": "5"])?.hasPrefix("invalid arg 'x-max-length'") == true)
    }
}

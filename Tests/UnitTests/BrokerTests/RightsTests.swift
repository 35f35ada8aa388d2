import AMQP
import Gateway
import Primitives
import Testing
import Topology

/// What users with limited permissions may do, and what the errors reveal to them.
@Suite struct RightsTests {
    /// `ann` has all permissions on resources whose names begin with "ann".
    private func start() -> (cluster: TestCluster, admin: TestClient, ann: TestClient) {
        let cluster = TestCluster(nodes: 2)
        let hash = PasswordHash(password: "a", salt: 7)
        cluster.change(.putUser(UserRecord(name: "ann", passwordHash: hash, tags: [])))
        cluster.change(.setPermissions(user: "ann", vhost: "/", configure: "^ann", write: "^ann", read: "^ann"))
        return (cluster, TestClient.open(cluster), logIn(cluster))
    }

    private func logIn(_ cluster: TestCluster) -> TestClient {
        let client = TestClient(cluster)
        client.handshake(
            user: "ann", password: "a", properties: ["capabilities": .table(["consumer_cancel_notify": .bool(true)])])
        client.send(.channelOpen(ChannelOpen()))
        _ = client.read()
        return client
    }

    @Test func accessRefusalDoesNotRevealWhetherAResourceExists() {
        let (cluster, admin, _) = start()
        admin.send(.queueDeclare(QueueDeclare(queue: "there", durable: true)))
        admin.send(.exchangeDeclare(ExchangeDeclare(exchange: "there", durable: true)))
        _ = admin.read()
        func brokerReplies(_ name: String) -> [String] {
            let methods: [Method] = [
                .queueDeclare(QueueDeclare(queue: name, passive: true)), .basicGet(BasicGet(queue: name)),
                .exchangeDeclare(ExchangeDeclare(exchange: name, passive: true)),
                .basicConsume(BasicConsume(queue: name)), .queuePurge(QueuePurge(queue: name)),
            ]
            var received = methods.flatMap { method in
                let ann = logIn(cluster)
                ann.send(method)
                return ann.read()
            }
            let ann = logIn(cluster)
            ann.publish("x", exchange: name, key: "k")
            received += ann.read()
            return received.map { $0.replacing("'\(name)'", with: "NAME") }
        }
        let repliesForExistingQueue = brokerReplies("there")
        #expect(repliesForExistingQueue == brokerReplies("missing"))
        #expect(
            repliesForExistingQueue.count == 6
                && repliesForExistingQueue.allSatisfy { $0.hasPrefix("channel.close 403") })
    }

    /// At start-up, applications redeclare resources that a more privileged user has created for them.
    @Test func redeclaringNeedsNoPermissionOnTheDeadLetterOrAlternateExchange() {
        let (cluster, admin, ann) = start()
        let queue = QueueDeclare(queue: "ann-q", durable: true, arguments: ["x-dead-letter-exchange": .string("dead")])
        let exchange = ExchangeDeclare(
            exchange: "ann-x", durable: true, arguments: ["alternate-exchange": .string("dead")])
        for client in [admin, ann] {
            client.send(.queueDeclare(queue))
            client.send(.exchangeDeclare(exchange))
            #expect(client.read() == ["declare-ok ann-q 0 0", "exchange.declare-ok"])
        }
        var other = queue
        other.arguments = ["x-dead-letter-exchange": .string("elsewhere")]
        ann.send(.queueDeclare(other))
        #expect(ann.read().first?.hasPrefix("channel.close 406") == true)
        other.queue = "ann-new"
        let reconnectedClient = logIn(cluster)
        reconnectedClient.send(.queueDeclare(other))
        #expect(reconnectedClient.read().first?.hasPrefix("channel.close 403") == true)
        #expect(cluster[1].topology.queue("ann-new", vhost: "/") == nil)
    }

    @Test func revokingPermissionsCancelsConsumers() {
        let (cluster, admin, ann) = start()
        admin.send(.queueDeclare(QueueDeclare(queue: "ann-q", durable: true)))
        ann.send(.basicConsume(BasicConsume(queue: "ann-q", consumerTag: "c")))
        _ = (admin.read(), ann.read())
        cluster.change(.clearPermissions(user: "ann", vhost: "/"))
        admin.publish("secret", key: "ann-q")
        #expect(ann.read() == ["cancel c"])
    }

    /// The queue has no leader when the permission is revoked.
    @Test func revocationDuringAPendingConsumeCancelsOnlyThatConsumer() throws {
        let (cluster, admin, ann) = start()
        admin.send(.queueDeclare(QueueDeclare(queue: "ann-q", durable: true)))
        _ = admin.read()
        let group = try #require(cluster.group("ann-q"))
        cluster.deposeLeader(group)
        ann.send(.basicConsume(BasicConsume(queue: "ann-q", consumerTag: "c")))
        #expect(ann.read() == [])
        cluster.change(.clearPermissions(user: "ann", vhost: "/"))
        cluster.elect(NodeID(1), group)
        #expect(ann.read() == ["consume-ok c", "cancel c"])
        ann.send(.txSelect(TxSelect()))
        #expect(ann.read() == ["tx.select-ok"])
    }

    /// Composed and decomposed accents are equal as Swift strings, but name different users.
    @Test func userNamesAreComparedByteByByte() {
        let (cluster, _, _) = start()
        let (composed, decomposed) = ("caf\u{e9}", "cafe\u{301}")
        for name in [composed, decomposed] {
            cluster.change(
                .putUser(UserRecord(name: name, passwordHash: PasswordHash(password: "a", salt: 7), tags: [])))
            cluster.change(.setPermissions(user: name, vhost: "/", configure: "", write: "", read: ""))
        }
        let client = TestClient(cluster)
        client.handshake(user: composed, password: "a")
        cluster.change(.deleteUser(decomposed))
        #expect(client.read() == [] && !client.isClosed)
        cluster.change(.deleteUser(composed))
        #expect(client.read().first?.hasPrefix("connection.close 320") == true)
        #expect(UsageOwner.user(composed) != .user(decomposed))
    }

    /// RabbitMQ operators lock a user out by clearing the password.
    @Test func emptyPasswordNeverAuthenticates() {
        let cluster = TestCluster()
        let user = UserRecord(name: "old", passwordHash: PasswordHash(password: "", salt: 7), tags: ["administrator"])
        cluster.change(.putUser(user))
        #expect(cluster[1].topology.authenticate(user: "old", password: []) == nil)
    }
}

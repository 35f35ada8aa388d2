import AMQP
import Gateway
import Primitives
import Testing
import Topology

/// What users with few rights may do, and what they learn.
@Suite struct RightsTests {
    /// `ann` may do everything to what begins with her name.
    private func start() -> (cluster: TestCluster, operators: TestClient, ann: TestClient) {
        let cluster = TestCluster(nodes: 2)
        let hash = PasswordHash(password: "a", salt: 7)
        cluster.change(.putUser(UserRecord(name: "ann", passwordHash: hash, tags: [])))
        cluster.change(.setPermissions(user: "ann", vhost: "/", configure: "^ann", write: "^ann", read: "^ann"))
        return (cluster, TestClient.open(cluster), logIn(cluster))
    }

    private func logIn(_ cluster: TestCluster) -> TestClient {
        let client = TestClient(cluster)
        client.shakeHands(
            user: "ann", password: "a", properties: ["capabilities": .table(["consumer_cancel_notify": .bool(true)])])
        client.send(.channelOpen(ChannelOpen()))
        _ = client.hear()
        return client
    }

    @Test func whoMayNotIsNotToldWhatIsThere() {
        let (cluster, operators, _) = start()
        operators.send(.queueDeclare(QueueDeclare(queue: "there", durable: true)))
        operators.send(.exchangeDeclare(ExchangeDeclare(exchange: "there", durable: true)))
        _ = operators.hear()
        func answers(_ name: String) -> [String] {
            let methods: [Method] = [
                .queueDeclare(QueueDeclare(queue: name, passive: true)), .basicGet(BasicGet(queue: name)),
                .exchangeDeclare(ExchangeDeclare(exchange: name, passive: true)),
                .basicConsume(BasicConsume(queue: name)), .queuePurge(QueuePurge(queue: name)),
            ]
            var heard = methods.flatMap { method in
                let ann = logIn(cluster)
                ann.send(method)
                return ann.hear()
            }
            let ann = logIn(cluster)
            ann.publish("x", exchange: name, key: "k")
            heard += ann.hear()
            return heard.map { $0.replacing("'\(name)'", with: "NAME") }
        }
        let there = answers("there")
        #expect(there == answers("missing"))
        #expect(there.count == 6 && there.allSatisfy { $0.hasPrefix("channel.close 403") })
    }

    /// Applications declare at their start what somebody with more rights has made for them.
    @Test func whatIsThereIsDeclaredAgainWithoutTheRightToMakeIt() {
        let (cluster, operators, ann) = start()
        let queue = QueueDeclare(queue: "ann-q", durable: true, arguments: ["x-dead-letter-exchange": .string("dead")])
        let exchange = ExchangeDeclare(
            exchange: "ann-x", durable: true, arguments: ["alternate-exchange": .string("dead")])
        for client in [operators, ann] {
            client.send(.queueDeclare(queue))
            client.send(.exchangeDeclare(exchange))
            #expect(client.hear() == ["declare-ok ann-q 0 0", "exchange.declare-ok"])
        }
        var other = queue
        other.arguments = ["x-dead-letter-exchange": .string("elsewhere")]
        ann.send(.queueDeclare(other))
        #expect(ann.hear().first?.hasPrefix("channel.close 406") == true)
        other.queue = "ann-new"
        let again = logIn(cluster)
        again.send(.queueDeclare(other))
        #expect(again.hear().first?.hasPrefix("channel.close 403") == true)
        #expect(cluster[1].topology.queue("ann-new", vhost: "/") == nil)
    }

    @Test func aRightThatIsTakenAwayEndsItsConsumers() {
        let (cluster, operators, ann) = start()
        operators.send(.queueDeclare(QueueDeclare(queue: "ann-q", durable: true)))
        ann.send(.basicConsume(BasicConsume(queue: "ann-q", consumerTag: "c")))
        _ = (operators.hear(), ann.hear())
        cluster.change(.clearPermissions(user: "ann", vhost: "/"))
        operators.publish("secret", key: "ann-q")
        #expect(ann.hear() == ["cancel c"])
    }

    /// The queue has no leader when the right goes.
    @Test func aConsumerThatBeginsWithoutItsRightEndsAlone() throws {
        let (cluster, operators, ann) = start()
        operators.send(.queueDeclare(QueueDeclare(queue: "ann-q", durable: true)))
        _ = operators.hear()
        let group = try #require(cluster.group("ann-q"))
        cluster.depose(group)
        ann.send(.basicConsume(BasicConsume(queue: "ann-q", consumerTag: "c")))
        #expect(ann.hear() == [])
        cluster.change(.clearPermissions(user: "ann", vhost: "/"))
        cluster.elect(NodeID(1), group)
        #expect(ann.hear() == ["consume-ok c", "cancel c"])
        ann.send(.txSelect(TxSelect()))
        #expect(ann.hear() == ["tx.select-ok"])
    }

    /// As two ways to write an accent are.
    @Test func namesAreTheSameByteByByte() {
        let (cluster, _, _) = start()
        let (composed, decomposed) = ("caf\u{e9}", "cafe\u{301}")
        for name in [composed, decomposed] {
            cluster.change(
                .putUser(UserRecord(name: name, passwordHash: PasswordHash(password: "a", salt: 7), tags: [])))
            cluster.change(.setPermissions(user: name, vhost: "/", configure: "", write: "", read: ""))
        }
        let client = TestClient(cluster)
        client.shakeHands(user: composed, password: "a")
        cluster.change(.deleteUser(decomposed))
        #expect(client.hear() == [] && !client.isClosed)
        cluster.change(.deleteUser(composed))
        #expect(client.hear().first?.hasPrefix("connection.close 320") == true)
        #expect(UsageOwner.user(composed) != .user(decomposed))
    }

    /// That is how RabbitMQ's users are locked out.
    @Test func anEmptyPasswordLogsNobodyIn() {
        let cluster = TestCluster()
        let user = UserRecord(name: "old", passwordHash: PasswordHash(password: "", salt: 7), tags: ["administrator"])
        cluster.change(.putUser(user))
        #expect(cluster[1].topology.authenticate(user: "old", password: []) == nil)
    }
}

import AMQP
import Gateway
import Primitives
import Testing

@Suite struct DirectReplyTests {
    private static let queue = "amq.rabbitmq.reply-to"

    private var requestProperties: BasicProperties {
        var properties = BasicProperties()
        properties.replyTo = DirectReplyTests.queue
        return properties
    }

    /// A client that consumes replies under the consumer tag `r`.
    private func requester(_ cluster: TestCluster, node: Int = 1, loop: Int = 0) -> TestClient {
        let client = TestClient.open(cluster, node: node, loop: loop)
        client.send(.basicConsume(BasicConsume(queue: DirectReplyTests.queue, consumerTag: "r", noAck: true)))
        #expect(client.read() == ["consume-ok r"])
        return client
    }

    @Test func pseudoQueueNameMayEndWithANewline() {
        let client = TestClient.open(TestCluster())
        client.send(.basicConsume(BasicConsume(queue: DirectReplyTests.queue + "\n", consumerTag: "r", noAck: true)))
        #expect(client.read() == ["consume-ok r"])
    }

    /// Returns the requester's reply address, read from a request that it sends to its own queue.
    private func name(_ client: TestClient) -> String {
        client.send(.queueDeclare(QueueDeclare(exclusive: true)))
        _ = client.read()
        client.publish("?", key: lastDeclaredQueue(client), properties: requestProperties)
        client.send(.basicGet(BasicGet(noAck: true)))
        let name = client.readProperties().last?.replyTo ?? ""
        #expect(name.hasPrefix(DirectReplyTests.queue + "."))
        return name
    }

    private func lastDeclaredQueue(_ client: TestClient) -> String {
        client.send(.queueDeclare(QueueDeclare(passive: true)))
        guard case .queueDeclareOk(let ok)? = client.readMethods().last else { return "" }
        return ok.queue
    }

    @Test func repliesReachRequestersOnAnyNodeAndLoop() {
        let cluster = TestCluster(nodes: 2, loops: 2)
        for (node, loop) in [(1, 0), (1, 1), (2, 0), (2, 1)] {
            let caller = requester(cluster, node: node, loop: loop)
            let address = name(caller)
            let responder = TestClient.open(cluster, node: 1, loop: 1)
            responder.send(.confirmSelect(ConfirmSelect()))
            responder.publish("answer", key: address, mandatory: true)
            responder.publish("again", key: address)
            #expect(responder.read() == ["confirm.select-ok", "ack 1", "ack 2"])
            #expect(caller.read() == ["deliver r 2 [answer]", "deliver r 3 [again]"])

            responder.send(.queueDeclare(QueueDeclare(queue: address, passive: true)))
            #expect(responder.read() == ["declare-ok \(address) 0 1"])
            // An address with the wrong secret delivers nothing.
            responder.publish("forged", key: String(address.dropLast()) + "~")
            #expect(caller.read() == [])

            caller.send(.basicCancel(BasicCancel(consumerTag: "r")))
            #expect(caller.read() == ["cancel-ok r"])
            responder.publish("late", key: address, mandatory: true)
            #expect(responder.read() == ["ack 3", "ack 4"])
            #expect(caller.read() == [])
            responder.send(.queueDeclare(QueueDeclare(queue: address, passive: true)))
            #expect(responder.read() == ["channel.close 404 NOT_FOUND - no queue '\(address)' in vhost '/'"])
        }
    }

    /// The requester's node has restarted with fewer event loops.
    @Test(arguments: [1, 2]) func anAddressOnAMissingLoopIsNotFound(node: UInt16) {
        let client = TestClient.open(TestCluster(nodes: 2, loops: 2), node: 1, loop: 1)
        let address = ReplyAddress(node: NodeID(node), channel: 5 << 48 | 1).name(secret: "secret")
        client.send(.queueDeclare(QueueDeclare(queue: address, passive: true)))
        #expect(client.read() == ["channel.close 404 NOT_FOUND - no queue '\(address)' in vhost '/'"])
    }

    @Test func invalidUseIsRefusedAsInRabbitMQ() {
        let cluster = TestCluster()
        func closeReason(_ act: (TestClient) -> Void) -> String? {
            let client = TestClient.open(cluster)
            act(client)
            return client.read().last
        }
        func consume(_ client: TestClient, noAck: Bool) {
            client.send(.basicConsume(BasicConsume(queue: DirectReplyTests.queue, noAck: noAck)))
        }
        #expect(
            closeReason { consume($0, noAck: false) }
                == "channel.close 406 PRECONDITION_FAILED - reply consumer cannot acknowledge")
        #expect(
            closeReason {
                consume($0, noAck: true)
                consume($0, noAck: true)
            } == "channel.close 406 PRECONDITION_FAILED - reply consumer already set")
        #expect(
            closeReason { $0.publish("?", key: "q", properties: requestProperties) }
                == "channel.close 406 PRECONDITION_FAILED - fast reply consumer does not exist")
        #expect(
            closeReason { $0.send(.basicGet(BasicGet(queue: DirectReplyTests.queue))) }
                == "connection.close 540 NOT_IMPLEMENTED - basic.get not supported by volatile queue "
                + "'amq.rabbitmq.reply-to' in vhost '/'")
        #expect(
            closeReason { $0.send(.queueDeclare(QueueDeclare(queue: DirectReplyTests.queue, passive: true))) }
                == "declare-ok amq.rabbitmq.reply-to 0 1")
    }

    /// Clients supply these names, so an invalid address must be treated as an unknown queue.
    @Test(arguments: ["", ".", ".1.2", ".1.2.3.4", ".x.1.s", ".99999.1.s", ".7.1.s", ".1.ffffffffffffffff.s"])
    func invalidReplyAddressIsAnUnknownQueue(rest: String) {
        let cluster = TestCluster()
        let client = TestClient.open(cluster)
        let name = DirectReplyTests.queue + ".x" + rest
        client.publish("m", key: name, mandatory: true)
        #expect(client.read() == ["return 312 /\(name) [m]"])
        client.publish("m", key: DirectReplyTests.queue + rest)
        client.send(.queueDeclare(QueueDeclare(queue: name)))
        #expect(client.read() == ["channel.close 404 NOT_FOUND - no queue '\(name)' in vhost '/'"])
    }

    @Test func remoteReplyAddressIsFoundAndPeerMessagesRoundTrip() {
        let cluster = TestCluster(nodes: 2)
        let caller = requester(cluster, node: 2)
        let address = name(caller)
        let client = TestClient.open(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: address)))
        #expect(client.read() == ["declare-ok \(address) 0 1"])
        var writer = ByteWriter()
        for message: DirectReplyMessage in [
            .deliver(channel: 3, message: Bytes("m")), .find(request: 1, channel: 2, name: "n"),
            .found(request: 9, true), .found(request: 9, false),
        ] {
            GatewayMessage.directReply(message).encode(into: &writer)
        }
        let encoded = writer.take()
        encoded.withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            var reencoder = ByteWriter()
            while !reader.isAtEnd, let message = try? GatewayMessage(decoding: &reader) {
                message.encode(into: &reencoder)
            }
            #expect(reencoder.take() == encoded)
        }
    }
}

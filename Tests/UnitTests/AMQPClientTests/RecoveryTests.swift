import AMQP
import AMQPClient
import Primitives
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(2))) struct RecoveryTests {
    /// Two servers, and a client with an open channel that is connected to the first.
    private struct Setup {
        let first: ScriptedServer
        let second: ScriptedServer
        let connection: RecoveringConnection
        let channel: AMQPChannel
        let events: AsyncStream<RecoveringConnection.Event>

        init(
            first script: @escaping ScriptedServer.Script = { _ in nil },
            second other: @escaping ScriptedServer.Script = { _ in nil }
        ) async throws {
            first = try await ScriptedServer(script: script)
            second = try await ScriptedServer(script: other)
            let (events, feed) = AsyncStream.makeStream(of: RecoveringConnection.Event.self)
            self.events = events
            connection = try await RecoveringConnection.connect(to: [first.address, second.address]) { feed.yield($0) }
            channel = try await connection.openChannel()
            _ = await events.first { _ in true }
        }

        /// Disconnects the client from the first server, and returns the events until it has reconnected.
        @discardableResult
        func failOver() async -> [RecoveringConnection.Event] {
            await first.disconnectClients()
            var seenEvents: [RecoveringConnection.Event] = []
            for await event in events {
                seenEvents.append(event)
                if case .connected = event { break }
            }
            return seenEvents
        }

        func end() async {
            await connection.close()
            await first.stop()
            await second.stop()
        }
    }

    /// A script that never replies, so no handshake completes.
    private static let silent: ScriptedServer.Script = { _ in [] }
    private let route: PublishRoute

    init() throws { route = try PublishRoute(routingKey: "q") }

    @Test func recoveryRestoresTopologyPrefetchConfirmsAndConsumers() async throws {
        let setup = try await Setup()
        let channel = setup.channel
        try await channel.declareExchange("x", type: "topic")
        let queue = try await channel.declareQueue("", exclusive: true).queue
        for key in ["kept", "gone"] {
            try await channel.bindQueue(queue, exchange: "x", routingKey: key)
            try await channel.bindExchange("x", source: "amq.topic", routingKey: key)
        }
        try await channel.unbindQueue(queue, exchange: "x", routingKey: "gone")
        try await channel.unbindExchange("x", source: "amq.topic", routingKey: "gone")
        try await channel.confirmSelect()
        try await channel.qos(prefetchCount: 9, global: true)
        try await channel.qos(prefetchCount: 5)
        let keptConsumer = try await channel.consume(queue) { _ in }
        try await channel.cancel(channel.consume(queue) { _ in })
        try await channel.qos(prefetchCount: 7)
        try await setup.connection.openChannel().close()

        #expect(await setup.failOver().last == .connected(setup.second.address))
        _ = try await channel.get(queue)
        let expected: [Method] = [
            .channelOpen(ChannelOpen()),
            .exchangeDeclare(ExchangeDeclare(exchange: "x", type: "topic", durable: true)),
            .queueDeclare(QueueDeclare(queue: queue, durable: true, exclusive: true)),
            .exchangeBind(ExchangeBind(destination: "x", source: "amq.topic", routingKey: "kept")),
            .queueBind(QueueBind(queue: queue, exchange: "x", routingKey: "kept")),
            .channelClose(ChannelClose(replyCode: 200, replyText: "bye", classID: 0, methodID: 0)),
            .channelOpen(ChannelOpen()), .confirmSelect(ConfirmSelect()),
            .basicQos(BasicQos(prefetchCount: 9, global: true)), .basicQos(BasicQos(prefetchCount: 5)),
            .basicConsume(BasicConsume(queue: queue, consumerTag: keptConsumer)), .basicQos(BasicQos(prefetchCount: 7)),
            .basicGet(BasicGet(queue: queue)),
        ]
        #expect(await setup.second.read(through: BasicGet.id) == expected)
        #expect(queue.hasPrefix("client.gen-"))
        await setup.end()
    }

    @Test func unconfirmedPublishesFailAndAreNotResent() async throws {
        let setup = try await Setup(first: { $0.id == BasicPublish.id ? [] : nil })
        let (confirms, feed) = AsyncStream.makeStream(of: String.self)
        try await setup.channel.confirmSelect()
        await setup.channel.onLoop { $0.onConfirm = { feed.yield("\($0) \($1)") } }
        let unconfirmedPublish = Task { try await setup.channel.publishConfirmed(route, body: ScriptedServer.body) }
        await setup.first.read(through: BasicPublish.id)
        await setup.failOver()
        let error = await #expect(throws: ClientError.self) { try await unconfirmedPublish.value }
        if case .interrupted(.connectionLost) = error {} else { Issue.record("\(String(describing: error))") }

        #expect(try await setup.channel.publishConfirmed(route, body: ScriptedServer.body))
        #expect(await confirms.prefix(2).reduce([]) { $0 + [$1] } == ["1...1 false", "2...2 true"])
        #expect(try await setup.channel.purgeQueue("q") == 1)
        await setup.end()
    }

    @Test func acksForDeliveriesOfALostConnectionAreDropped() async throws {
        let setup = try await Setup()
        try await setup.channel.confirmSelect()
        var messages = try await setup.channel.messages(from: "q").makeAsyncIterator()
        #expect(try await setup.channel.publishConfirmed(route, body: ScriptedServer.body))
        let old = try #require(try await messages.next()).deliveryTag
        await setup.failOver()
        #expect(try await setup.channel.publishConfirmed(route, body: ScriptedServer.body))
        let new = try #require(try await messages.next()).deliveryTag
        #expect((old, new) == (1, 2))

        await setup.second.read(through: BasicPublish.id)
        setup.channel.ack(old, multiple: true)
        setup.channel.nack(old)
        setup.channel.reject(old, requeue: false)
        setup.channel.ack(new)
        #expect(await setup.second.read(through: BasicAck.id) == [.basicAck(BasicAck(deliveryTag: 1))])
        await setup.end()
        #expect(try await messages.next() == nil)
    }

    @Test func refusedRecoveryStepIsSkippedAndClosesOnlyItsChannel() async throws {
        let setup = try await Setup(second: { method in
            if case .queueDeclare = method { return [refusal(.preconditionFailed)] }
            return method.id == BasicConsume.id ? [refusal(.notFound)] : nil
        })
        try await setup.channel.declareQueue("q")
        var messages = try await setup.channel.messages(from: "q").makeAsyncIterator()
        let other = try await setup.connection.openChannel()
        let events = await setup.failOver()
        #expect(events.contains(.notRestored(CloseReason(code: 406, text: "PRECONDITION_FAILED - no"))))
        await #expect(throws: ClientError.channelClosed(CloseReason(code: 404, text: "NOT_FOUND - no"))) {
            try await messages.next()
        }
        #expect(try await other.get("q") == nil)
        await setup.end()
    }

    @Test func recoveryIsRetriedWhileAnExclusiveQueueIsLocked() async throws {
        let setup = try await Setup(second: { $0.id == QueueDeclare.id ? [refusal(.resourceLocked)] : nil })
        try await setup.channel.declareQueue("q", exclusive: true)
        let lockedError = ClientError.channelClosed(CloseReason(code: 405, text: "RESOURCE_LOCKED - no"))
        #expect(await setup.failOver().suffix(2) == [.failed(lockedError), .connected(setup.first.address)])
        await setup.end()
    }

    @Test func callThatCausedAConnectionCloseGetsTheServersError() async throws {
        let setup = try await Setup(first: { $0.id == ExchangeDeclare.id ? [] : nil })
        let call = Task { try await setup.channel.declareExchange("x", type: "unknown") }
        await setup.first.read(through: ExchangeDeclare.id)
        setup.first.send(.connectionClose(AMQPError(.commandInvalid, "no").connectionClose), channel: 0)
        await #expect(throws: ClientError.connectionClosed(CloseReason(code: 503, text: "COMMAND_INVALID - no"))) {
            try await call.value
        }
        #expect(try await setup.channel.get("q") == nil)
        await setup.end()
    }

    @Test func callsWaitForRecoveryUntilCancelledOrClosed() async throws {
        let setup = try await Setup(second: Self.silent)
        await setup.first.stop()
        _ = await setup.events.first { _ in true }
        let cancelled = Task { try await setup.channel.get("q") }
        let waitingTask = Task { try await setup.connection.openChannel() }
        cancelled.cancel()
        await #expect(throws: ClientError.cancelled) { try await cancelled.value }
        try await setup.channel.cancel("nobody")
        try await setup.channel.close()
        await setup.end()
        await #expect(throws: ClientError.closed) { try await waitingTask.value }
    }

    @Test func callTimesOutWhileDisconnected() async throws {
        let isDown = Flag()
        let server = try await ScriptedServer { _ in isDown.value.load(ordering: .relaxed) ? [] : nil }
        var address = server.address
        address.replyTimeoutMilliseconds = 50
        let (events, feed) = AsyncStream.makeStream(of: RecoveringConnection.Event.self)
        let connection = try await RecoveringConnection.connect(to: [address]) { feed.yield($0) }
        isDown.value.store(true, ordering: .relaxed)
        await server.disconnectClients()
        _ = await events.first { $0 != .connected(address) }
        await #expect(throws: ClientError.timedOut("a connection")) { try await connection.openChannel() }
        await connection.close()
        await server.stop()
    }

    private final class Flag: Sendable { let value = Atomic(false) }

    @Test func theFirstConnectionTriesEachAddressOnce() async throws {
        let server = try await ScriptedServer()
        var badLogin = server.address
        badLogin.password = "wrong"
        await #expect(throws: ClientError.refused(CloseReason(code: 403, text: "ACCESS_REFUSED - no"))) {
            try await RecoveringConnection.connect(to: [badLogin, badLogin])
        }
        let connection = try await RecoveringConnection.connect(to: [badLogin, server.address])
        #expect(try await connection.openChannel().get("q") == nil)
        await connection.close()
        await server.stop()
    }

    @Test func refusesOperationsThatCannotBeRecovered() async throws {
        let setup = try await Setup()
        await #expect(throws: ClientError.self) { try await setup.channel.txSelect() }
        await #expect(throws: ClientError.self) { try await setup.channel.bindQueue("", exchange: "x") }
        await setup.end()
    }
}

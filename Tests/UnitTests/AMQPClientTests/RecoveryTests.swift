import AMQP
import AMQPClient
import Primitives
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(2))) struct RecoveryTests {
    /// A client with a channel at the first of two servers.
    private struct Scene {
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

        /// Cuts the first server's client off; what happens until it is served again comes back.
        @discardableResult
        func failOver() async -> [RecoveringConnection.Event] {
            await first.cut()
            var seen: [RecoveringConnection.Event] = []
            for await event in events {
                seen.append(event)
                if case .connected = event { break }
            }
            return seen
        }

        func end() async {
            await connection.close()
            await first.stop()
            await second.stop()
        }
    }

    /// It never finishes a handshake.
    private static let mute: ScriptedServer.Script = { _ in [] }
    private let route: PublishRoute

    init() throws { route = try PublishRoute(routingKey: "q") }

    @Test func topologyPrefetchConfirmsAndConsumersComeBack() async throws {
        let scene = try await Scene()
        let channel = scene.channel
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
        let kept = try await channel.consume(queue) { _ in }
        try await channel.cancel(channel.consume(queue) { _ in })
        try await channel.qos(prefetchCount: 7)
        try await scene.connection.openChannel().close()

        #expect(await scene.failOver().last == .connected(scene.second.address))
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
            .basicConsume(BasicConsume(queue: queue, consumerTag: kept)), .basicQos(BasicQos(prefetchCount: 7)),
            .basicGet(BasicGet(queue: queue)),
        ]
        #expect(await scene.second.hear(through: BasicGet.id) == expected)
        #expect(queue.hasPrefix("client.gen-"))
        await scene.end()
    }

    @Test func unconfirmedPublishesAreToldAndNotSentAgain() async throws {
        let scene = try await Scene(first: { $0.id == BasicPublish.id ? [] : nil })
        let (confirms, feed) = AsyncStream.makeStream(of: String.self)
        try await scene.channel.confirmSelect()
        await scene.channel.onLoop { $0.onConfirm = { feed.yield("\($0) \($1)") } }
        let unanswered = Task { try await scene.channel.publishConfirmed(route, body: ScriptedServer.body) }
        await scene.first.hear(through: BasicPublish.id)
        await scene.failOver()
        let error = await #expect(throws: ClientError.self) { try await unanswered.value }
        if case .interrupted(.connectionLost) = error {} else { Issue.record("\(String(describing: error))") }

        #expect(try await scene.channel.publishConfirmed(route, body: ScriptedServer.body))
        #expect(await confirms.prefix(2).reduce([]) { $0 + [$1] } == ["1...1 false", "2...2 true"])
        #expect(try await scene.channel.purgeQueue("q") == 1)
        await scene.end()
    }

    @Test func answersToDeliveriesOfALostConnectionAreNotSent() async throws {
        let scene = try await Scene()
        try await scene.channel.confirmSelect()
        var messages = try await scene.channel.messages(from: "q").makeAsyncIterator()
        #expect(try await scene.channel.publishConfirmed(route, body: ScriptedServer.body))
        let old = try #require(try await messages.next()).deliveryTag
        await scene.failOver()
        #expect(try await scene.channel.publishConfirmed(route, body: ScriptedServer.body))
        let new = try #require(try await messages.next()).deliveryTag
        #expect((old, new) == (1, 2))

        await scene.second.hear(through: BasicPublish.id)
        scene.channel.ack(old, multiple: true)
        scene.channel.nack(old)
        scene.channel.reject(old, requeue: false)
        scene.channel.ack(new)
        #expect(await scene.second.hear(through: BasicAck.id) == [.basicAck(BasicAck(deliveryTag: 1))])
        await scene.end()
        #expect(try await messages.next() == nil)
    }

    @Test func whatIsRefusedIsLeftOutAndEndsOnlyItsChannel() async throws {
        let scene = try await Scene(second: { method in
            if case .queueDeclare = method { return [refusal(.preconditionFailed)] }
            return method.id == BasicConsume.id ? [refusal(.notFound)] : nil
        })
        try await scene.channel.declareQueue("q")
        var messages = try await scene.channel.messages(from: "q").makeAsyncIterator()
        let other = try await scene.connection.openChannel()
        let events = await scene.failOver()
        #expect(events.contains(.notRestored(CloseReason(code: 406, text: "PRECONDITION_FAILED - no"))))
        await #expect(throws: ClientError.channelClosed(CloseReason(code: 404, text: "NOT_FOUND - no"))) {
            try await messages.next()
        }
        #expect(try await other.get("q") == nil)
        await scene.end()
    }

    @Test func aQueueThatTheLastConnectionStillHoldsIsWaitedFor() async throws {
        let scene = try await Scene(second: { $0.id == QueueDeclare.id ? [refusal(.resourceLocked)] : nil })
        try await scene.channel.declareQueue("q", exclusive: true)
        let locked = ClientError.channelClosed(CloseReason(code: 405, text: "RESOURCE_LOCKED - no"))
        #expect(await scene.failOver().suffix(2) == [.failed(locked), .connected(scene.first.address)])
        await scene.end()
    }

    @Test func whoMadeTheServerCloseIsNotToldToTryAgain() async throws {
        let scene = try await Scene(first: { $0.id == ExchangeDeclare.id ? [] : nil })
        let call = Task { try await scene.channel.declareExchange("x", type: "unknown") }
        await scene.first.hear(through: ExchangeDeclare.id)
        scene.first.say(.connectionClose(AMQPError(.commandInvalid, "no").connectionClose), channel: 0)
        await #expect(throws: ClientError.connectionClosed(CloseReason(code: 503, text: "COMMAND_INVALID - no"))) {
            try await call.value
        }
        #expect(try await scene.channel.get("q") == nil)
        await scene.end()
    }

    @Test func callsWaitUntilTheyAreCancelledOrItIsClosed() async throws {
        let scene = try await Scene(second: Self.mute)
        await scene.first.stop()
        _ = await scene.events.first { _ in true }
        let cancelled = Task { try await scene.channel.get("q") }
        let waiting = Task { try await scene.connection.openChannel() }
        cancelled.cancel()
        await #expect(throws: ClientError.cancelled) { try await cancelled.value }
        try await scene.channel.cancel("nobody")
        try await scene.channel.close()
        await scene.end()
        await #expect(throws: ClientError.closed) { try await waiting.value }
    }

    @Test func aCallDoesNotWaitForEver() async throws {
        let isDown = Flag()
        let server = try await ScriptedServer { _ in isDown.value.load(ordering: .relaxed) ? [] : nil }
        var address = server.address
        address.replyTimeoutMilliseconds = 50
        let (events, feed) = AsyncStream.makeStream(of: RecoveringConnection.Event.self)
        let connection = try await RecoveringConnection.connect(to: [address]) { feed.yield($0) }
        isDown.value.store(true, ordering: .relaxed)
        await server.cut()
        _ = await events.first { $0 != .connected(address) }
        await #expect(throws: ClientError.timedOut("a connection")) { try await connection.openChannel() }
        await connection.close()
        await server.stop()
    }

    private final class Flag: Sendable { let value = Atomic(false) }

    @Test func theFirstConnectionTriesEachAddressOnce() async throws {
        let server = try await ScriptedServer()
        var stranger = server.address
        stranger.password = "wrong"
        await #expect(throws: ClientError.refused(CloseReason(code: 403, text: "ACCESS_REFUSED - no"))) {
            try await RecoveringConnection.connect(to: [stranger, stranger])
        }
        let connection = try await RecoveringConnection.connect(to: [stranger, server.address])
        #expect(try await connection.openChannel().get("q") == nil)
        await connection.close()
        await server.stop()
    }

    @Test func whatCannotBeRecoveredIsRefused() async throws {
        let scene = try await Scene()
        await #expect(throws: ClientError.self) { try await scene.channel.txSelect() }
        await #expect(throws: ClientError.self) { try await scene.channel.bindQueue("", exchange: "x") }
        await scene.end()
    }
}

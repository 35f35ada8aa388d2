import AMQP
import AMQPClient
import NIOCore
import NIOPosix
import Primitives
import Testing

@Suite struct LoopbackTests {
    @Test func publishConfirmConsumeAckOverASocket() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let server = try await ScriptedServer(group: group)
        let connection = try await AMQPConnection.connect(server.address, on: group.next())
        let channel = try await connection.openChannel()
        #expect(try await channel.declareQueue("q").queue == "q")
        try await channel.qos(prefetchCount: 100)
        try await channel.confirmSelect()
        let (stream, continuation) = AsyncStream.makeStream(of: Message.self)
        _ = try await channel.consume("q") { delivery in
            continuation.yield(Message(delivery))
            channel.ack(delivery.deliveryTag)
        }
        #expect(try await channel.get("other") == nil)

        let route = try PublishRoute(routingKey: "q")
        var received: [Bytes] = []
        var incoming = stream.makeAsyncIterator()
        for round in 0..<20 {
            let body = Bytes([UInt8](repeating: UInt8(round), count: 20_000))
            #expect(try await channel.publishConfirmed(route, body: body))
            if let message = await incoming.next() { received.append(message.body) }
        }
        #expect(received == (0..<20).map { Bytes([UInt8](repeating: UInt8($0), count: 20_000)) })

        await #expect(throws: ClientError.self) { try await channel.recover() }
        await #expect(throws: ClientError.self) { try await channel.declareQueue("q") }
        let another = try await connection.openChannel()
        #expect(try await another.deleteQueue("q") == 0)
        await connection.close()
        await #expect(throws: ClientError.closed) { try await connection.openChannel() }
        try await server.channel.close().get()
        try await group.shutdownGracefully()
    }

    @Test func nonBlockingMethodsMayBeCalledOffTheEventLoop() async throws {
        let server = try await ScriptedServer()
        let connection = try await AMQPConnection.connect(server.address)
        let channel = try await connection.openChannel()
        let route = try PublishRoute(routingKey: "q")
        try await channel.confirmSelect()
        await server.read(through: ConfirmSelect.id)
        #expect(ScriptedServer.body.withUnsafeBytes { channel.publish(route, body: $0) } == 0)
        channel.ack(1)
        channel.nack(2)
        channel.reject(3, requeue: false)
        channel.flush()
        connection.flush()
        let sentMethods = await server.read(through: BasicReject.id)
        #expect(sentMethods.map(\.id) == [BasicPublish.id, BasicAck.id, BasicNack.id, BasicReject.id])
        #expect(try await channel.purgeQueue("q") == 1)
        connection.abort()
        await #expect(throws: ClientError.closed) { try await channel.get("q") }
        await connection.close()
        await server.stop()
    }

    @Test func sendsTransactionMethods() async throws {
        let server = try await ScriptedServer()
        let connection = try await AMQPConnection.connect(server.address)
        let channel = try await connection.openChannel()
        try await channel.txSelect()
        try await channel.txRollback()
        try await channel.txCommit()
        let sentMethods = await server.read(through: TxCommit.id)
        #expect(sentMethods.map(\.id) == [ChannelOpen.id, TxSelect.id, TxRollback.id, TxCommit.id])
        await connection.close()
        await server.stop()
    }

    @Test func messageSequenceEndsWhenItsConsumerIsCancelled() async throws {
        let server = try await ScriptedServer()
        let connection = try await AMQPConnection.connect(server.address)
        let channel = try await connection.openChannel()
        let options = ConsumeOptions(consumerTag: "c")
        var first = try await channel.messages(from: "q", options: options).makeAsyncIterator()
        await #expect(throws: ClientError.invalid("the consumer tag is already in use")) {
            try await channel.messages(from: "q", options: options)
        }
        try await channel.cancel("c")
        #expect(try await first.next() == nil)

        var second = try await channel.messages(from: "q", options: options).makeAsyncIterator()
        server.send(.basicCancel(BasicCancel(consumerTag: "c", noWait: true)))
        await #expect(throws: ClientError.consumerCancelled) { try await second.next() }

        await server.read(through: BasicCancel.id)
        _ = try await channel.messages(from: "q", options: ConsumeOptions(consumerTag: "dropped"))
        #expect(await server.read(through: BasicCancel.id).last == .basicCancel(BasicCancel(consumerTag: "dropped")))
        await connection.close()
        await server.stop()
    }

    @Test func messagesThatWereNotReadAreRequeued() async throws {
        let server = try await ScriptedServer()
        let connection = try await AMQPConnection.connect(server.address)
        let channel = try await connection.openChannel()
        try await channel.confirmSelect()
        func readOneOfThree() async throws {
            let messages = try await channel.messages(from: "q")
            let route = try PublishRoute(routingKey: "q")
            for _ in 0..<3 { #expect(try await channel.publishConfirmed(route, body: ScriptedServer.body)) }
            for try await _ in messages { break }
        }
        try await readOneOfThree()
        for tag in 2...3 as ClosedRange<UInt64> {
            let nack = BasicNack(deliveryTag: tag, multiple: false, requeue: true)
            #expect(await server.read(through: BasicNack.id).last == .basicNack(nack))
        }
        await connection.close()
        await server.stop()
    }

    @Test func reportsRefusedLoginsAndFailedConnects() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let server = try await ScriptedServer(group: group)
        let settings = ClientSettings(port: server.port, password: "wrong")
        let refused = await #expect(throws: ClientError.self) {
            try await AMQPConnection.connect(settings, on: group.next())
        }
        guard case .refused(let reason) = refused else {
            Issue.record("\(String(describing: refused))")
            return
        }
        #expect(reason.code == 403)
        let port = server.port
        try await server.channel.close().get()
        let failureError = await #expect(throws: ClientError.self) {
            try await AMQPConnection.connect(ClientSettings(port: port), on: group.next())
        }
        guard case .connectFailed = failureError else {
            Issue.record("\(String(describing: failureError))")
            return
        }
        try await group.shutdownGracefully()
    }
}

import AMQP
import AMQPClient
import NIOCore
import NIOEmbedded
import Primitives
import Testing

@Suite struct ChannelTests {
    static func deliver(_ tag: UInt64, consumer: String = "c") -> Method {
        .basicDeliver(BasicDeliver(consumerTag: consumer, deliveryTag: tag, exchange: "x", routingKey: "k"))
    }

    /// An open channel with a consumer "c", whose deliveries are collected in `messages`.
    final class ConsumerFixture {
        let embeddedClient: EmbeddedClient
        let channel: AMQPChannel
        var messages: [Message] = []
        var cancelled = false

        init() throws {
            (embeddedClient, channel) = try EmbeddedClient.open()
            channel.consume(
                "q", options: ConsumeOptions(consumerTag: "c"), deliver: { self.messages.append(Message($0)) },
                cancelled: { self.cancelled = true }, completion: { _ in })
            #expect(
                try embeddedClient.written().map(\.method) == [
                    .basicConsume(BasicConsume(queue: "q", consumerTag: "c"))
                ])
            try embeddedClient.send(encoded(.basicConsumeOk(BasicConsumeOk(consumerTag: "c")), channel: 1))
        }
    }

    /// A socket that drains during a write reports its writability at once, and the callback publishes again.
    @Test func reentrantPublishesAreWrittenOnceAndInOrder() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        try embeddedClient.channel.pipeline.syncOperations.addHandler(DrainsInFlush(), position: .first)
        let route = try PublishRoute(exchange: "x", routingKey: "k")
        var remainingCount: UInt8 = 3
        embeddedClient.connection.onWritabilityChanged = { _ in
            guard remainingCount > 0 else { return }
            remainingCount -= 1
            _ = [remainingCount].withUnsafeBytes { channel.publish(route, body: $0) }
            channel.flush()
        }
        _ = [UInt8(9)].withUnsafeBytes { channel.publish(route, body: $0) }
        channel.flush()
        #expect(try embeddedClient.written().compactMap(\.body) == [[9], [2], [1], [0]])
    }

    @Test func publishesAreBatchedAndConfirmsArriveAsRanges() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        channel.confirmSelect { _ in }
        _ = try embeddedClient.written()
        try embeddedClient.send(encoded(.confirmSelectOk(ConfirmSelectOk()), channel: 1))
        var confirmedRanges: [ClosedRange<UInt64>] = []
        var nackedRanges: [ClosedRange<UInt64>] = []
        channel.onConfirm = { run, positive in
            if positive { confirmedRanges.append(run) } else { nackedRanges.append(run) }
        }
        let route = try PublishRoute(exchange: "x", routingKey: "k", mandatory: true)
        for round in 1...6 {
            #expect([UInt8(round)].withUnsafeBytes { channel.publish(route, body: $0) } == UInt64(round))
        }
        embeddedClient.loop.run()
        let written = try #require(try embeddedClient.channel.readOutbound(as: ByteBuffer.self))
        #expect(try embeddedClient.channel.readOutbound(as: ByteBuffer.self) == nil)
        var offset = 0
        #expect(
            try methods(Array(written.readableBytesView), from: &offset)
                == (1...6).map {
                    SentMethod(
                        channel: 1,
                        method: .basicPublish(BasicPublish(exchange: "x", routingKey: "k", mandatory: true)),
                        body: [$0])
                })
        try embeddedClient.send(
            encoded(
                .basicAck(BasicAck(deliveryTag: 2)), .basicNack(BasicNack(deliveryTag: 3)),
                .basicAck(BasicAck(deliveryTag: 5, multiple: true)), channel: 1))
        #expect(confirmedRanges == [2...2, 1...1, 4...5] && nackedRanges == [3...3])
        #expect(channel.unconfirmedCount == 1)
    }

    @Test func sequenceNumbersStartAtConfirmSelect() throws {
        let (_, channel) = try EmbeddedClient.open()
        channel.confirmSelect { _ in }
        let route = try PublishRoute(routingKey: "k")
        #expect([1].withUnsafeBytes { channel.publish(route, body: $0) } == 1)
    }

    @Test func bodyAboveTheMaximumSizeIsNotSent() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        let body = UnsafeMutableRawBufferPointer.allocate(byteCount: AMQPChannel.maximumBodySize + 1, alignment: 1)
        defer { body.deallocate() }
        channel.publish(try PublishRoute(routingKey: "k"), body: UnsafeRawBufferPointer(body))
        #expect(try embeddedClient.written().isEmpty)
    }

    @Test func aCallbackMayPublishAndAck() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        let route = try PublishRoute(routingKey: "echo")
        channel.consume(
            "q", options: ConsumeOptions(consumerTag: "c"),
            deliver: { delivery in
                channel.publish(route, body: delivery.body)
                channel.ack(delivery.deliveryTag, multiple: true)
            }, completion: { _ in })
        _ = try embeddedClient.written()
        try embeddedClient.send(
            encoded(.basicConsumeOk(BasicConsumeOk(consumerTag: "c")), channel: 1)
                + encoded(Self.deliver(1), body: [1], channel: 1) + encoded(Self.deliver(2), body: [2], channel: 1))
        let publish = Method.basicPublish(BasicPublish(exchange: "", routingKey: "echo"))
        #expect(
            try embeddedClient.written() == [
                SentMethod(channel: 1, method: publish, body: [1]),
                SentMethod(channel: 1, method: .basicAck(BasicAck(deliveryTag: 1, multiple: true))),
                SentMethod(channel: 1, method: publish, body: [2]),
                SentMethod(channel: 1, method: .basicAck(BasicAck(deliveryTag: 2, multiple: true))),
            ])
    }

    @Test(arguments: [1, 2, 3, 7, 64, 5_000, 1_000_000])
    func deliveriesAreReassembledFromChunksOfAnySize(chunkSize: Int) throws {
        let fixture = try ConsumerFixture()
        let bodies: [[UInt8]] = [
            [], [1, 2, 3], [UInt8](repeating: 7, count: 300), (0..<20_000).map { UInt8($0 % 251) },
        ]
        var properties = BasicProperties()
        properties.headers = ["n": 1]
        var wire: [UInt8] = []
        for (index, body) in bodies.enumerated() {
            wire += encoded(
                Self.deliver(UInt64(index + 1)), properties: properties, body: body, channel: 1, frameMax: 8192)
        }
        for start in stride(from: 0, to: wire.count, by: chunkSize) {
            try fixture.embeddedClient.send(Array(wire[start..<min(start + chunkSize, wire.count)]))
        }
        #expect(fixture.messages.map { $0.body.toArray() } == bodies)
        #expect(fixture.messages.map(\.deliveryTag) == [1, 2, 3, 4])
        #expect(
            fixture.messages.allSatisfy { $0.properties == properties && $0.exchange == "x" && $0.routingKey == "k" })
    }

    @Test func contentsOfTwoChannelsMayInterleave() throws {
        let fixture = try ConsumerFixture()
        let embeddedClient = fixture.embeddedClient
        var second: AMQPChannel?
        embeddedClient.connection.openChannel { second = try? $0.get() }
        _ = try embeddedClient.written()
        try embeddedClient.send(encoded(.channelOpenOk(ChannelOpenOk()), channel: 2))
        var others: [[UInt8]] = []
        second?.consume(
            "q", options: ConsumeOptions(consumerTag: "c"), deliver: { others.append(Array($0.body)) },
            completion: { _ in })
        _ = try embeddedClient.written()
        try embeddedClient.send(encoded(.basicConsumeOk(BasicConsumeOk(consumerTag: "c")), channel: 2))
        let first = encoded(Self.deliver(1), body: [1], channel: 1)
        let methodLength = encoded(Self.deliver(1), channel: 1).count
        try embeddedClient.send(
            Array(first[..<methodLength]) + encoded(Self.deliver(1), body: [2], channel: 2)
                + Array(first[methodLength...]))
        #expect(fixture.messages.map { $0.body.toArray() } == [[1]] && others == [[2]])
    }

    @Test func tooLargeABodyIsRefusedAtItsHeader() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open(ClientSettings(maximumBodySize: 10))
        var closeError: ClientError?
        embeddedClient.connection.onClose = { closeError = $0 }
        channel.consume("q", options: ConsumeOptions(consumerTag: "c"), deliver: { _ in }, completion: { _ in })
        try embeddedClient.send(encoded(Self.deliver(1), body: [UInt8](repeating: 0, count: 11), channel: 1))
        guard case .protocolViolation(let error) = closeError else {
            Issue.record("\(String(describing: closeError))")
            return
        }
        #expect(error.code == .contentTooLarge)
    }

    @Test func handlesReturnsAndServerCancels() throws {
        let fixture = try ConsumerFixture()
        var returnedMessages: [String] = []
        fixture.channel.onReturn = { reason, message in
            returnedMessages.append(
                "\(reason.replyCode) \(message.exchange) \(message.routingKey) \(String(decoding: message.body))")
        }
        let basicReturn = BasicReturn(replyCode: 312, replyText: "NO_ROUTE", exchange: "x", routingKey: "k")
        try fixture.embeddedClient.send(encoded(.basicReturn(basicReturn), body: Array("hi".utf8), channel: 1))
        #expect(returnedMessages == ["312 x k hi"])
        try fixture.embeddedClient.send(encoded(.basicCancel(BasicCancel(consumerTag: "c")), channel: 1))
        #expect(fixture.cancelled)
        #expect(try fixture.embeddedClient.written().map(\.method) == [.basicCancelOk(BasicCancelOk(consumerTag: "c"))])
        try fixture.embeddedClient.send(encoded(Self.deliver(1), body: [1], channel: 1))
        #expect(fixture.messages.isEmpty)
    }

    @Test func serverChannelCloseLeavesTheConnectionOpen() throws {
        let (embeddedClient, channel) = try EmbeddedClient.open()
        var closeError: ClientError?
        channel.onClose = { closeError = $0 }
        let close = ChannelClose(replyCode: 404, replyText: "NOT_FOUND - x", classID: 60, methodID: 40)
        try embeddedClient.send(encoded(.channelClose(close), channel: 1))
        #expect(closeError == .channelClosed(CloseReason(code: 404, text: "NOT_FOUND - x", method: BasicPublish.id)))
        #expect(try embeddedClient.written().map(\.method.id) == [ChannelCloseOk.id])
        let route = try PublishRoute(routingKey: "k")
        #expect([1].withUnsafeBytes { channel.publish(route, body: $0) } == 0)
        #expect(try embeddedClient.written().isEmpty)
        #expect(embeddedClient.connection.isOpen)
    }

    @Test func longNamesAreRefusedByTheClient() {
        #expect(throws: ClientError.invalid("a name is longer than 255 bytes")) {
            try PublishRoute(routingKey: String(repeating: "x", count: 256))
        }
    }
}

/// Every flush drains the socket.
private final class DrainsInFlush: ChannelOutboundHandler {
    typealias OutboundIn = ByteBuffer

    func flush(context: ChannelHandlerContext) {
        context.flush()
        context.fireChannelWritabilityChanged()
    }
}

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
        let dialogue: Dialogue
        let channel: AMQPChannel
        var messages: [Message] = []
        var cancelled = false

        init() throws {
            (dialogue, channel) = try Dialogue.open()
            channel.consume(
                "q", options: ConsumeOptions(consumerTag: "c"), deliver: { self.messages.append(Message($0)) },
                cancelled: { self.cancelled = true }, completion: { _ in })
            #expect(try dialogue.written().map(\.method) == [.basicConsume(BasicConsume(queue: "q", consumerTag: "c"))])
            try dialogue.send(encoded(.basicConsumeOk(BasicConsumeOk(consumerTag: "c")), channel: 1))
        }
    }

    /// A socket that drains during a write reports its writability at once, and the callback publishes again.
    @Test func reentrantPublishesAreWrittenOnceAndInOrder() throws {
        let (dialogue, channel) = try Dialogue.open()
        try dialogue.channel.pipeline.syncOperations.addHandler(DrainsInFlush(), position: .first)
        let route = try PublishRoute(exchange: "x", routingKey: "k")
        var left: UInt8 = 3
        dialogue.connection.onWritabilityChanged = { _ in
            guard left > 0 else { return }
            left -= 1
            _ = [left].withUnsafeBytes { channel.publish(route, body: $0) }
            channel.flush()
        }
        _ = [UInt8(9)].withUnsafeBytes { channel.publish(route, body: $0) }
        channel.flush()
        #expect(try dialogue.written().compactMap(\.body) == [[9], [2], [1], [0]])
    }

    @Test func publishesAreBatchedAndConfirmsArriveAsRanges() throws {
        let (dialogue, channel) = try Dialogue.open()
        channel.confirmSelect { _ in }
        _ = try dialogue.written()
        try dialogue.send(encoded(.confirmSelectOk(ConfirmSelectOk()), channel: 1))
        var confirmed: [ClosedRange<UInt64>] = []
        var refused: [ClosedRange<UInt64>] = []
        channel.onConfirm = { run, positive in
            if positive { confirmed.append(run) } else { refused.append(run) }
        }
        let route = try PublishRoute(exchange: "x", routingKey: "k", mandatory: true)
        for round in 1...6 {
            #expect([UInt8(round)].withUnsafeBytes { channel.publish(route, body: $0) } == UInt64(round))
        }
        dialogue.loop.run()
        let written = try #require(try dialogue.channel.readOutbound(as: ByteBuffer.self))
        #expect(try dialogue.channel.readOutbound(as: ByteBuffer.self) == nil)
        var offset = 0
        #expect(
            try methods(Array(written.readableBytesView), from: &offset)
                == (1...6).map {
                    SentMethod(
                        channel: 1,
                        method: .basicPublish(BasicPublish(exchange: "x", routingKey: "k", mandatory: true)),
                        body: [$0])
                })
        try dialogue.send(
            encoded(
                .basicAck(BasicAck(deliveryTag: 2)), .basicNack(BasicNack(deliveryTag: 3)),
                .basicAck(BasicAck(deliveryTag: 5, multiple: true)), channel: 1))
        #expect(confirmed == [2...2, 1...1, 4...5] && refused == [3...3])
        #expect(channel.unconfirmedCount == 1)
    }

    @Test func sequenceNumbersStartAtConfirmSelect() throws {
        let (_, channel) = try Dialogue.open()
        channel.confirmSelect { _ in }
        let route = try PublishRoute(routingKey: "k")
        #expect([1].withUnsafeBytes { channel.publish(route, body: $0) } == 1)
    }

    @Test func bodyAboveTheMaximumSizeIsNotSent() throws {
        let (dialogue, channel) = try Dialogue.open()
        let body = UnsafeMutableRawBufferPointer.allocate(byteCount: AMQPChannel.maximumBodySize + 1, alignment: 1)
        defer { body.deallocate() }
        channel.publish(try PublishRoute(routingKey: "k"), body: UnsafeRawBufferPointer(body))
        #expect(try dialogue.written().isEmpty)
    }

    @Test func aCallbackMayPublishAndAck() throws {
        let (dialogue, channel) = try Dialogue.open()
        let route = try PublishRoute(routingKey: "echo")
        channel.consume(
            "q", options: ConsumeOptions(consumerTag: "c"),
            deliver: { delivery in
                channel.publish(route, body: delivery.body)
                channel.ack(delivery.deliveryTag, multiple: true)
            }, completion: { _ in })
        _ = try dialogue.written()
        try dialogue.send(
            encoded(.basicConsumeOk(BasicConsumeOk(consumerTag: "c")), channel: 1)
                + encoded(Self.deliver(1), body: [1], channel: 1) + encoded(Self.deliver(2), body: [2], channel: 1))
        let publish = Method.basicPublish(BasicPublish(exchange: "", routingKey: "echo"))
        #expect(
            try dialogue.written() == [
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
            try fixture.dialogue.send(Array(wire[start..<min(start + chunkSize, wire.count)]))
        }
        #expect(fixture.messages.map { $0.body.toArray() } == bodies)
        #expect(fixture.messages.map(\.deliveryTag) == [1, 2, 3, 4])
        #expect(
            fixture.messages.allSatisfy { $0.properties == properties && $0.exchange == "x" && $0.routingKey == "k" })
    }

    @Test func contentsOfTwoChannelsMayInterleave() throws {
        let fixture = try ConsumerFixture()
        let dialogue = fixture.dialogue
        var second: AMQPChannel?
        dialogue.connection.openChannel { second = try? $0.get() }
        _ = try dialogue.written()
        try dialogue.send(encoded(.channelOpenOk(ChannelOpenOk()), channel: 2))
        var others: [[UInt8]] = []
        second?.consume(
            "q", options: ConsumeOptions(consumerTag: "c"), deliver: { others.append(Array($0.body)) },
            completion: { _ in })
        _ = try dialogue.written()
        try dialogue.send(encoded(.basicConsumeOk(BasicConsumeOk(consumerTag: "c")), channel: 2))
        let first = encoded(Self.deliver(1), body: [1], channel: 1)
        let methodLength = encoded(Self.deliver(1), channel: 1).count
        try dialogue.send(
            Array(first[..<methodLength]) + encoded(Self.deliver(1), body: [2], channel: 2)
                + Array(first[methodLength...]))
        #expect(fixture.messages.map { $0.body.toArray() } == [[1]] && others == [[2]])
    }

    @Test func tooLargeABodyIsRefusedAtItsHeader() throws {
        let (dialogue, channel) = try Dialogue.open(ClientSettings(maximumBodySize: 10))
        var ended: ClientError?
        dialogue.connection.onClose = { ended = $0 }
        channel.consume("q", options: ConsumeOptions(consumerTag: "c"), deliver: { _ in }, completion: { _ in })
        try dialogue.send(encoded(Self.deliver(1), body: [UInt8](repeating: 0, count: 11), channel: 1))
        guard case .protocolViolation(let error) = ended else {
            Issue.record("\(String(describing: ended))")
            return
        }
        #expect(error.code == .contentTooLarge)
    }

    @Test func handlesReturnsAndServerCancels() throws {
        let fixture = try ConsumerFixture()
        var returned: [String] = []
        fixture.channel.onReturn = { reason, message in
            returned.append(
                "\(reason.replyCode) \(message.exchange) \(message.routingKey) \(String(decoding: message.body))")
        }
        let back = BasicReturn(replyCode: 312, replyText: "NO_ROUTE", exchange: "x", routingKey: "k")
        try fixture.dialogue.send(encoded(.basicReturn(back), body: Array("hi".utf8), channel: 1))
        #expect(returned == ["312 x k hi"])
        try fixture.dialogue.send(encoded(.basicCancel(BasicCancel(consumerTag: "c")), channel: 1))
        #expect(fixture.cancelled)
        #expect(try fixture.dialogue.written().map(\.method) == [.basicCancelOk(BasicCancelOk(consumerTag: "c"))])
        try fixture.dialogue.send(encoded(Self.deliver(1), body: [1], channel: 1))
        #expect(fixture.messages.isEmpty)
    }

    @Test func serverChannelCloseLeavesTheConnectionOpen() throws {
        let (dialogue, channel) = try Dialogue.open()
        var ended: ClientError?
        channel.onClose = { ended = $0 }
        let close = ChannelClose(replyCode: 404, replyText: "NOT_FOUND - x", classID: 60, methodID: 40)
        try dialogue.send(encoded(.channelClose(close), channel: 1))
        #expect(ended == .channelClosed(CloseReason(code: 404, text: "NOT_FOUND - x", method: BasicPublish.id)))
        #expect(try dialogue.written().map(\.method.id) == [ChannelCloseOk.id])
        let route = try PublishRoute(routingKey: "k")
        #expect([1].withUnsafeBytes { channel.publish(route, body: $0) } == 0)
        #expect(try dialogue.written().isEmpty)
        #expect(dialogue.connection.isOpen)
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

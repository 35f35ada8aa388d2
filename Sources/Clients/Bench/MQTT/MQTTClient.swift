package import AMQPClient
package import MQTT
package import NIOCore
import NIOPosix
package import Primitives

/// An MQTT 5.0 client with just what loads and failover trials need. It is used on its event loop, except for the
/// `async` methods.
///
/// It keeps its half of a persistent session, so `open` may be called again after a connection has ended.
package final class MQTTClient: ChannelInboundHandler, @unchecked Sendable {
    package typealias InboundIn = ByteBuffer

    private struct Outgoing {
        enum State { case published, released, finished }

        let message: MQTTMessage
        var state = State.published
    }

    /// Long enough for any outage, and short enough that an interrupted run leaves nothing behind.
    private static let sessionExpiry: UInt32 = 600

    package let eventLoop: any EventLoop
    /// Called with the number of each message that the broker has accepted or refused. Numbers start at 1.
    package var onConfirm: ((UInt64, _ isAccepted: Bool) -> Void)?
    /// Called once for each QoS 2 message, and for each delivery of any other.
    package var onMessage: ((Publish) -> Void)?
    package var onWritable: (() -> Void)?
    /// Called with the reason why a connection or an attempt has ended.
    package var onClose: ((String) -> Void)?
    /// The first thing that the broker did against the specification.
    package private(set) var violation: String?

    private var request: Connect
    private let qos: QoS
    private var channel: (any Channel)?
    /// Identifies the present attempt; nil between attempts.
    private var attempt: Int?
    private var attempts = 0
    private var isOpen = false
    private var receiveMaximum = 0
    /// What to do after the awaited CONNACK or SUBACK packet.
    private var onAnswer: (() -> Void)?
    /// Completed by the operation that `perform` has started.
    private var reply: EventLoopPromise<Void>?
    private var awaitedSubscriptions = 0
    /// The beginning of a packet that has not arrived completely.
    private var input = ByteBuffer()
    private var output = ByteWriter()
    private var isFlushDue = false
    private var outgoing = Ring<Outgoing>()
    private var firstOutgoing: UInt64 = 1
    /// The QoS 2 deliveries that wait for their PUBREL packets.
    private var unreleased: Set<UInt16> = []

    /// - Parameter prefetch: the Receive Maximum; 0 for the protocol's limit.
    package init(clientID: String, qos: QoS, isPersistent: Bool, prefetch: UInt16, on eventLoop: any EventLoop) {
        (self.eventLoop, self.qos, request) = (eventLoop, qos, Connect(.v5, clientID: clientID))
        request.sessionExpiry = isPersistent ? MQTTClient.sessionExpiry : 0
        request.receiveMaximum = prefetch == 0 ? .max : prefetch
    }

    // MARK: Connections

    package func open(_ settings: ClientSettings, then opened: @escaping () -> Void) {
        attempts += 1
        let number = attempts
        (attempt, onAnswer) = (number, opened)
        request.user = "\(settings.virtualHost):\(settings.user)"
        request.password = Array(settings.password.utf8)
        eventLoop.scheduleTask(in: .milliseconds(settings.connectTimeoutMilliseconds)) { [self] in
            if attempt == number && !isOpen { end("\(settings.host):\(settings.port) did not answer in time") }
        }
        ClientBootstrap(group: eventLoop)
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 64 << 10))
            .channelOption(.writeBufferWaterMark, value: .init(low: 512 << 10, high: 1 << 20))
            .connect(host: settings.host, port: settings.port).whenComplete { [self] result in
                guard attempt == number else { return _ = result.map { $0.close(promise: nil) } }
                do {
                    channel = try result.get()
                    try channel?.pipeline.syncOperations.addHandler(self)
                    output.writeConnect(request)
                    flush()
                } catch {
                    let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
                    end("cannot connect with MQTT to \(settings.host):\(settings.port): \(cause)")
                }
            }
    }

    package func subscribe(_ filters: [String], then subscribed: @escaping () -> Void) {
        onAnswer = subscribed
        let subscriptions = filters.enumerated().map {
            MQTTSubscription(Bytes($1), SubscriptionOptions(qos: qos), identifier: UInt32($0 + 1))
        }
        // A packet has only one subscription identifier.
        for subscription in subscriptions {
            output.writeSubscribe(.subscribe, UInt16(subscription.identifier), [subscription], .v5)
        }
        awaitedSubscriptions = subscriptions.count
        flush()
    }

    /// Runs `open` or `subscribe`, and waits for its answer.
    ///
    /// - Throws: `setupFailed`.
    package func perform(_ start: @escaping @Sendable (MQTTClient, @escaping () -> Void) -> Void) async throws {
        try await eventLoop.flatSubmit { [self] () -> EventLoopFuture<Void> in
            let promise = eventLoop.makePromise(of: Void.self)
            let timer = eventLoop.scheduleTask(in: .seconds(30)) { self.end("the server did not answer") }
            reply = promise
            start(self) { self.reply.take()?.succeed() }
            return promise.futureResult.always { _ in timer.cancel() }
        }.get()
    }

    /// Disconnects without calling `onClose`, and tells the broker to discard the session.
    package func close() {
        (onConfirm, onMessage, onWritable, onClose) = (nil, nil, nil, nil)
        guard isOpen else { return end("") }
        output.writePacket(.disconnect) {
            $0.write([0, 5])
            $0.write(.sessionExpiry, 0)
        }
        flush()
        // Closing a socket with unread input would reset it, and the broker might not read the packet.
        channel.take()?.close(mode: .output, promise: nil)
        (attempt, isOpen) = (nil, false)
    }

    /// Ends the present connection or attempt.
    package func end(_ reason: String) {
        guard attempt.take() != nil else { return }
        let ended = channel.take()
        (isOpen, onAnswer, input) = (false, nil, ByteBuffer())
        output.removeAll()
        ended?.close(promise: nil)
        reply.take()?.fail(BenchError.setupFailed(reason))
        onClose?(reason)
    }

    // MARK: Publishing

    /// Whether the socket has room and the broker's Receive Maximum allows another message.
    package var isWritable: Bool { isOpen && outgoing.count < receiveMaximum && channel?.isWritable == true }

    package func publish(_ body: UnsafeRawBufferPointer, to topic: Bytes) {
        let message = topic.withUnsafeBytes { MQTTMessage(topic: $0, qos: qos, payload: body) }
        write(message, number: firstOutgoing + UInt64(outgoing.count), isDuplicate: false)
        if qos != .atMostOnce { outgoing.append(Outgoing(message: message)) }
        guard !isFlushDue else { return }
        isFlushDue = true
        eventLoop.execute {
            self.isFlushDue = false
            self.flush()
        }
    }

    private static func packetID(_ number: UInt64) -> UInt16 { UInt16((number - 1) % 65_535 + 1) }

    private func write(_ message: MQTTMessage, number: UInt64, isDuplicate: Bool) {
        var header = PublishHeader(qos: qos)
        (header.packetID, header.isDuplicate) = (MQTTClient.packetID(number), isDuplicate)
        output.writePublish(message, header, .v5)
    }

    package func flush() {
        guard !output.isEmpty, let channel else { return }
        let buffer = output.withUnsafeBytes { ByteBuffer(bytes: $0) }
        output.removeAll()
        channel.writeAndFlush(buffer, promise: nil)
    }

    // MARK: Packets

    private func handle(_ packet: Packet) throws(MQTTError) {
        switch packet.type {
        case .connack: try accepted(try Connack(packet, .v5))
        case .suback:
            if let code = try Suback(packet, .v5).codes.first(where: \.isError) {
                return end("the server refused a subscription with \(code.text)")
            }
            awaitedSubscriptions -= 1
            if awaitedSubscriptions == 0 { onAnswer.take()?() }
        case .publish:
            let message = try Publish(packet, .v5, isFromServer: true)
            if message.qos != .exactlyOnce || unreleased.insert(message.packetID).inserted { onMessage?(message) }
            guard message.qos != .atMostOnce else { return }
            output.writeAcknowledgement(
                message.qos == .atLeastOnce ? .puback : .pubrec, message.packetID, .success, .v5)
        case .pubrel:
            let packetID = try Acknowledgement(packet, .v5).packetID
            unreleased.remove(packetID)
            output.writeAcknowledgement(.pubcomp, packetID, .success, .v5)
        case .puback, .pubrec, .pubcomp: try answered(try Acknowledgement(packet, .v5))
        case .disconnect:
            let packet = try Disconnect(packet, .v5)
            end("the server disconnected with \(packet.reason.text)" + (packet.reasonString.map { ": \($0)" } ?? ""))
        default: throw .violation("the server sent an unexpected \(packet.type.name) packet")
        }
    }

    private func accepted(_ answer: Connack) throws(MQTTError) {
        guard answer.code == 0 else { return end("the server refused the login with \(ReasonCode(answer.code).text)") }
        guard request.cleanStart || answer.isSessionPresent else { throw .violation("the server has lost a session") }
        guard answer.properties[.maximumQoS]?.integer ?? 2 >= qos.rawValue else {
            return end("the server does not support QoS \(qos.rawValue)")
        }
        (isOpen, request.cleanStart) = (true, request.sessionExpiry == 0)
        receiveMaximum = Int(answer.properties[.receiveMaximum]?.integer ?? 65_535)
        for (number, item) in zip(firstOutgoing..., outgoing) {
            switch item.state {
            case .published: write(item.message, number: number, isDuplicate: true)
            case .released: output.writeAcknowledgement(.pubrel, MQTTClient.packetID(number), .success, .v5)
            case .finished: break
            }
        }
        onAnswer.take()?()
    }

    private func answered(_ answer: Acknowledgement) throws(MQTTError) {
        let index = (Int(answer.packetID) + 65_535 - Int(MQTTClient.packetID(firstOutgoing))) % 65_535
        guard index < outgoing.count, outgoing[index].state == (answer.type == .pubcomp ? .released : .published) else {
            throw .violation("the server sent an unexpected \(answer.type.name) packet")
        }
        let (number, isReleased) = (firstOutgoing + UInt64(index), answer.type == .pubrec && !answer.reason.isError)
        outgoing[index].state = isReleased ? .released : .finished
        if isReleased { output.writeAcknowledgement(.pubrel, answer.packetID, .success, .v5) }
        while outgoing.first?.state == .finished {
            outgoing.popFirst()
            firstOutgoing += 1
        }
        if answer.type == .pubcomp { onWritable?() } else { onConfirm?(number, !answer.reason.isError) }
    }

    // MARK: The socket

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard context.channel === channel else { return }
        var buffer = unwrapInboundIn(data)
        if input.readableBytes > 0 {
            input.writeImmutableBuffer(buffer)
            (buffer, input) = (input, ByteBuffer())
        }
        let number = attempt
        let parsed = buffer.withUnsafeReadableBytes { bytes in
            var rest = bytes[...]
            do throws(MQTTError) {
                while attempt == number, let size = try Packet.size(in: .init(rebasing: rest)), size <= rest.count {
                    try handle(try Packet(UnsafeRawBufferPointer(rebasing: rest.prefix(size))))
                    rest = rest.dropFirst(size)
                }
            } catch {
                violation = violation ?? error.text
                end(error.text)
            }
            return rest.startIndex
        }
        buffer.moveReaderIndex(forwardBy: parsed)
        guard attempt == number, buffer.readableBytes > 0 else { return }
        input = buffer.readerIndex > 0 ? ByteBuffer(bytes: buffer.readableBytesView) : buffer
    }

    package func channelReadComplete(context: ChannelHandlerContext) { flush() }

    package func channelWritabilityChanged(context: ChannelHandlerContext) {
        // A flush can change the writability, and the publisher must not be called from within its own flush.
        if context.channel.isWritable { eventLoop.execute { self.onWritable?() } }
    }

    package func channelInactive(context: ChannelHandlerContext) {
        if context.channel === channel { end("the server closed the connection") }
    }

    package func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if context.channel === channel { end("\(error)") }
    }
}

extension ReasonCode {
    fileprivate var text: String { "reason code 0x" + String(rawValue, radix: 16, uppercase: true) }
}

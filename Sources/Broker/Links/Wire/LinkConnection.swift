package import AMQP
import Primitives

/// An AMQP 0-9-1 end of a link: a client with one channel for messages and one for declarations.
///
/// When the connection fails or is closed, the callbacks of its requests are dropped.
package final class LinkConnection: BaseEndConnection {
    package typealias Answer = (Result<Method, Refused>) -> Void

    /// The error with which a broker closed the channel of a request.
    package struct Refused: Error {
        package var code: UInt16
        package var text: String
    }

    private struct Channel {
        var isOpen = false
        /// The first request has been sent. The others wait for its reply.
        var requests = Ring<(method: Method, answer: Answer)>()
        var requestSentAt = Instant.zero
    }

    static let dataChannel: UInt16 = 1
    private static let controlChannel: UInt16 = 2
    static let frameLimit: UInt32 = 1 << 20
    private static let replyTimeout = Interval.seconds(60)

    private var handshake: ClientHandshake
    private var decoder = FrameDecoder()
    private var output = ByteWriter()
    /// By channel number; 0 is not used.
    private var channels = [Channel](repeating: Channel(), count: 3)
    private var hasReceived = false
    private let openedAt: Instant

    var prefetch = PrefetchCount()
    var consumerTag = ""
    private(set) var streamStart: StreamStart?
    /// Set while an alarm of the broker blocks the connection.
    private(set) var blockedReason: String?

    init(to uri: LinkURI, name: String, _ context: LinkContext, owner: any LinkConnectionOwner) {
        handshake = ClientHandshake(uri, name: name)
        openedAt = context.now
        super.init(to: uri, context, owner: owner)
        socket = context.dial(uri, for: self)
    }

    var isOpen: Bool { phase == .open }
    package var serverProperties: FieldTable { handshake.serverProperties }
    /// Whether the broker is a Warren cluster that supports `LinkFrame`s.
    package var supportsLinks: Bool { handshake.supportsLinks }
    var partialBytes: Int { decoder.partialBytes }

    // MARK: Requests

    /// Sends a request that has a reply, such as a declaration, after the earlier ones have been answered. A refusal
    /// does not affect the link's messages.
    package func ask(_ method: Method, _ answer: @escaping Answer) {
        enqueue(method, on: LinkConnection.controlChannel, answer)
    }

    /// As `ask`, but a refusal fails the connection.
    package func require(_ method: Method, then next: @escaping (Method) -> Void) {
        ask(method) { [self] result in
            switch result {
            case .success(let reply): next(reply)
            case .failure(let channelError): fail(channelError.text)
            }
        }
    }

    /// Sends a request on the channel of the messages, where a refusal fails the connection.
    func call(_ method: Method, then next: @escaping (Method) -> Void) {
        enqueue(method, on: LinkConnection.dataChannel) { if case .success(let reply) = $0 { next(reply) } }
    }

    private func enqueue(_ method: Method, on number: UInt16, _ answer: @escaping Answer) {
        guard phase == .open else { return }
        channels[Int(number)].requests.append((method, answer))
        if channels[Int(number)].requests.count == 1 { sendRequest(on: number) }
    }

    private func sendRequest(on number: UInt16) {
        guard let request = channels[Int(number)].requests.first else { return }
        channels[Int(number)].requestSentAt = context.now
        send(channels[Int(number)].isOpen ? request.method : .channelOpen(ChannelOpen()), on: number)
    }

    private func send(_ method: Method, on number: UInt16) {
        method.encodeFrame(channel: number, into: &output)
        flush()
    }

    // MARK: Messages

    func publish(from window: inout TransferWindow, mandatory: Bool) -> String? {
        let frameMax = handshake.frameMax
        while let (message, mayRepeat) = window.takeNext() {
            guard message.properties.count + 12 + FrameFormat.overhead <= frameMax else {
                return "a message has \(message.properties.count) bytes of properties, but frame_max is \(frameMax)"
            }
            write(message, mayRepeat: mayRepeat, mandatory: mandatory)
        }
        flush()
        return nil
    }

    private func write(_ message: LinkMessage, mayRepeat: Bool, mandatory: Bool) {
        let frameMax = handshake.frameMax
        if supportsLinks { write(.mark(message.fingerprint, mayRepeat: mayRepeat)) }
        if supportsLinks, let (exchange, key) = message.origin { write(.origin(exchange: exchange, key: key)) }
        message.exchange.withUnsafeBytes { exchange in
            message.routingKey.withUnsafeBytes { key in
                message.properties.withUnsafeBytes { properties in
                    message.body.withUnsafeBytes { body in
                        output.write(
                            PublishFrames(
                                channel: LinkConnection.dataChannel, exchange: exchange, routingKey: key,
                                mandatory: mandatory, properties: properties, body: body, frameMax: frameMax))
                    }
                }
            }
        }
        if output.count >= 256 << 10 { flush() }
    }

    func begin(_ round: LinkRound) { if supportsLinks { write(.round(round)) } }

    private func write(_ frame: LinkFrame) { frame.encode(channel: LinkConnection.dataChannel, into: &output) }

    func acknowledge(through tag: UInt64) {
        guard !prefetch.withholdsAcknowledgements else {
            prefetch.withheldTag = tag
            return
        }
        output.writeAck(channel: LinkConnection.dataChannel, deliveryTag: tag, multiple: true)
        flush()
    }

    func requeueAll() {
        send(.basicNack(BasicNack(deliveryTag: 0, multiple: true, requeue: true)), on: LinkConnection.dataChannel)
    }

    private func flush() {
        guard !output.isEmpty else { return }
        output.withUnsafeBytes { socket?.write($0) }
        if output.count > 1 << 20 { output = ByteWriter() } else { output.removeAll() }
        lastSent = context.now
    }

    override func setReading(_ isOn: Bool) {
        if isOn != isReading { for number in channels.indices { channels[number].requestSentAt = context.now } }
        super.setReading(isOn)
    }

    // MARK: Time and ending

    func tick() {
        let now = context.now
        if phase == .opening && now - openedAt > uri.connectionTimeout { return fail(uri.timeoutReason) }
        guard phase == .open else { return }
        let heartbeat = Interval.seconds(UInt64(handshake.heartbeatSeconds))
        if heartbeat > .zero && now - lastSent >= heartbeat / 2 {
            output.writeHeartbeat()
            flush()
        }
        if now - lastSent > .seconds(2) { output = ByteWriter() }
        guard isReading else { return }
        if heartbeat > .zero && now - lastReceived > heartbeat * 2 { return fail("the broker missed its heartbeats") }
        for channel in channels where blockedReason == nil && now - channel.requestSentAt > LinkConnection.replyTimeout
        {
            if let request = channel.requests.first { return fail("the broker did not answer \(request.method.name)") }
        }
    }

    func close(then done: @escaping () -> Void) {
        guard beginClosing(then: done) else { return }
        send(
            .connectionClose(ConnectionClose(replyCode: 200, replyText: "link stopped", classID: 0, methodID: 0)), on: 0
        )
    }

    override func abort() {
        for number in channels.indices { channels[number] = Channel() }
        super.abort()
    }
}

extension LinkConnection: LinkSocketDelegate {
    package func socketConnected() {
        output.write(ProtocolHeader.octets)
        flush()
    }

    package func socketFailed(_ reason: String) { fail(reason) }

    package func socketReceived(_ bytes: UnsafeRawBufferPointer) {
        guard phase != .closed, let first = bytes.first else { return }
        guard hasReceived || first == FrameType.method.rawValue else {
            return fail("the server does not speak AMQP 0-9-1 on this port; check the port, and amqp or amqps")
        }
        hasReceived = true
        lastReceived = context.now
        var events: [FrameDecoder.Event] = []
        do {
            try decoder.decode(bytes, into: &events)
        } catch {
            return fail("the broker sent a malformed frame: \(error.text)")
        }
        for event in events where phase != .closed {
            switch event {
            case .delivery(let message): deliveries.append(message)
            case .confirm(let tag, let multiple, let isAck): confirms.append(((multiple ? 0 : tag)...tag, isAck))
            case .start(let start): streamStart = start
            case .returned: failAfterConfirms("the target queue does not exist")
            case .method(let method, channel: 0): handle(method)
            case .method(let method, let number): handle(method, on: number)
            }
        }
        owner?.received(from: self)
    }

    /// Reports the confirms before the failure, so that the confirmed messages are not sent again.
    private func failAfterConfirms(_ reason: String) {
        guard phase != .closing else { return }
        if !confirms.isEmpty { owner?.received(from: self) }
        fail(reason)
    }

    private func handle(_ method: Method) {
        switch method {
        case .connectionClose(let close):
            send(.connectionCloseOk(ConnectionCloseOk()), on: 0)
            if phase == .closing { abort() } else { failAfterConfirms(close.replyText) }
        case .connectionCloseOk where phase == .closing: abort()
        case .connectionBlocked(let blocked): blockedReason = blocked.reason
        case .connectionUnblocked:
            blockedReason = nil
            for number in channels.indices { channels[number].requestSentAt = context.now }
        case _ where phase == .opening: negotiate(method)
        default: break
        }
    }

    private func negotiate(_ method: Method) {
        do {
            let answers = try handshake.receive(method)
            if handshake.frameMax < 4_096 { return fail("the broker's frame_max is below the protocol's minimum") }
            for answer in answers { send(answer, on: 0) }
        } catch .noCommonMechanism {
            let mechanismNames = handshake.options.mechanisms.joined(separator: " or ")
            return fail("the broker does not offer the login mechanism \(mechanismNames)")
        } catch {
            return fail("the broker sent \(method.name) during the handshake")
        }
        guard handshake.isDone else { return }
        phase = .open
        owner?.opened(self)
    }

    private func handle(_ method: Method, on number: UInt16) {
        guard phase == .open, Int(number) < channels.count else { return }
        switch method {
        case .channelOpenOk:
            channels[Int(number)].isOpen = true
            sendRequest(on: number)
        case .channelClose(let close):
            send(.channelCloseOk(ChannelCloseOk()), on: number)
            guard number == LinkConnection.controlChannel else { return failAfterConfirms(close.replyText) }
            channels[Int(number)].isOpen = false
            answer(.failure(Refused(code: close.replyCode, text: close.replyText)), on: number)
        case .basicCancel: fail("the broker cancelled the link's consumer, for example because the queue was deleted")
        case .channelFlow(let flow): send(.channelFlowOk(ChannelFlowOk(active: flow.active)), on: number)
        default:
            // The owner must see the deliveries that came before the reply to a cancellation.
            if !deliveries.isEmpty { owner?.received(from: self) }
            answer(.success(method), on: number)
        }
    }

    private func answer(_ result: Result<Method, Refused>, on number: UInt16) {
        guard let request = channels[Int(number)].requests.popFirst() else { return }
        sendRequest(on: number)
        request.answer(result)
    }
}

import AMQP
import Primitives

struct ReceivedMethod {
    var method: Method
    var body = Bytes()
    var headers: FieldTable?
    var replyTo: String?
}

/// A client's end of a channel. It assembles frames into messages, and matches replies to requests.
final class SimulatedChannel {
    private unowned let connection: SimulatedConnection
    let number: UInt16
    private(set) var isOpen = true
    private var requests = Ring<(request: Method, answer: (ReceivedMethod) -> Void)>()
    /// The method whose content frames are still arriving, and the size of its body.
    private var pendingContent: (incoming: ReceivedMethod, size: Int)?
    private var body = ByteWriter()
    var isAwaitingConfirms = false
    /// Receives the methods that are not replies to a request.
    var onMethod: (ReceivedMethod) -> Void = { _ in }

    init(_ connection: SimulatedConnection, number: UInt16) {
        self.connection = connection
        self.number = number
    }

    var process: SimulatedProcess { connection.process }
    var vhost: String { connection.vhost }
    var isSettled: Bool { requests.isEmpty }
    var pendingRequest: String? { requests.first?.request.name }

    func send(_ method: Method) {
        if isOpen { connection.send(method, channel: number) }
    }

    /// Sends a request. `answer` is never called if the channel ends first.
    func sendRequest(_ method: Method, _ answer: @escaping (ReceivedMethod) -> Void = { _ in }) {
        guard isOpen else { return }
        requests.append((method, answer))
        send(method)
    }

    func publish(_ publish: BasicPublish, _ properties: BasicProperties, _ body: UnsafeRawBufferPointer) {
        if isOpen { connection.publish(publish, properties, body, channel: number) }
    }

    func publish(_ method: BasicPublish, _ stamp: MessageStamp) {
        stamp.body(count: MessageStamp.size).withUnsafeBytes { publish(method, BasicProperties(), $0) }
    }

    /// Closes the channel gracefully. Everything that the broker sends before `close-ok` is still received.
    func close(_ done: @escaping () -> Void) {
        sendRequest(.channelClose(ChannelClose(replyCode: 200, replyText: "", classID: 0, methodID: 0))) { [self] _ in
            end()
            done()
        }
        isOpen = false
    }

    func end() {
        isOpen = false
        requests.removeAll()
        onMethod = { _ in }
        connection.forget(self)
    }

    // MARK: Frames

    func receive(_ type: FrameType, _ payload: UnsafeRawBufferPointer) throws(AMQPError) {
        switch type {
        case .method: receive(ReceivedMethod(method: try Method(payload: payload)))
        case .header:
            let header = try ContentHeader(payload: payload)
            let properties = try BasicProperties(decoding: header.properties)
            pendingContent?.incoming.headers = properties.headers
            pendingContent?.incoming.replyTo = properties.replyTo
            pendingContent?.size = Int(header.bodySize)
            finishContent()
        case .body:
            body.write(payload)
            finishContent()
        case .heartbeat: break
        }
    }

    private func finishContent() {
        guard var incoming = pendingContent?.incoming, body.count == pendingContent?.size else { return }
        pendingContent = nil
        incoming.body = body.take()
        dispatch(incoming)
    }

    private func receive(_ incoming: ReceivedMethod) {
        switch incoming.method {
        case .basicDeliver, .basicGetOk, .basicReturn: pendingContent = (incoming, -1)
        case .channelClose:
            let handler = onMethod
            send(.channelCloseOk(ChannelCloseOk()))
            end()
            handler(incoming)
        default: dispatch(incoming)
        }
    }

    private func dispatch(_ incoming: ReceivedMethod) {
        switch incoming.method {
        case .basicDeliver, .basicReturn, .basicAck, .basicNack, .basicCancel: onMethod(incoming)
        default: requests.popFirst()?.answer(incoming)
        }
    }
}

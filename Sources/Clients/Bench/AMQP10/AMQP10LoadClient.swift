import AMQP10
import AMQPClient
import NIOCore
import Primitives

/// An `AMQP10Client` on a socket, with one link for each queue of a publisher or a consumer. It is used on its event
/// loop, except for the `async` methods.
///
/// Frames collect in one buffer, which is written at the end of a read or of the event loop's turn.
final class AMQP10LoadClient: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    let eventLoop: any EventLoop
    /// Called with the numbers of sent messages, which start at 1, and with whether the server has accepted them.
    var onOutcome: ((ClosedRange<UInt64>, Bool) -> Void)?
    var onMessage: ((AMQP10ClientEvent.Delivery) -> Void)?
    /// Called after each read, before the output is written.
    var onReadComplete: (() -> Void)?
    var onWritable: (() -> Void)?
    /// Called once, with the reason why the connection or one of its links has ended.
    var onClose: ((String) -> Void)?

    private let client: AMQP10Client
    /// Nil before the socket is connected and after it has closed.
    private var channel: (any Channel)?
    /// By handle, which is the order of the `attach` calls.
    private var links: [AMQP10ClientLink] = []
    /// The sections of the message that is being sent.
    private var message = ByteWriter()
    private var sentCount: UInt64 = 0
    private var isFlushDue = false
    private var heartbeats: RepeatedTask?
    /// Completed by the answer to a `request`.
    private var reply: EventLoopPromise<Void>?

    private init(_ settings: ClientSettings, on eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        var configuration = AMQP10ClientConfiguration(
            containerID: settings.name, authentication: .plain(user: settings.user, password: settings.password))
        configuration.hostname = "vhost:\(settings.virtualHost)"
        client = AMQP10Client(configuration)
    }

    /// Connects, logs in and begins a session.
    ///
    /// - Throws: `setupFailed`.
    static func connect(_ settings: ClientSettings, on eventLoop: any EventLoop) async throws -> AMQP10LoadClient {
        let client = AMQP10LoadClient(settings, on: eventLoop)
        do {
            try await settings.connect(client, on: eventLoop)
            try await client.request("open") {}
        } catch {
            throw BenchError.setupFailed("cannot connect with AMQP 1.0 to \(settings.host):\(settings.port): \(error)")
        }
        return client
    }

    /// Attaches a link to an existing queue, whose name must need no percent-encoding.
    ///
    /// - Throws: `setupFailed`.
    func attach(as role: AMQP10Role, queue: String, isSettled: Bool) async throws {
        let (address, mode) = ("/queues/\(queue)", isSettled ? SenderSettleMode.settled : .unsettled)
        let attach: Performative.Attach =
            role == .sender
            ? .sender(name: queue, to: address, mode: mode) : .receiver(name: queue, from: address, mode: mode)
        try await request("attach") { self.links.append(self.client.session.attach(attach)) }
    }

    /// Closes the connection in an orderly way, without calling `onClose`.
    func close() async {
        try? await request("close", timeout: .seconds(5)) {
            self.onClose = nil
            self.client.close()
        }
    }

    /// Sends what `write` buffers, and waits for the answer. One request may be pending at a time.
    private func request(
        _ name: String, timeout: TimeAmount = .seconds(30), _ write: @escaping @Sendable () -> Void
    ) async throws {
        try await eventLoop.flatSubmit { [self] () -> EventLoopFuture<Void> in
            guard channel != nil else {
                return eventLoop.makeFailedFuture(BenchError.setupFailed("the connection is closed"))
            }
            let promise = eventLoop.makePromise(of: Void.self)
            reply = promise
            write()
            flush()
            let timer = eventLoop.scheduleTask(in: timeout) { self.end("the server did not answer '\(name)'") }
            return promise.futureResult.always { _ in timer.cancel() }
        }.get()
    }

    // MARK: Output

    /// Whether the link has credit, and the session's window and the socket have room.
    func canSend(onLink link: Int) -> Bool { channel?.isWritable == true && client.session.canSend(on: links[link]) }

    /// Returns the sections that all messages share, up to the value of the `data` section.
    static func head(isDurable: Bool) -> Bytes {
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.header)
        writer.writeAMQP10(.list([.boolean(isDurable)]))
        writer.writeAMQP10Descriptor(.data)
        return writer.take()
    }

    /// Sends a message. The caller must have checked `canSend`.
    func send(_ head: Bytes, body: UnsafeRawBufferPointer, onLink link: Int, isSettled: Bool) {
        message.removeAll()
        message.write(head)
        message.writeAMQP10(binary: body)
        message.withUnsafeBytes { _ = client.session.send($0, on: links[link], isSettled: isSettled) }
        sentCount += 1
        flushSoon()
    }

    func grant(_ credit: UInt32, toLink link: Int) {
        client.session.grant(credit, to: links[link])
        flushSoon()
    }

    func accept(_ first: UInt32, through last: UInt32) {
        client.session.settle(first, through: last, as: .accepted)
        flushSoon()
    }

    func flush() { client.flush { channel?.writeAndFlush(ByteBuffer(bytes: $0), promise: nil) } }

    private func flushSoon() {
        guard !isFlushDue else { return }
        isFlushDue = true
        eventLoop.execute {
            self.isFlushDue = false
            self.flush()
        }
    }

    private func startHeartbeats() {
        guard let interval = client.heartbeatInterval else { return }
        let delay = TimeAmount.nanoseconds(Int64(interval.nanoseconds))
        heartbeats = eventLoop.scheduleRepeatedTask(initialDelay: delay, delay: delay) { _ in
            self.client.sendHeartbeat()
            self.flush()
        }
    }

    // MARK: Input

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        unwrapInboundIn(data).withUnsafeReadableBytes { parse($0) }
    }

    private func parse(_ bytes: UnsafeRawBufferPointer) {
        var input = bytes
        do throws(AMQP10ClientFailure) {
            while channel != nil, let event = try client.nextEvent(from: &input) { handle(event) }
        } catch {
            end("\(error)")
        }
    }

    private func handle(_ event: AMQP10ClientEvent) {
        switch event {
        case .message(let delivery): onMessage?(delivery)
        case .disposition(let disposition): if disposition.role == .receiver { handleOutcome(disposition) }
        case .flow, .drained: onWritable?()
        case .opened:
            startHeartbeats()
            reply.take()?.succeed()
        case .attached: reply.take()?.succeed()
        case .detached(let link, let error): end("the server detached the link of \(link.name)", error)
        case .ended(let error): end("the server ended the session", error)
        case .closed(let error): end("the server closed the connection", error)
        }
    }

    private func handleOutcome(_ disposition: Performative.Disposition) {
        // Delivery IDs wrap around, so they are counted back from the next one.
        let nextID = client.session.nextDeliveryID
        let (oldest, newest) = (UInt64(nextID &- disposition.first), UInt64(nextID &- disposition.last))
        guard newest >= 1, newest <= oldest, oldest <= sentCount else {
            return end("the server settled a message that was not sent")
        }
        onOutcome?((sentCount + 1 - oldest)...(sentCount + 1 - newest), disposition.state == .accepted)
    }

    func channelActive(context: ChannelHandlerContext) { channel = context.channel }

    func channelReadComplete(context: ChannelHandlerContext) {
        onReadComplete?()
        flush()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        // A flush can change the writability, and the publisher must not be called from within its own flush.
        if context.channel.isWritable { eventLoop.execute { self.onWritable?() } }
    }

    func channelInactive(context: ChannelHandlerContext) { end("the server closed the connection") }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { end("\(error)") }

    private func end(_ event: String, _ error: AMQP10Error? = nil) {
        guard let channel = channel.take() else { return }
        let reason = error.map { "\(event): \($0.summary)" } ?? event
        heartbeats.take()?.cancel()
        reply.take()?.fail(BenchError.setupFailed(reason))
        onClose?(reason)
        (onOutcome, onMessage, onReadComplete, onWritable, onClose) = (nil, nil, nil, nil, nil)
        channel.close(promise: nil)
    }
}

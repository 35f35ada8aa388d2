import AMQP10
import AMQPClient
import NIOCore
import Primitives

/// An `AMQP10Client` on a socket, with one AMQP 1.0 link for each queue of a publisher or a consumer. Sent messages
/// are numbered from 1.
final class AMQP10LoadClient: ClientSocket, PublisherConnection, @unchecked Sendable {
    var onMessage: ((AMQP10ClientEvent.Delivery) -> Void)?
    /// Called after each read, before the output is written.
    var onReadComplete: (() -> Void)?
    /// The sections that precede the body of every published message.
    var head = Bytes()

    private let client: AMQP10Client
    /// Indexed by handle, which follows the order of the `attach` calls.
    private var links: [AMQP10ClientLink] = []
    private var message = ByteWriter()
    private var sentCount: UInt64 = 0
    private var heartbeats: RepeatedTask?

    private init(_ settings: ClientSettings, on eventLoop: any EventLoop) {
        var configuration = AMQP10ClientConfiguration(
            containerID: settings.name, authentication: .plain(user: settings.user, password: settings.password))
        configuration.hostname = "vhost:\(settings.virtualHost)"
        client = AMQP10Client(configuration)
        super.init(on: eventLoop)
    }

    /// Connects, logs in and begins a session.
    ///
    /// - Throws: `setupFailed`.
    static func connect(_ settings: ClientSettings, on eventLoop: any EventLoop) async throws -> AMQP10LoadClient {
        let client = AMQP10LoadClient(settings, on: eventLoop)
        do {
            try await client.openSocket(to: settings)
            try await client.sendRequest("'open'") {}
        } catch {
            throw BenchError.setupFailed("cannot connect with AMQP 1.0 to \(settings.host):\(settings.port): \(error)")
        }
        return client
    }

    /// Attaches a link to an existing queue, whose name must need no percent-encoding.
    ///
    /// - Throws: `setupFailed`.
    func attach(as role: AMQP10Role, queue: String, isSettled: Bool) async throws {
        let address = "/queues/\(queue)"
        let mode = isSettled ? SenderSettleMode.settled : .unsettled
        let attach: Performative.Attach =
            role == .sender
            ? .sender(name: queue, to: address, mode: mode) : .receiver(name: queue, from: address, mode: mode)
        try await sendRequest("'attach'") { self.links.append(self.client.session.attach(attach)) }
    }

    /// Closes the connection in an orderly way, without calling `onClose`.
    func close() async {
        try? await sendRequest("'close'", timeout: .seconds(5)) {
            self.onClose = nil
            self.client.close()
        }
    }

    override func didEnd(_ reason: String) {
        heartbeats.take()?.cancel()
        removeCallbacks()
        onMessage = nil
        onReadComplete = nil
    }

    // MARK: Output

    /// Whether the route's AMQP 1.0 link has credit, the session's window is open, and the socket is writable.
    func isWritable(route: Int) -> Bool { isWritable && client.session.canSend(on: links[route]) }

    /// Returns the sections that all messages share, up to the value of the `data` section.
    static func head(isDurable: Bool) -> Bytes {
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.header)
        writer.writeAMQP10(.list([.boolean(isDurable)]))
        writer.writeAMQP10Descriptor(.data)
        return writer.take()
    }

    /// Sends a message. The caller must have checked `isWritable(route:)`.
    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        message.removeAll()
        message.write(head)
        message.writeAMQP10(binary: body)
        message.withUnsafeBytes { _ = client.session.send($0, on: links[route], isSettled: confirm == nil) }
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

    override func flush() { client.flush { channel?.writeAndFlush(ByteBuffer(bytes: $0), promise: nil) } }

    private func startHeartbeats() {
        guard let interval = client.heartbeatInterval else { return }
        let delay = TimeAmount.nanoseconds(Int64(interval.nanoseconds))
        heartbeats = eventLoop.scheduleRepeatedTask(initialDelay: delay, delay: delay) { _ in
            self.client.sendHeartbeat()
            self.flush()
        }
    }

    // MARK: Input

    override func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var input = bytes
        do throws(AMQP10ClientFailure) {
            while channel != nil, let event = try client.nextEvent(from: &input) { handle(event) }
        } catch {
            end("\(error)")
        }
        // `AMQP10Client` keeps an incomplete frame itself.
        return bytes.count
    }

    private func handle(_ event: AMQP10ClientEvent) {
        switch event {
        case .message(let delivery): onMessage?(delivery)
        case .disposition(let disposition): if disposition.role == .receiver { handleOutcome(disposition) }
        case .flow, .drained: onWritable?()
        case .opened:
            startHeartbeats()
            completeRequest()
        case .attached: completeRequest()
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
        onConfirms?((sentCount + 1 - oldest)...(sentCount + 1 - newest), disposition.state == .accepted)
    }

    override func channelReadComplete(context: ChannelHandlerContext) {
        onReadComplete?()
        flush()
    }

    private func end(_ event: String, _ error: AMQP10Error?) {
        end(error.map { "\(event): \($0.summary)" } ?? event)
    }
}

import AMQP10
import AMQPClient
import NIOCore
import Primitives

/// An `AMQP10Client` on a socket, with one AMQP 1.0 link for each queue of a publisher or a consumer. Sent messages
/// are numbered from 1.
final class AMQP10LoadClient: ClientSocket, LoadConnection, @unchecked Sendable {
    private var client = AMQP10Client(AMQP10ClientConfiguration(containerID: "", authentication: .anonymous))
    /// The sections that precede the body of every published message.
    private var head = Bytes()
    /// Indexed by handle, which follows the order of the `attach` calls.
    private var links: [AMQP10ClientLink] = []
    private var message = ByteWriter()
    private var sentCount: UInt64 = 0
    /// After each read, the credit of the links that got messages is raised to this.
    private var credit: UInt32 = 0
    private var linksNeedingCredit: [Int] = []
    private var heartbeats: RepeatedTask?

    func open(_ address: ClientSettings) async throws {
        var configuration = AMQP10ClientConfiguration(
            containerID: address.name, authentication: .plain(user: address.user, password: address.password))
        configuration.hostname = "vhost:\(address.virtualHost)"
        client = AMQP10Client(configuration)
        try await logIn(at: address) {}
    }

    func prepare(_ destinations: Destinations) async throws {
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.header)
        writer.writeAMQP10(.list([.boolean(destinations.isPersistent)]))
        writer.writeAMQP10Descriptor(.data)
        head = writer.take()
        for queue in destinations.queues {
            try await attach(
                .sender(name: queue, to: "/queues/\(queue)", mode: destinations.hasConfirms ? .unsettled : .settled))
        }
    }

    func subscribe(_ subscriptions: Subscriptions) async throws {
        let options = subscriptions.options
        for queue in subscriptions.queues {
            try await attach(
                .receiver(name: queue, from: "/queues/\(queue)", mode: options.noAck ? .settled : .unsettled))
        }
        eventLoop.execute { [self] in
            credit = options.prefetch == 0 ? 1 << 24 : UInt32(options.prefetch)
            for link in links { client.session.grant(credit, to: link) }
            flush()
        }
    }

    private func attach(_ attach: Performative.Attach) async throws {
        try await sendRequest("'attach'") { self.links.append(self.client.session.attach(attach)) }
    }

    /// The server's answer ends the connection, and thereby the request.
    func close() async -> Bool {
        try? await sendRequest("'close'", timeout: .seconds(5)) { self.client.close() }
        return true
    }

    override func didEnd(_ reason: String) { heartbeats.take()?.cancel() }

    // MARK: Output

    /// Whether the route's AMQP 1.0 link has credit, the session's window is open, and the socket is writable.
    func isWritable(route: Int) -> Bool { isWritable && client.session.canSend(on: links[route]) }

    /// Sends a message. The caller must have checked `isWritable(route:)`.
    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        message.removeAll()
        message.write(head)
        message.writeAMQP10(binary: body)
        message.withUnsafeBytes { _ = client.session.send($0, on: links[route], isSettled: confirm == nil) }
        sentCount += 1
        flushSoon()
    }

    /// Delivery IDs are consecutive over all links of a session.
    func acknowledge(_ first: UInt64, through last: UInt64) {
        client.session.settle(UInt32(first), through: UInt32(last), as: .accepted)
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
        case .message(let delivery): handleMessage(delivery)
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

    private func handleMessage(_ delivery: AMQP10ClientEvent.Delivery) {
        guard let message = try? AMQP10Message(delivery.payload), case .data(let body) = message.body else {
            return end("the body of a message is not one data section")
        }
        let link = Int(delivery.link.handle)
        if delivery.link.credit == credit - 1 { linksNeedingCredit.append(link) }
        let redelivered = message[.firstAcquirer] != .boolean(true)
        onMessage?(Arrival(body: body, subscription: link, tag: UInt64(delivery.id), redelivered: redelivered))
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
        for link in linksNeedingCredit { client.session.grant(credit, to: links[link]) }
        linksNeedingCredit.removeAll(keepingCapacity: true)
        flush()
    }

    private func end(_ event: String, _ error: AMQP10Error?) {
        end(error.map { "\(event): \($0.summary)" } ?? event)
    }
}

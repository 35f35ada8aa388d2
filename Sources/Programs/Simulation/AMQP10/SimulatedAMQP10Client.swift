import AMQP10
import AMQP10Server
import Gateway
import Primitives
import Topology

/// A `SimulatedClient` with an AMQP 1.0 connection and one session, for one queue.
///
/// The client draws its frame size and its largest window, keeps changing that window, and sends its frames in chunks
/// of any size. `AMQP10Client` detects transfers beyond the credit or the window.
final class SimulatedAMQP10Client: SimulatedConnectionClient {
    private enum State {
        case open
        /// `end` or `close` was sent. `done` is called when the broker has closed the connection.
        case closing(done: () -> Void)
        case ended
    }

    let socket: SimulatedSocket
    var onEvent: (ClientEvent) -> Void = { _ in }
    private let gateway: GatewayConnection
    private let client: AMQP10Client
    private let queue: QueueRecord
    private let sender: SimulatedAMQP10Sender
    private var receivers: [SimulatedAMQP10Receiver] = []
    private var random: SeededRandom
    private var state = State.open
    private var hasBegun = false
    private let largestWindow: UInt32
    private var window: UInt32
    /// The deliveries that are not settled, in order. A tag is the delivery ID, which does not wrap around in a run.
    private var unsettled: [(tag: UInt64, receiver: SimulatedAMQP10Receiver, message: UInt64)] = []

    private var simulation: Simulation { socket.process.simulation }
    private var session: AMQP10ClientSession { client.session }

    /// Connects to the virtual host `/` as `guest`. Fails if the broker accepts no client.
    init?(_ socket: SimulatedSocket, queue: QueueRecord, seed: UInt64) {
        guard let adapter = socket.connect(to: AMQP10Connection.self, port: 5_672) else { return nil }
        var random = SeededRandom(seed: seed)
        var configuration = AMQP10ClientConfiguration(
            containerID: "client-\(seed)",
            authentication: random.pick(.plain(user: "guest", password: "guest"), .anonymous, .withoutSASL))
        configuration.maximumFrameSize = random.pick(512, 1_000, 1 << 17)
        largestWindow = random.pick(2, 8, 5_000)
        window = largestWindow
        configuration.incomingWindow = largestWindow
        configuration.reopensWindow = false
        client = AMQP10Client(configuration)
        sender = SimulatedAMQP10Sender(client.session, socket.process.simulation, seed: random.next())
        self.socket = socket
        self.queue = queue
        self.random = random
        gateway = adapter.gatewayConnection
        socket.onRead = { [weak self] in self?.decode($0) }
        sender.onEvent = { [unowned self] in onEvent($0) }
        sender.onRefusal = { [unowned self] in
            simulation.refusals.refused($0, by: socket.process, isLeaving: !isOpen)
        }
        flush()
        scheduleFlowChange()
    }

    var isOpen: Bool { if case .open = state { socket.isConnected } else { false } }
    var isGone: Bool { if case .ended = state { gateway.adapter == nil } else { false } }
    var unconfirmed: [UInt64] { sender.unconfirmed }

    var pendingRequest: String? {
        guard case .open = state else { return "close" }
        return hasBegun ? receivers.lazy.compactMap(\.pendingRequest).first : "begin"
    }

    // MARK: Operations

    func publish(_ message: OutgoingMessage) {
        socket.process.simulation.refusals.sent(message, through: socket.process)
        sender.enqueue(message)
        flush()
    }

    func subscribe(_ consumer: SimulatedConsumer, to queue: String) {
        precondition(!consumer.isExclusive, "AMQP 1.0 has no exclusive consumers")
        // Credit does not limit the unsettled deliveries.
        consumer.prefetch = .max
        receivers.append(SimulatedAMQP10Receiver(consumer, of: self.queue, session, simulation, seed: random.next()))
        flush()
    }

    /// Detaching returns the link's unsettled deliveries to the queue.
    func unsubscribe(_ consumer: SimulatedConsumer) {
        guard let receiver = receivers.first(where: { $0.consumer === consumer }) else { return }
        if let link = receiver.link { session.detach(link) } else { receivers.removeAll { $0 === receiver } }
        let tags = unsettled.filter { $0.receiver === receiver }.map(\.tag)
        unsettled.removeAll { $0.receiver === receiver }
        onEvent(.requeued(tags: tags))
        flush()
    }

    /// A cumulative range covers all links, and also IDs that are already settled or whose link is detached.
    func settle(_ tag: UInt64, as settlement: ClientSettlement, isCumulative: Bool) -> [UInt64] {
        let settledDeliveries = unsettled.filter { isCumulative ? $0.tag <= tag : $0.tag == tag }
        guard let first = settledDeliveries.first else { return [] }
        unsettled.removeAll { (first.tag...tag).contains($0.tag) }
        let outcome = outcome(for: settlement, annotating: settledDeliveries.count == 1 ? first.message : nil)
        session.settle(UInt32(first.tag), through: UInt32(tag), as: outcome)
        flush()
        return settledDeliveries.map(\.tag)
    }

    private func outcome(for settlement: ClientSettlement, annotating message: UInt64?) -> DeliveryState {
        switch settlement {
        case .acknowledge: return .accepted
        case .requeue where random.oneIn(3): return .released
        case .discard where random.oneIn(2): return .rejected(nil)
        case .requeue, .fail, .discard: break
        }
        var annotations: [AMQP10Value.Pair] = []
        if let message, !random.oneIn(3) {
            annotations.append(.init(.symbol(SimulatedAMQP10Receiver.annotationKey), .long(Int64(message))))
        }
        if settlement != .discard && random.oneIn(3) {
            // The message must return before the run ends, even if the clocks are set back in the meantime.
            let (clocks, model) = (simulation.plan.clocks, simulation.queueChecker.models[queue.group])
            let slowestClock = WallClocks.epoch + simulation.now.nanoseconds / 1_000_000
            let clusterTime = model.map { $0.time - $0.work.clockLead } ?? 0
            let time = (clocks.jump == nil && !clocks.mayBeSlow ? clusterTime : slowestClock) + random.next(below: 600)
            annotations.append(.init(.symbol("x-opt-delivery-time"), .timestamp(Int64(time))))
        }
        return .modified(
            hasFailed: settlement == .fail, isUndeliverableHere: settlement == .discard, annotations: annotations)
    }

    /// The client ends its session first, closes only the connection, or just closes its socket.
    func close(_ done: @escaping () -> Void) {
        guard hasBegun, !random.oneIn(3) else {
            closeSocket()
            return done()
        }
        state = .closing(done: done)
        if random.oneIn(2) { session.end() } else { client.close() }
        flush()
    }

    private func closeSocket() {
        socket.read()
        state = .ended
        socket.disconnect()
    }

    func crash() {
        closeSocket()
        gateway.adapter?.shutDown("the process has died")
        gateway.disconnected()
    }

    // MARK: Sending

    private func scheduleFlowChange() {
        socket.process.loop(after: .milliseconds(5 + random.next(below: 150))) { [weak self] in self?.changeFlow() }
    }

    /// Changes the credit and the window at random. In the final phase it grants what is missing, once, so that later
    /// `flow` frames cannot hide credit that the broker has lost.
    private func changeFlow() {
        guard isOpen else { return }
        if !hasBegun { return scheduleFlowChange() }
        for receiver in receivers { receiver.changeCredit() }
        if simulation.isDraining {
            setWindow(largestWindow)
            scheduleHeartbeat()
        } else {
            if random.oneIn(8) { window = 0 } else if window == 0 || random.oneIn(4) { window = randomWindow() }
            if window == 0 { simulation.coverage.add(.amqp10ClosedWindow) }
            setWindow(window)
            scheduleFlowChange()
        }
        flush()
    }

    /// The final phase may outlast the broker's idle timeout.
    private func scheduleHeartbeat() {
        socket.process.loop(after: .seconds(20)) { [weak self] in
            guard let self, isOpen else { return }
            client.sendHeartbeat()
            flush()
            scheduleHeartbeat()
        }
    }

    private func randomWindow() -> UInt32 { 1 + UInt32(random.next(below: UInt64(largestWindow))) }

    private func setWindow(_ frames: UInt32) {
        window = frames
        session.setIncomingWindow(frames)
    }

    private func flush() {
        if hasBegun && isOpen {
            for receiver in receivers where receiver.link == nil { receiver.attach() }
            sender.send()
        }
        var bytes: [UInt8] = []
        client.flush { bytes += $0 }
        socket.sendInChunks(bytes) { [weak self] in self?.random.next(below: $0) ?? 0 }
    }

    // MARK: Receiving

    private func fail(_ invariant: String, _ detail: String) {
        simulation.fail(invariant, "\(socket.process.node), AMQP 1.0 client of \(queue.name): \(detail)")
    }

    /// Credit and window are renewed only after the whole read, so that an excess within it is noticed.
    private func decode(_ buffer: UnsafeRawBufferPointer) {
        if case .ended = state { return }
        var input = buffer
        do throws(AMQP10ClientFailure) {
            while let event = try client.nextEvent(from: &input) {
                receive(event)
                if case .ended = state { return }
            }
        } catch {
            switch error {
            case .violation(let reason) where reason.condition == "amqp:link:transfer-limit-exceeded":
                return fail("link credit", "\(error)")
            case .violation(let reason) where reason.condition == "amqp:session:window-violation":
                return fail("session window", "\(error)")
            default: return fail("frames", "\(error)")
            }
        }
        for receiver in receivers { receiver.renewCredit() }
        if window > 0 && (simulation.isDraining || !random.oneIn(4)) { setWindow(window) }
        // A process that has died takes no more input.
        if socket.process.isAlive { flush() }
    }

    private func receiver(of link: AMQP10ClientLink) -> SimulatedAMQP10Receiver? {
        receivers.first { $0.link === link }
    }

    private func receive(_ event: AMQP10ClientEvent) {
        switch event {
        case .opened: hasBegun = true
        case .attached(let link): receiver(of: link)?.changeCredit()
        case .flow: break
        case .drained(let link): receiver(of: link)?.drained()
        case .message(let delivery): receive(delivery)
        case .disposition(let disposition): if disposition.role == .receiver { sender.receive(disposition) }
        case .detached(let link, nil) where receiver(of: link)?.consumer.isCancelled == true:
            receivers.removeAll { $0.link === link }
        case .detached(let link, let error): abort("the link \(link.name) was detached", error)
        case .ended(let error):
            if case .closing = state { client.close() } else { abort("the session was ended", error) }
        case .closed(let error):
            guard case .closing(let done) = state else { return abort("the connection was closed", error) }
            state = .ended
            socket.disconnect()
            done()
        }
    }

    private func receive(_ delivery: AMQP10ClientEvent.Delivery) {
        guard let receiver = receiver(of: delivery.link), let message = try? AMQP10Message(delivery.payload),
            case .data(let body) = message.body, let stamp = MessageStamp(body)
        else { return fail("no invention", "a message is not one that was published") }
        if delivery.isSettled != receiver.consumer.isAutoAck { fail("frames", "a transfer ignores its settle mode") }
        let tag = UInt64(delivery.id)
        if !delivery.isSettled { unsettled.append((tag, receiver, stamp.message)) }
        let isRedelivered = message[.firstAcquirer] != .boolean(true)
        let incoming = IncomingMessage(tag: tag, isRedelivered: isRedelivered, body: Bytes(copying: body))
        onEvent(.delivered(incoming, consumer: receiver.consumer.tag))
        receiver.received(message, stamp)
    }

    /// The broker has ended a link, the session or the connection on its own.
    private func abort(_ event: String, _ error: AMQP10Error?) {
        let text = "\(event): \(error?.summary ?? "no error")"
        if simulation.options.leaderKills > 0 { fail("links survive failovers", text) }
        simulation.coverage.add(.amqp10Error)
        state = .ended
        socket.disconnect()
        onEvent(.closed(error?.condition == "amqp:internal-error" ? .unavailable : .other, text: text))
    }
}

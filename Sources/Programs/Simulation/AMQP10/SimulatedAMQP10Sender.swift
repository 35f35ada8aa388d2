import AMQP10
import Primitives
import QuorumQueue

/// The sending links of a `SimulatedAMQP10Client`: one for each address, or the anonymous relay for all of them.
///
/// Messages are sent in order, as credit allows. Some senders use transactions, and resend the messages after a
/// rollback, so that a faulty rollback would store them twice.
final class SimulatedAMQP10Sender {
    private enum Transaction {
        case declaring(request: UInt32)
        case open(id: Bytes, sent: [OutgoingMessage])
        case discharging(request: UInt32, sent: [OutgoingMessage], isRollback: Bool)
    }

    var onEvent: (ClientEvent) -> Void = { _ in }
    var onRefusal: (_ messages: [UInt64]) -> Void = { _ in }
    private let session: AMQP10ClientSession
    private unowned let simulation: Simulation
    private var random: SeededRandom
    private let usesRelay: Bool
    private let usesTransactions: Bool
    private var links: [String: AMQP10ClientLink] = [:]
    private var unsentMessages: [OutgoingMessage] = []
    /// The messages outside transactions that have no outcome yet, in order.
    private var sent: [(id: UInt32, message: UInt64)] = []
    private var transaction: Transaction?

    init(_ session: AMQP10ClientSession, _ simulation: Simulation, seed: UInt64) {
        self.session = session
        self.simulation = simulation
        random = SeededRandom(seed: seed)
        usesRelay = random.oneIn(3)
        usesTransactions = random.oneIn(4)
    }

    var unconfirmed: [UInt64] {
        let uncommitted: [OutgoingMessage] =
            switch transaction {
            case .open(_, let sent), .discharging(_, let sent, _): sent
            case .declaring, nil: []
            }
        return sent.map(\.message) + (uncommitted + unsentMessages).map(\.stamp.message)
    }

    func enqueue(_ message: OutgoingMessage) { unsentMessages.append(message) }

    // MARK: Sending

    func send() {
        switch transaction {
        case nil where usesTransactions:
            guard !unsentMessages.isEmpty, let request = sendToCoordinator(0x31, []) else { return }
            transaction = .declaring(request: request)
        case nil:
            while let (id, message) = sendNext(state: nil) { sent.append((id, message.stamp.message)) }
        case .open(let id, var sent):
            while let (_, message) = sendNext(state: .transactional(transaction: id, outcome: nil)) {
                sent.append(message)
            }
            transaction = .open(id: id, sent: sent)
            let isRollback = random.oneIn(6)
            guard !sent.isEmpty, let request = sendToCoordinator(0x32, [.binary(id), .boolean(isRollback)]) else {
                return
            }
            transaction = .discharging(request: request, sent: sent, isRollback: isRollback)
        case .declaring, .discharging: break
        }
    }

    private func sendNext(state: DeliveryState?) -> (id: UInt32, message: OutgoingMessage)? {
        guard let message = unsentMessages.first else { return nil }
        let address = (message.exchange.isEmpty ? "/queues/" : "/exchanges/\(message.exchange)/") + message.routingKey
        let link = link(.sender(name: usesRelay ? "relay" : address, to: usesRelay ? nil : address))
        guard session.canSend(on: link) else { return nil }
        let id = encode(message, to: address).withUnsafeBytes { session.send($0, on: link, state: state) }
        return id.map { ($0, unsentMessages.removeFirst()) }
    }

    /// Sends `declare` (0x31) or `discharge` (0x32) to the coordinator, and returns the delivery ID.
    private func sendToCoordinator(_ descriptor: UInt64, _ fields: [AMQP10Value]) -> UInt32? {
        var request = Performative.Attach.sender(name: "coordinator", to: nil)
        request.target = .coordinator(capabilities: ["amqp:local-transactions"])
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.value)
        writer.writeAMQP10(.described(descriptor: .ulong(descriptor), .list(fields)))
        let link = link(request)
        return writer.withUnsafeBytes { session.send($0, on: link) }
    }

    private func link(_ request: Performative.Attach) -> AMQP10ClientLink {
        let link = links[request.name] ?? session.attach(request)
        links[request.name] = link
        return link
    }

    private func encode(_ message: OutgoingMessage, to address: String) -> Bytes {
        let options = message.options
        var annotations: [AMQP10Value.Pair] = []
        if let delay = options.delay { annotations.append(.init(.symbol("x-opt-delivery-delay"), .long(Int64(delay)))) }
        if message.isNumbered {
            annotations.append(.init(.symbol("x-publisher-name"), .string(message.publisherName)))
            annotations.append(.init(.symbol("x-publishing-id"), .long(Int64(message.stamp.number))))
        }
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.header)
        let priority = options.priority.map(AMQP10Value.ubyte)
        let ttl = options.expiration.map { UInt32($0) }
        writer.writeAMQP10(.list([.boolean(true), priority ?? .null, ttl.map(AMQP10Value.uint) ?? .null]))
        if !annotations.isEmpty {
            writer.writeAMQP10Descriptor(.messageAnnotations)
            writer.writeAMQP10(.map(annotations))
        }
        writer.writeAMQP10Descriptor(.properties)
        writer.writeAMQP10(.list([.ulong(message.stamp.message), .null, .string(address)]))
        if !message.headers.isEmpty {
            writer.writeAMQP10Descriptor(.applicationProperties)
            writer.writeAMQP10(.map(message.headers.map { .init(.string("\($0.name)"), .string($0.value)) }))
        }
        writer.writeAMQP10Descriptor(.data)
        writer.writeAMQP10(.binary(message.body))
        // With the smallest frames, the footer makes a message of up to four of them.
        if random.oneIn(4) {
            let padding = String(repeating: "x", count: Int(random.next(below: 1_500)))
            writer.writeAMQP10Descriptor(.footer)
            writer.writeAMQP10(.map([.init(.symbol("x-opt-padding"), .string(padding))]))
        }
        return writer.take()
    }

    // MARK: Outcomes

    func receive(_ disposition: Performative.Disposition) {
        guard disposition.first <= disposition.last, disposition.last < session.nextDeliveryID else {
            return simulation.fail("confirms", "an AMQP 1.0 disposition names messages that were not sent")
        }
        let range = disposition.first...disposition.last
        switch (transaction, disposition.state) {
        case (.declaring(let request), .declared(let id)) where range.contains(request):
            transaction = .open(id: id, sent: [])
        case (.discharging(let request, let sent, let isRollback), _) where range.contains(request):
            transaction = nil
            simulation.coverage.add(.amqp10Transaction)
            guard !isRollback else {
                unsentMessages = sent + unsentMessages
                return
            }
            if disposition.state != .accepted { onRefusal(sent.map(\.stamp.message)) }
            reportOutcome(sent.map(\.stamp.message), disposition.state)
        case (_, .transactional): break
        default:
            let messages = sent.filter { range.contains($0.id) }.map(\.message)
            sent.removeAll { range.contains($0.id) }
            if messages.count != range.count { simulation.fail("confirms", "an AMQP 1.0 message has two outcomes") }
            if case .rejected? = disposition.state { for message in messages { onRefusal([message]) } }
            reportOutcome(messages, disposition.state)
        }
    }

    private func reportOutcome(_ messages: [UInt64], _ outcome: DeliveryState?) {
        if outcome == .accepted { simulation.coverage.add(.amqp10Confirm, UInt64(messages.count)) }
        if outcome == .released { onEvent(.returned) }
        onEvent(.answered(messages: messages, isStored: outcome == .accepted))
    }
}

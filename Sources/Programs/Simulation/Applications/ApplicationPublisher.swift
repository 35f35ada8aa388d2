import Primitives

final class ApplicationPublisher {
    static let replyQueue = "amq.rabbitmq.reply-to"
    private static let confirmWindow = 48

    let process: SimulatedProcess
    private let connection: SimulatedConnection
    private let client: SimulatedAMQPClient
    private unowned let ledger: DeliveryLedger
    private let number: UInt64
    private var confirmHandlers: [UInt64: () -> Void] = [:]
    private(set) var replies: Set<UInt64> = []

    init(_ number: UInt64, on connection: SimulatedConnection, _ ledger: DeliveryLedger) {
        self.number = number
        self.connection = connection
        self.ledger = ledger
        process = connection.process
        client = SimulatedAMQPClient(connection.openChannel())
        client.onEvent = { [weak self] in self?.handle($0) }
        let consumer = SimulatedConsumer("replies", prefetch: 0)
        consumer.isAutoAck = true
        client.subscribe(consumer, to: Self.replyQueue)
    }

    var isOpen: Bool { client.isOpen }
    var isSettled: Bool { !isOpen || client.unconfirmed.isEmpty }
    var hasRoom: Bool { client.unconfirmed.count < Self.confirmWindow }

    /// - Parameter inboxes: the queues that have to get the message once it is confirmed.
    @discardableResult func publish(
        to exchange: String, key: String, for inboxes: [Inbox], customize: (inout OutgoingMessage) -> Void = { _ in },
        onConfirm: ((UInt64) -> Void)? = nil
    ) -> UInt64 {
        let stamp = ledger.newMessage(of: number, for: inboxes)
        var message = OutgoingMessage(stamp, exchange: exchange, routingKey: key)
        message.mayBeUnroutable = inboxes.isEmpty
        customize(&message)
        if let onConfirm { confirmHandlers[stamp.message] = { onConfirm(stamp.message) } }
        process.simulation.trace.log("\(process.node) gets message \(stamp.message) for '\(exchange)' with '\(key)'")
        process.simulation.countOperation()
        client.publish(message)
        return stamp.message
    }

    private func handle(_ event: ClientEvent) {
        let simulation = process.simulation
        switch event {
        case .answered(let messages, let isStored):
            for message in messages {
                let handler = confirmHandlers.removeValue(forKey: message)
                guard isStored else { continue }
                ledger.confirmed(message)
                handler?()
            }
        case .delivered(let reply, _):
            guard let stamp = MessageStamp(reply.body), stamp.publisher == number else {
                return simulation.fail("direct replies", "a client of \(process.node) got another's reply")
            }
            replies.insert(stamp.message)
            simulation.coverage.add(.directReply)
        case .closed(let reason, let text) where reason != .unavailable:
            simulation.fail("no surprise", "an application lost its channel: \(text)")
        default: break
        }
    }
}

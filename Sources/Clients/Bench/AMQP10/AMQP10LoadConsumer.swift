import AMQP10
import NIOCore

/// One AMQP 1.0 consumer with one or more receiving links. It lives on its event loop.
///
/// After each read it accepts the messages as one range, and raises the credit of their links to the prefetch value.
final class AMQP10LoadConsumer: LoadConsumer, @unchecked Sendable {
    /// The credit that stands for no prefetch limit.
    private static let unlimitedCredit: UInt32 = 1 << 24

    private let counters: ConsumerCounters
    private let number: Int
    private let client: AMQP10LoadClient
    private let acknowledgeEvery: Int
    private let noAck: Bool
    private let credit: UInt32
    /// The number of the first link among the subscriptions of all consumers.
    private var firstSubscription = 0
    private var linksNeedingCredit: [Int] = []
    /// The messages that are not accepted yet. Delivery IDs are consecutive over all links of a session.
    private var unaccepted: (first: UInt32, last: UInt32)?

    init(counters: ConsumerCounters, number: Int, client: AMQP10LoadClient, options: LoadOptions) {
        self.counters = counters
        self.number = number
        self.client = client
        acknowledgeEvery = options.acknowledgeEvery
        noAck = options.noAck
        credit = options.prefetch == 0 ? Self.unlimitedCredit : UInt32(options.prefetch)
    }

    func consume(_ queues: [String]) async throws {
        for queue in queues { try await client.attach(as: .receiver, queue: queue, isSettled: noAck) }
        try await client.eventLoop.submit { [self] in
            client.onClose = { self.counters.fail(consumer: self.number, $0) }
            client.onMessage = { self.handleDelivery($0) }
            client.onReadComplete = { self.renewCredit() }
            firstSubscription = counters.subscriptionCount
            counters.subscriptionCount += queues.count
            linksNeedingCredit = Array(queues.indices)
            renewCredit()
        }.get()
    }

    private func handleDelivery(_ delivery: AMQP10ClientEvent.Delivery) {
        guard let message = try? AMQP10Message(delivery.payload), case .data(let body) = message.body else {
            return counters.fail(consumer: number, "the body of a message is not one data section")
        }
        let link = Int(delivery.link.handle)
        if delivery.link.credit == credit - 1 { linksNeedingCredit.append(link) }
        counters.receive(
            body, redelivered: message[.firstAcquirer] != .boolean(true), subscription: firstSubscription + link)
        guard !delivery.isSettled else { return }
        let first = unaccepted?.first ?? delivery.id
        unaccepted = (first, delivery.id)
        if Int(delivery.id &- first) + 1 >= acknowledgeEvery { acknowledge() }
    }

    private func renewCredit() {
        for link in linksNeedingCredit { client.grant(credit, toLink: link) }
        linksNeedingCredit.removeAll(keepingCapacity: true)
    }

    func acknowledge() {
        guard let (first, last) = unaccepted.take() else { return }
        client.accept(first, through: last)
    }

    func close() async {
        try? await client.eventLoop.submit { self.acknowledge() }.get()
        await client.close()
    }
}

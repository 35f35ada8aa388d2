import Bench
import Primitives

/// Consumes one queue of a storm with single or multiple acks, and occasionally requeues a message. It lives on the
/// load's event loop.
final class StormConsumer: @unchecked Sendable {
    private static let prefetches: [UInt16] = [500, 20, 100]
    private static let requeueOneIn: UInt64 = 200

    let queue: Int
    let consumer: Consumer
    private let clients: StormClients
    private let number: Int
    private let feature: StormFeature?
    private var random: SeededRandom
    private var subscription: StormSubscription

    init(_ number: Int, of queue: Int, among clients: StormClients) {
        (self.number, self.queue, self.clients, feature) = (number, queue, clients, clients.features[queue])
        let prefetch = feature?.pausesAcks == true ? StormFeature.pausingPrefetch : Self.prefetches[number % 3]
        (random, subscription) = (
            SeededRandom(seed: clients.options.seed &+ UInt64(number)), StormSubscription(prefetch: prefetch)
        )
        let source = feature == .transactions ? clients.transactionTarget : queue
        var options = Consumer.Options(queues: [source], prefetch: prefetch, acknowledgeEvery: nil)
        options.origin = queue
        // Start one node after the publisher with the same number.
        consumer = Consumer(clients.plan("consumer \(number)", first: number + 1), options, of: clients.load)
        consumer.onDelivery = { [self] arrival, stamp, _ in
            received(stamp, redelivered: arrival.redelivered, tag: arrival.tag)
        }
        consumer.onAcknowledge = { [self] in
            if let send = subscription.acknowledge($0) { clients.checks.update(queue) { $0.acknowledge(send) } }
        }
        consumer.onLoss = { [self] _ in
            clients.checks.update(queue) { $0.lost(consumer: number) }
            clients.report.prefetchOverruns +=
                exchange(&subscription, with: StormSubscription(prefetch: prefetch)).prefetchOverruns
        }
        consumer.client.onTick = { [self] in if !isPaused { consumer.acknowledge() } }
        // Each priority or key has its own order, and moved messages have none.
        switch feature {
        case .priorities:
            let first = clients.load.reserveGroups(PriorityRule.priorities.count)
            consumer.group = { first + PriorityRule.level(of: $0) }
        case .groups: consumer.group = { [first = clients.firstKeyGroup] in first + GroupRule.key(of: $0) }
        case .transactions:
            (consumer.group, consumer.isMarkedRepeated) = ({ _ in nil }, StormTransactionMover.isRepeated)
        default: break
        }
    }

    private func received(_ stamp: MessageStamp?, redelivered: Bool, tag: UInt64) {
        let (send, now) = (stamp.map(Send.init), Instant.now())
        if let stamp {
            clients.checks.deliver(
                StormDelivery(Send(stamp), consumer: number, redelivered: redelivered, time: now), queue: queue)
            if feature == nil && !redelivered {
                clients.report.longestDeliveryWait = max(clients.report.longestDeliveryWait, now - stamp.time)
            }
        }
        if redelivered { clients.report.redeliveries += 1 }
        if let settled = subscription.deliver(send) { clients.checks.settle(settled) }
        let isPoison = feature == .deliveryLimit && send.map(DeliveryLimitRule.isPoison) == true
        if isPoison || !redelivered && feature?.requeuesRandomly != false && random.oneIn(Self.requeueOneIn) {
            consumer.requeueNewest(isRejection: isPoison)
            subscription.requeue(tag)
            if !isPoison { clients.report.returned += 1 }
        } else if consumer.unacknowledgedCount >= (number % 2 == 0 ? 1 : 10) && !isPaused {
            consumer.acknowledge()
        }
    }

    /// With `pausesAcks`, all consumers of the queue pause together for one second in every three.
    private var isPaused: Bool { feature?.pausesAcks == true && Instant.now().nanoseconds / 1_000_000_000 % 3 == 0 }

    /// Closes the connection gracefully. A clean close proves that the broker has processed the acks.
    func close() async throws {
        let isAnswered = await consumer.leave()
        try await clients.load.ask { [self] in
            for send in subscription.close() where isAnswered { clients.checks.settle(send) }
            clients.report.prefetchOverruns +=
                exchange(&subscription, with: StormSubscription(prefetch: 1)).prefetchOverruns
        }
    }
}

import AMQPClient
import Bench
import NIOCore
import Primitives

/// Consumes one queue with single or multiple acks, and occasionally requeues a message. After a lost connection it
/// moves to the next node. It lives on its event loop.
final class StormConsumer: @unchecked Sendable {
    private static let prefetches: [UInt16] = [500, 20, 100]
    private static let acknowledgeEvery = [1, 10]
    private static let requeueOneIn: UInt64 = 200

    private let state: StormState
    private let number: Int
    let queue: Int
    private let feature: StormFeature?
    private let prefetch: UInt16
    private let acknowledgeEvery: Int
    private var random: SeededRandom
    let client: AMQPProbeClient

    private var subscription: StormSubscription
    private var lastTag: UInt64 = 0
    private var unacknowledged = 0

    private(set) var isReady = false
    /// The number of deliveries beyond the prefetch count.
    private(set) var prefetchOverruns: UInt64 = 0
    private(set) var returned: UInt64 = 0

    init(state: StormState, number: Int, queue: Int, options: StormOptions, eventLoop: any EventLoop) {
        self.state = state
        self.number = number
        self.queue = queue
        feature = state.queues[queue].feature
        prefetch =
            if state.queues[queue].isBacklog {
                StormQueue.backlogPrefetch
            } else if feature?.pausesAcks == true {
                StormFeature.pausingPrefetch
            } else {
                Self.prefetches[number % Self.prefetches.count]
            }
        acknowledgeEvery = Self.acknowledgeEvery[number % Self.acknowledgeEvery.count]
        random = SeededRandom(seed: options.seed &+ UInt64(number))
        subscription = StormSubscription(prefetch: prefetch)
        // Start one node after the publisher with the same number.
        client = AMQPProbeClient(
            storm: options.addresses, first: number + 1, name: "storm consumer \(number)", eventLoop: eventLoop)
        client.onOpen = { self.handleOpen($0) }
        client.onConnectionLoss = { self.handleLoss() }
        client.onTick = { if !self.isPaused { self.acknowledge() } }
    }

    private func handleOpen(_ channel: AMQPChannel) {
        subscription = StormSubscription(prefetch: prefetch)
        lastTag = 0
        unacknowledged = 0
        client.consume(state.queues[queue].end, prefetch: prefetch) {
            self.handleDelivery($0, on: channel)
        } started: {
            self.isReady = true
        }
    }

    private func handleLoss() {
        isReady = false
        state.ledger.lost(consumer: number, queue: queue)
        prefetchOverruns += subscription.prefetchOverruns
        subscription = StormSubscription(prefetch: prefetch)
    }

    private func handleDelivery(_ delivery: Delivery, on channel: AMQPChannel) {
        let stamp = state.stamp(of: delivery.body)
        let isRepeated = delivery.redelivered || feature == .transactions && StormTransactionMover.isRepeated(delivery)
        let send = state.ledger.deliver(stamp, queue: queue, consumer: number, redelivered: isRepeated, at: .now())
        if let stamp, feature == nil, !state.queues[queue].isBacklog, !delivery.redelivered {
            state.timeline?.recordDelivery(after: .now() - stamp.time)
        }
        if let settled = subscription.deliver(send) { state.ledger.settle(settled) }
        if feature == .deliveryLimit, let send, DeliveryLimitRule.isPoison(send) {
            acknowledge()
            channel.reject(delivery.deliveryTag, requeue: true)
            subscription.requeue(delivery.deliveryTag)
            return
        }
        let requeuesRandomly = feature?.requeuesRandomly ?? !state.queues[queue].isBacklog
        guard delivery.redelivered || !requeuesRandomly || !random.oneIn(Self.requeueOneIn) else {
            acknowledge()
            channel.nack(delivery.deliveryTag)
            subscription.requeue(delivery.deliveryTag)
            returned += 1
            return
        }
        lastTag = delivery.deliveryTag
        unacknowledged += 1
        if unacknowledged >= acknowledgeEvery && !isPaused { acknowledge() }
    }

    /// With `pausesAcks`, all consumers of the queue pause together for one second in every three. The consumers of the
    /// backlog queue pause while an ack would shrink the backlog below its target size.
    private var isPaused: Bool {
        if state.queues[queue].isBacklog {
            return !state.isDraining
                && state.ledger.unackedCount(by: queue) < StormQueue.backlog + UInt64(unacknowledged)
        }
        guard let feature, feature.pausesAcks else { return false }
        return Instant.now().nanoseconds / 1_000_000_000 % 3 == 0
    }

    private func acknowledge() {
        guard unacknowledged > 0, let channel = client.channel, channel.isOpen else { return }
        channel.ack(lastTag, multiple: unacknowledged > 1)
        for tag in lastTag - UInt64(unacknowledged) + 1...lastTag {
            if let send = subscription.acknowledge(tag) { state.ledger.acknowledge(send) }
        }
        unacknowledged = 0
    }

    /// Closes the connection gracefully. A clean close proves that the broker has processed the acks.
    func close(_ completion: @escaping @Sendable () -> Void) {
        acknowledge()
        client.close { wasOpen in
            if wasOpen {
                for send in self.subscription.close() { self.state.ledger.settle(send) }
            }
            self.prefetchOverruns += self.subscription.prefetchOverruns
            completion()
        }
    }
}

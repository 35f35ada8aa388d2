import AMQP
import Primitives
import Topology

/// A workload that publishes to one queue and consumes from it, through a `SimulatedClient` of any protocol.
final class QueueWorkload: CustomStringConvertible {
    private unowned let pool: ClientPool
    private let client: any SimulatedClient
    let queue: QueueRecord
    private let profile: QueueProfile
    private let publisher: UInt64
    private var simulation: Simulation { pool.simulation }

    private var consumers: [SimulatedConsumer] = []
    private var lastConsumer = 0
    /// The deliveries that are not settled yet, in order, with the checker's numbers of their messages.
    private var deliveries: [(tag: UInt64, consumer: SimulatedConsumer, message: UInt64?)] = []
    /// Called when the node dies, with the number of publishes that it never answered.
    var onNodeDeath: (_ unconfirmed: Int) -> Void = { _ in }

    private static let confirmWindow = 64

    init(_ pool: ClientPool, _ client: any SimulatedClient, _ queue: QueueRecord) {
        self.pool = pool
        self.client = client
        self.queue = queue
        profile = pool.simulation.plan.profile(of: queue.name)
        publisher = pool.simulation.queueChecker.newPublisher(of: queue.group)
        client.onEvent = { [unowned self] in handle($0) }
    }

    var isOpen: Bool { client.isOpen }
    var isSettled: Bool { client.pendingRequest == nil && client.unconfirmed.isEmpty }
    var isIdle: Bool { deliveries.isEmpty }
    var description: String {
        "\(queue.name) owes \(client.unconfirmed.count) confirms"
            + (client.pendingRequest.map { " and the answer to \($0)" } ?? "")
    }

    // MARK: Operations

    func operate() {
        // Only AMQP 0-9-1 has gets, purges and a prefetch limit for a whole channel.
        switch (pool.random.next(below: 1_000), client as? SimulatedAMQPClient) {
        case (600..<790, _) where isMoverSource: publish()
        case (600..<700, _): if activeConsumers.count < 2 { consume() } else { publish() }
        case (700..<760, let amqp?) where !hasSingleActiveConsumer: get(amqp)
        case (760..<775, _): cancel()
        case (775..<790, let amqp?): setPrefetch(amqp)
        case (790..<800, _): client.close { [unowned self] in end() }
        case (800..<802, let amqp?): amqp.purge(queue.name)
        default: publish()
        }
    }

    private var isMoverSource: Bool { simulation.plan.isMoved(queue.name) }
    private var hasSingleActiveConsumer: Bool { profile.arguments["x-single-active-consumer"] == .bool(true) }
    private var activeConsumers: [SimulatedConsumer] { consumers.filter { !$0.isCancelled } }

    private func publish() {
        guard client.unconfirmed.count < QueueWorkload.confirmWindow, hasRoom(queue.name) else { return }
        for index in 0..<1 + pool.random.next(below: 3) {
            if index > 0 { simulation.countOperation() }
            publishOne()
        }
    }

    /// Limits the backlog of work queues, which are slower than their publishers. The model's cost grows with it.
    private func hasRoom(_ name: String) -> Bool {
        guard simulation.options.hasWorkQueues, let queue = simulation.topology.queue(name) else { return true }
        return client.unconfirmed.count < 6 && simulation.queueChecker.models[queue.group]?.live.count ?? 0 < 40
    }

    func publishOne() {
        let options = profile.publishers.options(&pool.random)
        let publishesToBoth = queue.name == "q1" && pool.isPairBound && pool.random.oneIn(4) && hasRoom("q2")
        let others = publishesToBoth ? [simulation.topology.queue("q2")?.group].compactMap(\.self) : []
        let stamp = simulation.queueChecker.newMessage(publisher, options, andTo: others)
        var message = OutgoingMessage(stamp, exchange: others.isEmpty ? "" : ClientPool.pair, routingKey: queue.name)
        message.options = options
        if simulation.options.hasWorkQueues {
            message.headers = stamp.keys
            simulation.queueChecker.orderByKey(stamp)
        }
        if simulation.options.hasSingleMessages { message.headers += stamp.jobHeaders }
        message.isNumbered = profile.publishers.hasNumbers
        let limit = pool.random.oneIn(8) ? simulation.plan.largestPadding : 64
        message.size += Int(pool.random.next(below: limit))
        message.isMandatory = pool.random.oneIn(4)
        for _ in 0..<(message.isNumbered && pool.random.oneIn(4) ? 2 : 1) { client.publish(message) }
    }

    private func consume() {
        lastConsumer += 1
        let consumer = SimulatedConsumer("c\(lastConsumer)", prefetch: Int(1 + pool.random.next(below: 20)))
        consumer.isAutoAck = pool.random.oneIn(10)
        consumer.hasPriority = pool.random.oneIn(8)
        consumer.isExclusive = profile.isExclusive
        consumers.append(consumer)
        client.subscribe(consumer, to: queue.name)
    }

    private func get(_ amqp: SimulatedAMQPClient) {
        let consumer = SimulatedConsumer("", prefetch: 1)
        consumer.isAutoAck = pool.random.oneIn(2)
        amqp.get(from: queue.name, isAutoAck: consumer.isAutoAck) { [unowned self] in handle($0, for: consumer) }
    }

    private func cancel() {
        guard let consumer = activeConsumers.last else { return }
        consumer.isCancelled = true
        client.unsubscribe(consumer)
    }

    private func setPrefetch(_ amqp: SimulatedAMQPClient) {
        let prefetch = Int(1 + pool.random.next(below: 30))
        for consumer in consumers { consumer.prefetch = max(consumer.prefetch, prefetch) }
        amqp.setChannelPrefetch(prefetch)
    }

    func drain() { if activeConsumers.isEmpty { consume() } }

    // MARK: Events

    func nodeDied() {
        releaseDeliveries()
        onNodeDeath(client.unconfirmed.count)
    }

    private func end() {
        releaseDeliveries()
        pool.forget(self)
    }

    private func releaseDeliveries() {
        for message in deliveries.compactMap(\.message) { simulation.queueChecker.released(message) }
        deliveries = []
    }

    private func handle(_ event: ClientEvent) {
        switch event {
        case .answered(let messages, let isStored):
            if isStored { for message in messages { simulation.queueChecker.confirmed(message) } }
        case .returned: simulation.queueChecker.returned(of: queue.group)
        case .delivered(let delivery, let tag):
            guard let consumer = consumers.first(where: { $0.tag == tag }) else {
                return simulation.fail("consumers", "\(queue.name) sends messages to '\(tag)'")
            }
            handle(delivery, for: consumer)
        case .requeued(let tags): forgetDeliveries(tags, areRequeued: true)
        case .cancelled(let tag):
            consumers.first { $0.tag == tag }?.isCancelled = true
            if profile.isExclusive { return }
            simulation.queueChecker.failUnlessDeleted(queue.group, "a consumer of \(queue.name) was cancelled")
        case .closed(let reason, let text):
            if reason != .unavailable && reason != .messageRefused && !(profile.isExclusive && reason == .accessRefused)
            {
                simulation.queueChecker.failUnlessDeleted(queue.group, "a channel was closed: \(text)")
            }
            end()
        }
    }

    private func handle(_ delivery: IncomingMessage, for consumer: SimulatedConsumer) {
        let message = simulation.queueChecker.delivered(
            queue.group, by: pool.process, consumer, isRedelivered: delivery.isRedelivered, delivery.body)
        guard !consumer.isAutoAck else { return }
        deliveries.append((delivery.tag, consumer, message))
        // A single active consumer is exempt: after its node was unreachable, it may hold revoked deliveries too.
        let unsettledCount = deliveries.count { $0.consumer === consumer }
        if !consumer.tag.isEmpty && !hasSingleActiveConsumer && unsettledCount > consumer.prefetch {
            simulation.fail(
                "credit",
                "\(consumer.tag) of \(queue.name) holds \(unsettledCount), its prefetch limit is \(consumer.prefetch)")
        }
        settleLater(delivery.tag)
    }

    private func settleLater(_ tag: UInt64) {
        var wait = pool.random.next(below: pool.random.oneIn(20) ? 1_500_000_000 : 30_000_000)
        if simulation.isDraining { wait /= 16 }
        let choice = pool.random.next(below: 100)
        let isCumulative = pool.random.oneIn(4)
        pool.process.loop(after: Interval(nanoseconds: wait)) { [weak self] in
            self?.settle(tag, choice, isCumulative: isCumulative)
        }
    }

    private func settle(_ tag: UInt64, _ choice: UInt64, isCumulative: Bool) {
        guard client.isOpen, deliveries.contains(where: { $0.tag == tag }) else { return }
        simulation.countOperation()
        let settlement: ClientSettlement =
            switch choice {
            case 0..<3 where !simulation.isDraining && !isCumulative: .fail
            case 3..<9 where !simulation.isDraining: .requeue
            case 9..<11: .discard
            default: .acknowledge
            }
        let settled = client.settle(tag, as: settlement, isCumulative: isCumulative)
        forgetDeliveries(settled, areRequeued: settlement == .fail || settlement == .requeue)
    }

    private func forgetDeliveries(_ tags: [UInt64], areRequeued: Bool) {
        for case (let tag, _, let message?) in deliveries where areRequeued && tags.contains(tag) {
            simulation.queueChecker.released(message)
        }
        deliveries.removeAll { tags.contains($0.tag) }
    }
}

/// A client's consumer. A consumer without a tag represents a `basic.get`.
final class SimulatedConsumer {
    let tag: String
    var prefetch: Int
    var isAutoAck = false
    var isExclusive = false
    var hasPriority = false
    var isCancelled = false
    /// The number of the newest first-time delivery, for each publisher and priority.
    var newest: [OrderingKey: UInt64] = [:]

    init(_ tag: String, prefetch: Int) {
        self.tag = tag
        self.prefetch = prefetch
    }
}

/// Identifies a publisher's messages of one priority or one group key, which must be delivered in order.
struct OrderingKey: Hashable {
    var publisher: UInt64
    var priority: UInt8?
    var key: String?
}

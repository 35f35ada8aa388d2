import AMQP
import Gateway
import Primitives
import QuorumQueue
import Topology

/// A client that publishes to one queue and consumes from it, by a channel of its own.
final class QueueUser: CustomStringConvertible {
    private unowned let clientele: Clientele
    private let channel: SimulatedChannel
    let queue: QueueRecord
    private let habits: QueueHabits
    private let publisher: UInt64
    private var simulation: Simulation { clientele.simulation }

    private var outstanding = PublishWindow()
    private var consumers: [SimulatedConsumer] = []
    private var lastConsumer = 0
    /// Not answered yet, in order.
    private var deliveries: [(tag: UInt64, consumer: SimulatedConsumer)] = []

    private static let window = 64

    init(_ clientele: Clientele, _ channel: SimulatedChannel, _ queue: QueueRecord) {
        self.clientele = clientele
        self.channel = channel
        self.queue = queue
        habits = clientele.simulation.plan.habits(of: queue.name)
        publisher = clientele.simulation.checker.newPublisher(of: queue.group)
        channel.onNews = { [unowned self] in take($0) }
        channel.ask(.confirmSelect(ConfirmSelect())) { _ in }
    }

    /// Whether it does more.
    var isOpen: Bool { channel.isOpen }
    var isSettled: Bool { channel.isSettled && outstanding.isEmpty }
    var isIdle: Bool { deliveries.isEmpty }
    var description: String {
        "\(queue.name) owes \(outstanding.count) confirms"
            + (channel.openQuestion.map { " and the answer to \($0)" } ?? "")
    }

    // MARK: Operations

    func operate() {
        switch clientele.random.next(below: 1_000) {
        case 600..<790 where isSource: publish()
        case 600..<700: if attached.count < 2 { consume() } else { publish() }
        case 700..<760 where !isServedAlone: get()
        case 760..<775: cancel()
        case 775..<790: setPrefetch()
        case 790..<800: close()
        case 800..<802: channel.ask(.queuePurge(QueuePurge(queue: queue.name))) { _ in }
        default: publish()
        }
    }

    /// Others move what is in the queue.
    private var isSource: Bool { simulation.plan.isMoved(queue.name) }
    /// Only one consumer is served, and nobody may get messages past it.
    private var isServedAlone: Bool { habits.arguments["x-single-active-consumer"] == .bool(true) }
    private var attached: [SimulatedConsumer] { consumers.filter { !$0.isCancelled } }

    private func publish() {
        guard outstanding.count < QueueUser.window else { return }
        for place in 0..<1 + clientele.random.next(below: 3) {
            if place > 0 { simulation.countOperation() }
            let options = habits.publishers.options(&clientele.random)
            let second = queue.name == "q1" && clientele.isPairBound && clientele.random.oneIn(4)
            let others = second ? [simulation.checker.topology.queue("q2", vhost: "/")?.group].compactMap(\.self) : []
            let stamp = simulation.checker.newMessage(publisher, options, andTo: others)
            var properties = BasicProperties(options)
            if habits.publishers.hasNumbers {
                properties.headers = properties.headers ?? [:]
                properties.headers?["x-publisher-name"] = .string("p\(stamp.publisher)")
                properties.headers?["x-publishing-id"] = .int64(Int64(stamp.number))
            }
            let limit = clientele.random.oneIn(8) ? simulation.plan.largestPadding : 64
            let body = stamp.body(count: MessageStamp.size + Int(clientele.random.next(below: limit)))
            let isMandatory = clientele.random.oneIn(4)
            for _ in 0..<(habits.publishers.hasNumbers && clientele.random.oneIn(4) ? 2 : 1) {
                outstanding.add(stamp.message)
                let publish = BasicPublish(
                    exchange: others.isEmpty ? "" : Clientele.pair, routingKey: queue.name, mandatory: isMandatory)
                body.withUnsafeBytes { channel.publish(publish, properties, $0) }
            }
        }
    }

    private func consume() {
        lastConsumer += 1
        let consumer = SimulatedConsumer("c\(lastConsumer)", prefetch: Int(1 + clientele.random.next(below: 20)))
        consumer.isAutoAck = clientele.random.oneIn(10)
        consumers.append(consumer)
        channel.ask(.basicQos(BasicQos(prefetchCount: UInt16(consumer.prefetch)))) { _ in }
        let arguments: FieldTable = clientele.random.oneIn(8) ? ["x-priority": .int32(1)] : [:]
        let consume = BasicConsume(
            queue: queue.name, consumerTag: consumer.tag, noAck: consumer.isAutoAck, exclusive: habits.isExclusive,
            arguments: arguments)
        channel.ask(.basicConsume(consume)) { _ in }
    }

    private func get() {
        let isAutoAck = clientele.random.oneIn(2)
        channel.ask(.basicGet(BasicGet(queue: queue.name, noAck: isAutoAck))) { [unowned self] heard in
            guard case .basicGetOk(let get) = heard.method else { return }
            let consumer = SimulatedConsumer("", prefetch: 1)
            consumer.isAutoAck = isAutoAck
            delivered(get.deliveryTag, to: consumer, isRedelivered: get.redelivered, heard)
        }
    }

    private func cancel() {
        guard let consumer = attached.last else { return }
        consumer.isCancelled = true
        channel.ask(.basicCancel(BasicCancel(consumerTag: consumer.tag))) { _ in }
    }

    /// For all consumers of the channel.
    private func setPrefetch() {
        let prefetch = Int(1 + clientele.random.next(below: 30))
        for consumer in consumers { consumer.prefetch = max(consumer.prefetch, prefetch) }
        channel.ask(.basicQos(BasicQos(prefetchCount: UInt16(prefetch), global: true))) { _ in }
    }

    private func close() {
        channel.close { [unowned self] in clientele.forget(self) }
    }

    /// Sees to it that there is a consumer.
    func drain() { if attached.isEmpty { consume() } }

    // MARK: News

    private func take(_ heard: HeardMethod) {
        switch heard.method {
        case .basicAck, .basicNack:
            guard let answer = outstanding.answer(heard.method), !answer.messages.isEmpty else {
                return simulation.fail(
                    "confirms", "\(queue.name) answers a publish that was never sent: \(heard.method)")
            }
            if answer.isStored { for message in answer.messages { simulation.checker.confirmed(message) } }
        case .basicReturn: simulation.checker.returned(of: queue.group)
        case .basicDeliver(let deliver):
            guard let consumer = consumers.first(where: { $0.tag == deliver.consumerTag }) else {
                return simulation.fail("consumers", "\(queue.name) sends messages to '\(deliver.consumerTag)'")
            }
            delivered(deliver.deliveryTag, to: consumer, isRedelivered: deliver.redelivered, heard)
        case .basicCancel(let cancel):
            consumers.first { $0.tag == cancel.consumerTag }?.isCancelled = true
            if habits.isExclusive { return }
            simulation.checker.expectGone(queue.group, "a consumer of \(queue.name) was cancelled")
        case .channelClose(let close):
            clientele.forget(self)
            // A queue without a leader for a minute, or a session that has expired with its node out of reach.
            guard close.replyCode != ReplyCode.internalError.rawValue else { return }
            if habits.isExclusive && close.replyCode == ReplyCode.accessRefused.rawValue { return }
            simulation.checker.expectGone(queue.group, "a channel was closed: \(close.replyText)")
        default: break
        }
    }

    private func delivered(
        _ tag: UInt64, to consumer: SimulatedConsumer, isRedelivered: Bool, _ heard: HeardMethod
    ) {
        simulation.checker.delivered(
            queue.group, by: clientele.process, consumer, isRedelivered: isRedelivered, heard.body)
        guard !consumer.isAutoAck else { return }
        deliveries.append((tag, consumer))
        // A single active consumer whose node was not heard has lost what it still holds here, and may get as much
        // again.
        let held = deliveries.count { $0.consumer === consumer }
        if !consumer.tag.isEmpty && !isServedAlone && held > consumer.prefetch {
            simulation.fail(
                "credit", "\(consumer.tag) of \(queue.name) holds \(held), its prefetch limit is \(consumer.prefetch)")
        }
        answerLater(tag)
    }

    private func answerLater(_ tag: UInt64) {
        var wait = clientele.random.next(below: clientele.random.oneIn(20) ? 1_500_000_000 : 30_000_000)
        if simulation.isDraining { wait /= 16 }
        let choice = clientele.random.next(below: 100)
        let isMultiple = clientele.random.oneIn(4)
        clientele.process.loop(after: Interval(nanoseconds: wait)) { [weak self] in
            self?.answer(tag, choice, isMultiple: isMultiple)
        }
    }

    private func answer(_ tag: UInt64, _ choice: UInt64, isMultiple: Bool) {
        guard channel.isOpen, deliveries.contains(where: { $0.tag == tag }) else { return }
        deliveries.removeAll { $0.tag == tag || isMultiple && $0.tag < tag }
        simulation.countOperation()
        switch choice {
        case 0..<3 where !simulation.isDraining && !isMultiple:
            channel.send(.basicReject(BasicReject(deliveryTag: tag, requeue: true)))
        case 3..<9 where !simulation.isDraining:
            channel.send(.basicNack(BasicNack(deliveryTag: tag, multiple: isMultiple, requeue: true)))
        case 9..<11: channel.send(.basicNack(BasicNack(deliveryTag: tag, multiple: isMultiple, requeue: false)))
        default: channel.send(.basicAck(BasicAck(deliveryTag: tag, multiple: isMultiple)))
        }
    }
}

/// A client's consumer; one without a tag stands for a `basic.get`.
final class SimulatedConsumer {
    let tag: String
    /// The highest that was asked for.
    var prefetch: Int
    var isAutoAck = false
    var isCancelled = false
    /// Per line the number of the newest message that came for the first time.
    var newest: [PublisherLine: UInt64] = [:]

    init(_ tag: String, prefetch: Int) {
        self.tag = tag
        self.prefetch = prefetch
    }
}

/// A publisher's messages of one priority, which come in order.
struct PublisherLine: Hashable {
    var publisher: UInt64
    var priority: UInt8?
}

extension BasicProperties {
    /// How a client asks for it.
    fileprivate init(_ options: PublishOptions) {
        self.init()
        priority = options.priority
        expiration = options.expiration.map { "\($0)" }
        if let delay = options.delay { headers = ["x-delay": .int64(Int64(delay))] }
    }
}

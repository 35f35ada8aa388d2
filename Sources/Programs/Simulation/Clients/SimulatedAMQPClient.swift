import AMQP
import Primitives
import QuorumQueue

/// A `SimulatedClient` on an AMQP 0-9-1 channel in confirm mode. The channel keeps it alive until the channel ends.
final class SimulatedAMQPClient: SimulatedClient {
    private let channel: SimulatedChannel
    var onEvent: (ClientEvent) -> Void = { _ in }
    private var lastPublishTag: UInt64 = 0
    private var publishes: [(tag: UInt64, message: UInt64)] = []
    /// The tags of the deliveries that are not settled, in order.
    private var unsettled: [UInt64] = []
    private var autoAckConsumers: Set<String> = []

    init(_ channel: SimulatedChannel) {
        self.channel = channel
        channel.onMethod = { [self] in receive($0) }
        channel.sendRequest(.confirmSelect(ConfirmSelect()))
    }

    var isOpen: Bool { channel.isOpen }
    var unconfirmed: [UInt64] { publishes.map(\.message) }
    var pendingRequest: String? { channel.pendingRequest }

    func publish(_ message: OutgoingMessage) {
        var properties = BasicProperties()
        properties.priority = message.options.priority
        properties.replyTo = message.replyTo
        properties.expiration = message.options.expiration.map { "\($0)" }
        if let delay = message.options.delay { properties.headers = ["x-delay": .int64(Int64(delay))] }
        if message.isNumbered {
            properties.headers = properties.headers ?? [:]
            properties.headers?["x-publisher-name"] = .string(message.publisherName)
            properties.headers?["x-publishing-id"] = .int64(Int64(message.stamp.number))
        }
        for (name, value) in message.headers {
            properties.headers = properties.headers ?? [:]
            properties.headers?["\(name)"] = .string(value)
        }
        channel.process.simulation.refusals.sent(message, in: channel.vhost, through: channel.process)
        lastPublishTag += 1
        publishes.append((lastPublishTag, message.stamp.message))
        let publish = BasicPublish(
            exchange: message.exchange, routingKey: message.routingKey, mandatory: message.isMandatory)
        message.body.withUnsafeBytes { channel.publish(publish, properties, $0) }
    }

    func subscribe(_ consumer: SimulatedConsumer, to queue: String) {
        if consumer.isAutoAck { autoAckConsumers.insert(consumer.tag) }
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: UInt16(consumer.prefetch))))
        let arguments: FieldTable = consumer.hasPriority ? ["x-priority": .int32(1)] : [:]
        let consume = BasicConsume(
            queue: queue, consumerTag: consumer.tag, noAck: consumer.isAutoAck, exclusive: consumer.isExclusive,
            arguments: arguments)
        channel.sendRequest(.basicConsume(consume))
    }

    func unsubscribe(_ consumer: SimulatedConsumer) {
        channel.sendRequest(.basicCancel(BasicCancel(consumerTag: consumer.tag)))
    }

    func settle(_ tag: UInt64, as settlement: ClientSettlement, isCumulative: Bool) -> [UInt64] {
        // `basic.reject` cannot be cumulative.
        let multiple = isCumulative && settlement != .fail
        let settledTags = unsettled.filter { $0 == tag || multiple && $0 < tag }
        unsettled.removeAll(where: settledTags.contains)
        switch settlement {
        case .acknowledge: channel.send(.basicAck(BasicAck(deliveryTag: tag, multiple: multiple)))
        case .fail: channel.send(.basicReject(BasicReject(deliveryTag: tag, requeue: true)))
        case .requeue, .discard:
            channel.send(.basicNack(BasicNack(deliveryTag: tag, multiple: multiple, requeue: settlement == .requeue)))
        }
        return settledTags
    }

    func close(_ done: @escaping () -> Void) { channel.close(done) }

    // MARK: Operations that only AMQP 0-9-1 has

    /// Asks for one message. `received` is not called if the queue is empty.
    func get(from queue: String, isAutoAck: Bool, _ received: @escaping (IncomingMessage) -> Void) {
        channel.sendRequest(.basicGet(BasicGet(queue: queue, noAck: isAutoAck))) { [self] incoming in
            guard case .basicGetOk(let get) = incoming.method else { return }
            if !isAutoAck { unsettled.append(get.deliveryTag) }
            received(IncomingMessage(tag: get.deliveryTag, isRedelivered: get.redelivered, body: incoming.body))
        }
    }

    func setChannelPrefetch(_ count: Int) {
        channel.sendRequest(.basicQos(BasicQos(prefetchCount: UInt16(count), global: true)))
    }

    func purge(_ queue: String) { channel.sendRequest(.queuePurge(QueuePurge(queue: queue))) }

    // MARK: Receiving

    private func receive(_ incoming: ReceivedMethod) {
        switch incoming.method {
        case .basicAck(let ack): handleConfirm(ack.deliveryTag, multiple: ack.multiple, isStored: true)
        case .basicNack(let nack): handleConfirm(nack.deliveryTag, multiple: nack.multiple, isStored: false)
        case .basicReturn: onEvent(.returned)
        case .basicDeliver(let deliver):
            if !autoAckConsumers.contains(deliver.consumerTag) { unsettled.append(deliver.deliveryTag) }
            let message = IncomingMessage(
                tag: deliver.deliveryTag, isRedelivered: deliver.redelivered, body: incoming.body)
            onEvent(.delivered(message, consumer: deliver.consumerTag))
        case .basicCancel(let cancel): onEvent(.cancelled(consumer: cancel.consumerTag))
        case .channelClose(let close):
            let reason: ClientEvent.CloseReason =
                switch close.replyCode {
                case ReplyCode.internalError.rawValue: .unavailable
                case ReplyCode.accessRefused.rawValue: .accessRefused
                default: .other
                }
            onEvent(.closed(reason, text: close.replyText))
        default: break
        }
    }

    private func handleConfirm(_ tag: UInt64, multiple: Bool, isStored: Bool) {
        func isAnswered(_ publish: (tag: UInt64, message: UInt64)) -> Bool {
            publish.tag == tag || multiple && publish.tag < tag
        }
        let messages = publishes.filter(isAnswered).map(\.message)
        publishes.removeAll(where: isAnswered)
        let process = channel.process
        guard !messages.isEmpty else {
            return process.simulation.fail("confirms", "\(process.node) answered publish \(tag), which is not pending")
        }
        for message in messages where !isStored {
            process.simulation.refusals.refused([message], by: process, isLeaving: !isOpen)
        }
        onEvent(.answered(messages: messages, isStored: isStored))
    }
}

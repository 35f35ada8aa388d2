import AMQP

/// Follows the methods of one AMQP 0-9-1 connection, and counts what the client does.
package struct AMQPObserver {
    private struct Consumer {
        /// A key of `ClientActivity.subscriptions`.
        let queue: String
        let isAutoAck: Bool
    }

    private final class Channel {
        var confirms = false
        var isTransactional = false
        var hasPrefetch = false
        var unconfirmed = UnsettledTags<Void>()
        var unacknowledged = UnsettledTags<Void>()
        /// Nil without a ledger.
        var messages: ChannelMessages?
        var consumers: [String: Consumer] = [:]
        var pendingConsumers: [Consumer] = []
        var lastGet: Consumer?
        /// The queue that an empty name stands for.
        var lastDeclared = ""
    }

    private static let queueLimit = 10_000

    var activity = ClientActivity()
    package private(set) var supportsBlockedNotifications = false
    /// Whether the node sent `connection.close` first. The client may still be the first to close its socket.
    package private(set) var isClosedByNode = false
    /// A larger frame is passed on at once, so that the node can refuse it.
    private(set) var frameLimit: UInt32 = 128 << 10
    /// Whether a fault affects the connection, and so explains what the client leaves undone.
    var isDisturbed = false
    /// Whether the client has sent `connection.close`, or waits for the reply to a channel close or a consumer cancel.
    package var isClosing: Bool { hasSentClose || isShuttingDown }

    private let ledger: MessageLedger?
    private let connection: Int
    private var channels: [UInt16: Channel] = [:]
    private var temporaryQueues: Set<String> = []
    private var hasSentClose = false
    private var isShuttingDown = false
    private var hasAskedForConfirm = false

    init(ledger: MessageLedger?, connection: Int) {
        self.ledger = ledger
        self.connection = connection
    }

    private mutating func channel(_ number: UInt16) -> Channel {
        if let known = channels[number] { return known }
        let channel = Channel()
        if number != 0 { channel.messages = ledger.map { ChannelMessages($0, activity, connection: connection) } }
        channels[number] = channel
        return channel
    }

    /// Whether a data-loss fault starts at this method. It prefers confirms and acks if the client uses them.
    func startsDropping(_ method: Method) -> Bool {
        switch method {
        case .basicAck, .basicNack, .basicReject, .txCommitOk: true
        case .basicPublish: activity.acknowledged + activity.unacknowledged == 0
        case .basicDeliver, .basicGetOk: !hasAskedForConfirm
        default: false
        }
    }

    mutating func clientSent(_ method: Method, on number: UInt16, isLost: Bool, at now: Double) {
        let channel = channel(number)
        channel.messages?.clientSent(method, isLost: isLost, isByFault: isDisturbed, at: now)
        switch method {
        case .connectionOpen(let open): activity.virtualHost = open.virtualHost
        case .connectionStartOk(let start): identify(start.clientProperties)
        case .connectionTuneOk(let tune):
            activity.heartbeat = Int(tune.heartbeat)
            frameLimit = min(tune.frameMax == 0 ? .max : tune.frameMax, 16 << 20)
        case .connectionClose: hasSentClose = !isClosedByNode
        case .channelClose:
            release(channel)
            isShuttingDown = true
        case .channelCloseOk: remove(number, at: now)
        case .exchangeDeclare(let declare):
            if LedgerBook.isCeleryBroadcast(declare.exchange) { activity.isCelery = true }
        case .confirmSelect: channel.confirms = true
        case .txSelect: channel.isTransactional = true
        case .basicQos(let qos):
            channel.hasPrefetch = qos.prefetchCount > 0
            for consumer in channel.consumers.values where qos.global && channel.hasPrefetch {
                activity.subscriptions[consumer.queue]?.lacksPrefetch = false
            }
        case .queueDeclare(let declare):
            channel.lastDeclared = declare.queue
            guard declare.exclusive || declare.autoDelete, !declare.passive else { break }
            if temporaryQueues.count == Self.queueLimit { temporaryQueues.removeFirst() }
            temporaryQueues.insert(declare.queue)
        case .basicPublish(let publish): published(publish, on: channel, isLost: isLost, at: now)
        case .basicConsume(let consume): handleConsume(consume, on: channel, at: now)
        case .basicCancel(let cancel):
            unsubscribe(channel.consumers[cancel.consumerTag])
            channel.consumers[cancel.consumerTag] = nil
            isShuttingDown = !cancel.noWait
        case .basicGet(let get):
            channel.lastGet = consumer(of: get.queue, on: channel, isAutoAck: get.noAck)
            if let consumer = channel.lastGet { updateSubscription(of: consumer) { _ in } }
        case _ where isLost: break
        case .basicAck(let ack): settle(ack.deliveryTag, multiple: ack.multiple, on: channel)
        case .basicNack(let nack): settle(nack.deliveryTag, multiple: nack.multiple, on: channel)
        case .basicReject(let reject): settle(reject.deliveryTag, multiple: false, on: channel)
        case .basicRecover: settle(0, multiple: true, on: channel)
        default: break
        }
    }

    mutating func nodeSent(_ method: Method, on number: UInt16, isLost: Bool, at now: Double) {
        let channel = channel(number)
        channel.messages?.nodeSent(method, isByFault: isDisturbed, at: now)
        func deliver(_ tag: UInt64, to consumer: Consumer?, isRedelivered: Bool) {
            let isAtRisk = consumer?.isAutoAck == true && consumer?.queue != ClientActivity.temporaryQueues
            guard !isLost else { return }
            activity.delivered += 1
            activity.redelivered += isRedelivered ? 1 : 0
            activity.autoAcknowledged += isAtRisk ? 1 : 0
            recordMessageTime(at: now)
            guard let consumer, !consumer.isAutoAck else { return }
            channel.unacknowledged.insert((), at: tag)
            activity.unacknowledged += 1
            activity.mostUnacknowledged = max(activity.mostUnacknowledged, activity.unacknowledged)
        }
        func confirm(_ tag: UInt64, multiple: Bool) {
            channel.unconfirmed.settle(tag, multiple: multiple) { activity.unconfirmed -= 1 }
            recordMessageTime(at: now)
        }
        switch method {
        case .basicDeliver(let arguments):
            deliver(
                arguments.deliveryTag, to: channel.consumers[arguments.consumerTag],
                isRedelivered: arguments.redelivered)
        case .basicGetOk(let getOk): deliver(getOk.deliveryTag, to: channel.lastGet, isRedelivered: getOk.redelivered)
        case _ where isLost: break
        case .connectionOpenOk: activity.opened = now
        case .connectionClose(let close):
            isClosedByNode = !hasSentClose
            // While a library recovers a connection, it may use a channel before it has opened it again.
            guard (501...540).contains(close.replyCode), close.replyCode != 506, now > (activity.opened ?? now) + 1
            else { break }
            channels.values.lazy.compactMap(\.messages).first?.noteError(close.replyText, at: now)
        case .basicAck(let ack): confirm(ack.deliveryTag, multiple: ack.multiple)
        case .basicNack(let nack): confirm(nack.deliveryTag, multiple: nack.multiple)
        case .txCommitOk: recordMessageTime(at: now)
        case .basicConsumeOk(let ok) where !channel.pendingConsumers.isEmpty:
            channel.consumers[ok.consumerTag] = channel.pendingConsumers.removeFirst()
        case .basicCancel(let cancel): unsubscribe(channel.consumers.removeValue(forKey: cancel.consumerTag))
        case .channelClose: release(channel)
        case .queueDeclareOk(let ok): channel.lastDeclared = ok.queue
        case .basicCancelOk: isShuttingDown = false
        case .channelCloseOk:
            isShuttingDown = false
            remove(number, at: now)
        default: break
        }
    }

    mutating func content(
        _ frame: Frame, _ payload: UnsafeRawBufferPointer, isFromClient: Bool, isLost: Bool, at now: Double
    ) {
        guard let channel = channels[frame.channel], channel.messages != nil else { return }
        guard isFromClient else {
            return channel.messages?.nodeSent(frame.type, payload, isLost: isLost, at: now) ?? ()
        }
        channel.messages?.clientSent(frame.type, payload, isLost: isLost, at: now)
        guard frame.type == .header, activity.published == 1, let header = try? ContentHeader(payload: payload),
            let headers = (try? BasicProperties(decoding: header.properties))?.headers
        else { return }
        if headers["task"] != nil && headers["lang"] != nil { activity.isCelery = true }
    }

    /// Call when the connection has ended.
    ///
    /// - Parameter wasKilledOnPurpose: the client was killed on purpose, so it could not resend.
    mutating func end(wasKilledOnPurpose: Bool, at now: Double) {
        for channel in channels.values {
            channel.messages?.close(
                isByFault: isDisturbed, isOrderly: hasSentClose, wasKilledOnPurpose: wasKilledOnPurpose, at: now)
        }
        channels = [:]
    }

    private mutating func identify(_ properties: FieldTable) {
        func text(_ key: String) -> String? {
            properties[key]?.text.flatMap { $0.isEmpty ? nil : String($0.prefix(200)) }
        }
        activity.name = text("connection_name").flatMap { ledger?.book.admits(client: $0) == false ? nil : $0 }
        // RabbitMQ's own libraries differ only in their platforms.
        let platform = text("product") == "RabbitMQ" ? text("platform") : nil
        activity.library = platform.map { "RabbitMQ \($0) client" } ?? text("product")
        // amqp091-go sends no product once the application sets a property, such as the connection's name.
        let capabilities = Set(properties["capabilities"]?.table?.fields.map(\.name) ?? [])
        if activity.library == nil
            && capabilities == ["connection.blocked", "consumer_cancel_notify", "basic.nack", "publisher_confirms"]
        {
            activity.library = "amqp091-go"
        }
        supportsBlockedNotifications = properties["capabilities"]?.table?["connection.blocked"]?.boolean == true
    }

    private func consumer(of name: String, on channel: Channel, isAutoAck: Bool) -> Consumer {
        let queue = name.isEmpty ? channel.lastDeclared : name
        let isTemporary =
            queue.hasPrefix("amq.gen-") || queue == LedgerBook.directReplyQueue || temporaryQueues.contains(queue)
        return Consumer(queue: isTemporary ? ClientActivity.temporaryQueues : queue, isAutoAck: isAutoAck)
    }

    private mutating func published(_ publish: BasicPublish, on channel: Channel, isLost: Bool, at now: Double) {
        activity.published += 1
        activity.lastPublish = now
        if channel.confirms {
            channel.unconfirmed.insert((), at: channel.unconfirmed.highest + 1)
            activity.unconfirmed += 1
        }
        guard !channel.confirms, !channel.isTransactional else {
            hasAskedForConfirm = true
            return
        }
        let route = ledger?.book.route(in: activity.virtualHost, exchange: publish.exchange, key: publish.routingKey)
        guard route.flatMap({ ledger?.book.purpose(of: $0) }) != .reply else { return }
        activity.publishedWithoutConfirms += 1
        if isLost { activity.lostPublishes += 1 } else { recordMessageTime(at: now) }
    }

    private mutating func handleConsume(_ consume: BasicConsume, on channel: Channel, at now: Double) {
        let consumer = consumer(of: consume.queue, on: channel, isAutoAck: consume.noAck)
        if consume.noWait {
            channel.consumers[consume.consumerTag] = consumer
        } else {
            channel.pendingConsumers.append(consumer)
        }
        updateSubscription(of: consumer) { subscription in
            subscription.lastStarted = now
            subscription.active += 1
            if consume.noAck {
                subscription.isAutoAck = true
            } else if !channel.hasPrefetch {
                subscription.lacksPrefetch = true
            }
        }
    }

    private mutating func updateSubscription(
        of consumer: Consumer, _ change: (inout ClientActivity.Subscription) -> Void
    ) {
        guard activity.subscriptions[consumer.queue] != nil || activity.subscriptions.count < Self.queueLimit else {
            return
        }
        change(&activity.subscriptions[consumer.queue, default: ClientActivity.Subscription()])
    }

    private mutating func unsubscribe(_ consumer: Consumer?) {
        if let consumer { activity.subscriptions[consumer.queue]?.active -= 1 }
    }

    private mutating func settle(_ tag: UInt64, multiple: Bool, on channel: Channel) {
        channel.unacknowledged.settle(tag, multiple: multiple) {
            activity.unacknowledged -= 1
            activity.acknowledged += 1
        }
    }

    /// Ends a closing channel's consumers and open counts. The ledger still gets any confirms that follow.
    private mutating func release(_ channel: Channel) {
        for consumer in channel.consumers.values + channel.pendingConsumers { unsubscribe(consumer) }
        activity.unconfirmed -= channel.unconfirmed.count
        activity.unacknowledged -= channel.unacknowledged.count
        (channel.consumers, channel.pendingConsumers) = ([:], [])
        (channel.unconfirmed, channel.unacknowledged) = (UnsettledTags(), UnsettledTags())
    }

    private mutating func remove(_ number: UInt16, at now: Double) {
        channels.removeValue(forKey: number)?.messages?.close(isByFault: isDisturbed, isOrderly: true, at: now)
    }

    private mutating func recordMessageTime(at now: Double) {
        activity.firstMessage = activity.firstMessage ?? now
        activity.lastMessage = now
    }
}

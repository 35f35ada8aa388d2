import AMQP

/// Follows the methods of one AMQP 0-9-1 connection, and counts what the client does.
package struct AMQPObserver {
    private struct Consumer {
        /// A key of `ClientActivity.subscriptions`.
        let queue: String
        let name: String
        /// The queue's index in the ledger.
        let index: Int?
        let isAutoAck: Bool
    }

    private final class Channel {
        var confirms = false
        var isTransactional = false
        var hasPrefetch = false
        var unconfirmed = UnsettledTags<Void>()
        /// The value is the queue's index in the ledger, or -1.
        var unacknowledged = UnsettledTags<Int32>()
        var messages = ChannelMessages()
        var hasSettled = false
        /// Keys of `ClientActivity.subscriptions`.
        var queuesWithUnacked: Set<String> = []
        var consumers: [String: Consumer] = [:]
        var pendingConsumers: [Consumer] = []
        var lastGet: Consumer?
        /// The queue that an empty name stands for.
        var lastDeclared = ""
    }

    private static let queueLimit = 10_000
    private static let directReplyQueue = "amq.rabbitmq.reply-to"

    var activity = ClientActivity()
    package private(set) var supportsBlockedNotifications = false
    /// Whether the node sent `connection.close` first. The client may still be the first to close its socket.
    package private(set) var isClosedByNode = false
    /// A larger frame is passed on at once, so that the node can refuse it.
    private(set) var frameLimit: UInt32 = 128 << 10
    /// Whether the client has sent `connection.close`, or waits for the reply to a channel close or a consumer cancel.
    package var isClosing: Bool { hasSentClose || isShuttingDown }

    private let ledger: MessageLedger?
    private let connection: Int
    private var channels: [UInt16: Channel] = [:]
    private var temporaryQueues: Set<String> = []
    private var hasSentClose = false
    private var isShuttingDown = false
    private var hasAskedForConfirm = false
    private var client = 0

    init(ledger: MessageLedger?, connection: Int) {
        self.ledger = ledger
        self.connection = connection
    }

    private mutating func channel(_ number: UInt16) -> Channel {
        if let known = channels[number] { return known }
        let channel = Channel()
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
        switch method {
        case .connectionOpen(let open): activity.virtualHost = open.virtualHost
        case .connectionStartOk(let start): identify(start.clientProperties)
        case .connectionTuneOk(let tune):
            activity.heartbeat = Int(tune.heartbeat)
            frameLimit = min(tune.frameMax == 0 ? .max : tune.frameMax, 16 << 20)
        case .connectionClose: hasSentClose = !isClosedByNode
        case .channelClose:
            // The node drops a transaction that the client leaves open.
            if let ledger, channel.isTransactional { channel.messages.rollBack(to: ledger) }
            release(channel, at: now)
            isShuttingDown = true
        case .channelCloseOk: remove(number, at: now)
        case .txCommit: channel.messages.beginCommit()
        case .txRollback: if let ledger { channel.messages.rollBack(to: ledger) }
        case .exchangeDeclare(let declare): if Self.isCeleryBroadcast(declare.exchange) { activity.isCelery = true }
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
        case .basicGet(let get): channel.lastGet = consumer(of: get.queue, on: channel, isAutoAck: get.noAck)
        case .basicAck(let ack): settle(ack.deliveryTag, multiple: ack.multiple, removes: true, on: channel, isLost)
        case .basicNack(let nack):
            settle(nack.deliveryTag, multiple: nack.multiple, removes: !nack.requeue, on: channel, isLost)
        case .basicReject(let reject):
            settle(reject.deliveryTag, multiple: false, removes: !reject.requeue, on: channel, isLost)
        case .basicRecover: settle(0, multiple: true, removes: false, on: channel, false)
        default: break
        }
    }

    mutating func nodeSent(_ method: Method, on number: UInt16, isLost: Bool, at now: Double) {
        let channel = channel(number)
        if let ledger { reportToLedger(method, on: channel, in: ledger, at: now) }
        func deliver(_ tag: UInt64, to consumer: Consumer?, isRedelivered: Bool) {
            let isAtRisk = consumer?.isAutoAck == true && consumer?.queue != ClientActivity.temporaryQueues
            guard !isLost else {
                activity.lostDeliveries += isAtRisk ? 1 : 0
                return
            }
            activity.delivered += 1
            activity.redelivered += isRedelivered ? 1 : 0
            activity.autoAcknowledged += isAtRisk ? 1 : 0
            recordMessageTime(at: now)
            guard let consumer, !consumer.isAutoAck else { return }
            if channel.unacknowledged.count == 0 || !channel.hasSettled {
                recordUnackedDelivery(by: consumer, on: channel, at: now)
            }
            channel.unacknowledged.insert(Int32(consumer.index ?? -1), at: tag)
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
        case .connectionClose: isClosedByNode = !hasSentClose
        case .basicAck(let ack): confirm(ack.deliveryTag, multiple: ack.multiple)
        case .basicNack(let nack): confirm(nack.deliveryTag, multiple: nack.multiple)
        case .txCommitOk: recordMessageTime(at: now)
        case .basicConsumeOk(let ok) where !channel.pendingConsumers.isEmpty:
            channel.consumers[ok.consumerTag] = channel.pendingConsumers.removeFirst()
        case .basicCancel(let cancel): unsubscribe(channel.consumers.removeValue(forKey: cancel.consumerTag))
        case .channelClose: release(channel, at: now)
        case .queueDeclareOk(let ok): channel.lastDeclared = ok.queue
        case .basicCancelOk: isShuttingDown = false
        case .channelCloseOk:
            isShuttingDown = false
            remove(number, at: now)
        default: break
        }
    }

    private func reportToLedger(_ method: Method, on channel: Channel, in ledger: MessageLedger, at now: Double) {
        func deliver(to consumer: Consumer?, exchange: String, key: String) {
            let route = ledger.route(in: activity.virtualHost, exchange: exchange, key: key)
            channel.messages.beginDelivery(by: route)
            guard let queue = consumer?.index else { return }
            ledger.delivered(from: queue, by: route)
            if consumer?.isAutoAck == true { ledger.acknowledged(in: queue) }
        }
        switch method {
        case .basicDeliver(let arguments):
            deliver(
                to: channel.consumers[arguments.consumerTag], exchange: arguments.exchange, key: arguments.routingKey)
        case .basicGetOk(let getOk): deliver(to: channel.lastGet, exchange: getOk.exchange, key: getOk.routingKey)
        case .basicAck(let ack): channel.messages.confirm(ack.deliveryTag, multiple: ack.multiple, to: ledger)
        case .basicNack(let nack):
            channel.messages.refuse(nack.deliveryTag, multiple: nack.multiple, to: ledger, at: now)
        case .basicReturn(let arguments):
            ledger.route(in: activity.virtualHost, exchange: arguments.exchange, key: arguments.routingKey).map(
                ledger.returned)
        case .txCommitOk: channel.messages.endCommit(to: ledger)
        default: break
        }
    }

    mutating func content(_ frame: Frame, _ payload: UnsafeRawBufferPointer, isFromClient: Bool, isLost: Bool) {
        guard let ledger, let channel = channels[frame.channel] else { return }
        guard isFromClient else { return channel.messages.nodeSent(frame.type, payload, to: ledger) }
        channel.messages.clientSent(frame.type, payload, isLost: isLost, to: ledger)
        guard frame.type == .header, activity.published == 1, let header = try? ContentHeader(payload: payload),
            let headers = (try? BasicProperties(decoding: header.properties))?.headers
        else { return }
        if headers["task"] != nil && headers["lang"] != nil { activity.isCelery = true }
    }

    /// Call when the connection has ended.
    ///
    /// - Parameter wasKilledOnPurpose: the client was killed on purpose, so it could not resend.
    mutating func end(wasKilledOnPurpose: Bool, at now: Double) {
        for (number, channel) in channels {
            if let ledger, wasKilledOnPurpose { channel.messages.rollBack(to: ledger) }
            remove(number, at: now)
        }
    }

    private static func isCeleryBroadcast(_ exchange: String) -> Bool {
        exchange == "celeryev" || exchange.hasSuffix(".pidbox")
    }

    private mutating func recordUnackedDelivery(by consumer: Consumer, on channel: Channel, at now: Double) {
        if let subscription = activity.subscriptions[consumer.queue], subscription.heldSince == nil {
            activity.subscriptions[consumer.queue]?.heldSince = now
            channel.queuesWithUnacked.insert(consumer.queue)
        }
        if temporaryQueues.contains(consumer.name) && activity.temporaryWorkQueues.count < 16 {
            activity.temporaryWorkQueues.insert(consumer.name)
        }
    }

    private mutating func identify(_ properties: FieldTable) {
        func text(_ key: String) -> String? {
            properties[key]?.text.flatMap { $0.isEmpty ? nil : String($0.prefix(200)) }
        }
        activity.name = text("connection_name")
        // RabbitMQ's own libraries differ only in their platforms.
        let platform = text("product") == "RabbitMQ" ? text("platform") : nil
        activity.library = platform.map { "RabbitMQ \($0) client" } ?? text("product")
        client = (activity.name ?? activity.library).hashValue
        supportsBlockedNotifications = properties["capabilities"]?.table?["connection.blocked"]?.boolean == true
    }

    private func consumer(of name: String, on channel: Channel, isAutoAck: Bool) -> Consumer {
        let queue = name.isEmpty ? channel.lastDeclared : name
        let isTemporary =
            queue.hasPrefix("amq.gen-") || queue == Self.directReplyQueue || temporaryQueues.contains(queue)
        return Consumer(
            queue: isTemporary ? ClientActivity.temporaryQueues : queue, name: queue,
            index: ledger?.queue(in: activity.virtualHost, name: queue), isAutoAck: isAutoAck)
    }

    private mutating func published(_ publish: BasicPublish, on channel: Channel, isLost: Bool, at now: Double) {
        activity.published += 1
        activity.lastPublish = now
        let isBroadcast = Self.isCeleryBroadcast(publish.exchange)
        let isReply = publish.routingKey.hasPrefix(Self.directReplyQueue)
        let route =
            isBroadcast || isReply
            ? nil : ledger?.route(in: activity.virtualHost, exchange: publish.exchange, key: publish.routingKey)
        // aio-pika gives each attempt a new ID.
        let applicationChoosesIDs = activity.library != "aiormq"
        channel.messages.beginPublish(
            route.map {
                .init(
                    connection: connection, client: client, route: $0, applicationChoosesIDs: applicationChoosesIDs,
                    isDiscarded: isLost)
            },
            expectsAnswer: channel.confirms || channel.isTransactional)
        if isBroadcast {
            activity.broadcasts += 1
        } else if !publish.mandatory && activity.uncheckedExchanges.count < 16 {
            activity.uncheckedExchanges.insert(publish.exchange)
        }
        if channel.confirms {
            channel.unconfirmed.insert((), at: channel.unconfirmed.highest + 1)
            activity.unconfirmed += 1
        }
        guard !channel.confirms, !channel.isTransactional else {
            hasAskedForConfirm = true
            return
        }
        guard !isReply else { return }
        activity.publishedWithoutConfirms += 1
        if isLost { activity.lostPublishes += 1 } else { recordMessageTime(at: now) }
    }

    private mutating func handleConsume(_ consume: BasicConsume, on channel: Channel, at now: Double) {
        let consumer = consumer(of: consume.queue, on: channel, isAutoAck: consume.noAck)
        channel.hasSettled = false
        if consume.noWait {
            channel.consumers[consume.consumerTag] = consumer
        } else {
            channel.pendingConsumers.append(consumer)
        }
        let known = activity.subscriptions[consumer.queue]
        guard known != nil || activity.subscriptions.count < Self.queueLimit else { return }
        var subscription = known ?? ClientActivity.Subscription()
        subscription.lastStarted = now
        subscription.active += 1
        if consume.noAck {
            subscription.isAutoAck = true
        } else if !channel.hasPrefetch {
            subscription.lacksPrefetch = true
        }
        activity.subscriptions[consumer.queue] = subscription
    }

    private mutating func unsubscribe(_ consumer: Consumer?) {
        if let consumer { activity.subscriptions[consumer.queue]?.active -= 1 }
    }

    private mutating func settle(_ tag: UInt64, multiple: Bool, removes: Bool, on channel: Channel, _ isLost: Bool) {
        if !channel.hasSettled {
            channel.hasSettled = true
            for consumer in channel.consumers.values { activity.subscriptions[consumer.queue]?.hasSettled = true }
        }
        guard !isLost else { return }
        channel.unacknowledged.settle(tag, multiple: multiple) { queue in
            activity.unacknowledged -= 1
            activity.acknowledged += 1
            if removes && queue >= 0 { ledger?.acknowledged(in: Int(queue)) }
        }
    }

    /// Ends a closing channel's consumers and open counts. The ledger still gets any confirms that follow.
    private mutating func release(_ channel: Channel, at now: Double) {
        while let queue = channel.queuesWithUnacked.popFirst() {
            let since = activity.subscriptions[queue]?.heldSince.take() ?? now
            activity.subscriptions[queue]?.heldEarlier += now - since
        }
        for consumer in channel.consumers.values + channel.pendingConsumers { unsubscribe(consumer) }
        activity.unconfirmed -= channel.unconfirmed.count
        activity.unacknowledged -= channel.unacknowledged.count
        (channel.consumers, channel.pendingConsumers) = ([:], [])
        (channel.unconfirmed, channel.unacknowledged) = (UnsettledTags(), UnsettledTags())
    }

    private mutating func remove(_ number: UInt16, at now: Double) {
        guard let channel = channels.removeValue(forKey: number), let ledger else { return }
        channel.messages.close(to: ledger, at: now)
    }

    private mutating func recordMessageTime(at now: Double) {
        activity.firstMessage = activity.firstMessage ?? now
        activity.lastMessage = now
    }
}

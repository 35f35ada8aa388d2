import AMQP

/// Follows the methods of one AMQP 0-9-1 connection, and counts what the client does.
struct AMQPObserver {
    /// Publishes that await their confirms, or deliveries that await their acknowledgements.
    private struct OpenTags {
        private var open: Set<UInt64> = []
        private var lowest: UInt64 = 1
        private(set) var highest: UInt64 = 0

        var count: Int { open.count }

        mutating func insert(_ tag: UInt64) {
            if open.isEmpty { lowest = tag }
            open.insert(tag)
            highest = tag
        }

        /// - Returns: how many were open.
        mutating func settle(_ tag: UInt64, multiple: Bool) -> Int {
            guard multiple else { return open.remove(tag) == nil ? 0 : 1 }
            let before = count
            let last = tag == 0 ? highest : min(tag, highest)
            guard lowest <= last else { return 0 }
            if last - lowest > count {
                open = open.filter { $0 > last }
            } else {
                for tag in lowest...last { open.remove(tag) }
            }
            lowest = last
            return before - count
        }
    }

    private struct Consumer {
        /// A key of `ClientActivity.subscriptions`.
        let queue: String
        let isAutoAck: Bool
    }

    private struct Channel {
        var confirms = false
        var isTransactional = false
        var hasPrefetch = false
        var unconfirmed = OpenTags()
        var unacknowledged = OpenTags()
        var consumers: [String: Consumer] = [:]
        /// Those that wait for their tags.
        var starting: [Consumer] = []
        var lastGet: Consumer?
        /// The queue that an empty name stands for.
        var lastDeclared = ""
    }

    /// Names beyond this number are not remembered.
    private static let queueLimit = 10_000
    private static let directReplies = "amq.rabbitmq.reply-to"

    var activity = ClientActivity()
    private(set) var understandsBlocked = false
    /// Whether the node sent `connection.close` first. The client may still be the first to close its socket.
    private(set) var isClosedByNode = false
    /// A larger frame is passed on at once, so that the node can refuse it.
    private(set) var frameLimit: UInt32 = 128 << 10
    /// Whether the client has asked to close the connection, or waits for one of the steps that lead up to that.
    var isClosing: Bool { hasSentClose || isWindingUp }

    private var channels: [UInt16: Channel] = [:]
    private var temporaryQueues: Set<String> = []
    private var hasSentClose = false
    private var isWindingUp = false
    private var hasAskedForConfirm = false

    /// Whether a loss should begin with this method. Confirms and acknowledgements matter most, where there are any.
    func beginsLoss(_ method: Method) -> Bool {
        switch method {
        case .basicAck, .basicNack, .basicReject, .txCommitOk: true
        case .basicPublish: activity.acknowledged + activity.unacknowledged == 0
        case .basicDeliver, .basicGetOk: !hasAskedForConfirm
        default: false
        }
    }

    mutating func clientSent(_ method: Method, on number: UInt16, isLost: Bool, at now: Double) {
        var channel = channels.removeValue(forKey: number) ?? Channel()
        defer { channels[number] = channel }
        switch method {
        case .connectionStartOk(let start): identify(start.clientProperties)
        case .connectionTuneOk(let tune):
            activity.heartbeat = Int(tune.heartbeat)
            frameLimit = min(tune.frameMax == 0 ? .max : tune.frameMax, 16 << 20)
        case .connectionClose: hasSentClose = !isClosedByNode
        case .channelClose:
            close(&channel)
            isWindingUp = true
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
        case .basicPublish(let publish): published(publish, on: &channel, isLost: isLost, at: now)
        case .basicConsume(let consume): subscribed(consume, on: &channel, at: now)
        case .basicCancel(let cancel):
            unsubscribe(channel.consumers[cancel.consumerTag])
            channel.consumers[cancel.consumerTag] = nil
            isWindingUp = !cancel.noWait
        case .basicGet(let get): channel.lastGet = Consumer(queue: key(of: get.queue, channel), isAutoAck: get.noAck)
        case .basicAck(let ack) where !isLost: settle(ack.deliveryTag, multiple: ack.multiple, on: &channel)
        case .basicNack(let nack) where !isLost: settle(nack.deliveryTag, multiple: nack.multiple, on: &channel)
        case .basicReject(let reject) where !isLost: settle(reject.deliveryTag, multiple: false, on: &channel)
        case .basicRecover: settle(0, multiple: true, on: &channel)
        default: break
        }
    }

    mutating func nodeSent(_ method: Method, on number: UInt16, isLost: Bool, at now: Double) {
        var channel = channels.removeValue(forKey: number) ?? Channel()
        defer { channels[number] = channel }
        func deliver(_ tag: UInt64, to consumer: Consumer?, isAgain: Bool) {
            let isAtRisk = consumer?.isAutoAck == true && consumer?.queue != ClientActivity.temporaryQueues
            guard !isLost else { return activity.lostDeliveries += isAtRisk ? 1 : 0 }
            activity.delivered += 1
            activity.redelivered += isAgain ? 1 : 0
            activity.autoAcknowledged += isAtRisk ? 1 : 0
            noteMessage(at: now)
            guard consumer?.isAutoAck == false else { return }
            channel.unacknowledged.insert(tag)
            activity.unacknowledged += 1
            activity.mostUnacknowledged = max(activity.mostUnacknowledged, activity.unacknowledged)
        }
        func confirm(_ tag: UInt64, multiple: Bool) {
            activity.unconfirmed -= channel.unconfirmed.settle(tag, multiple: multiple)
            noteMessage(at: now)
        }
        switch method {
        case .basicDeliver(let it):
            deliver(it.deliveryTag, to: channel.consumers[it.consumerTag], isAgain: it.redelivered)
        case .basicGetOk(let got): deliver(got.deliveryTag, to: channel.lastGet, isAgain: got.redelivered)
        case _ where isLost: break
        case .connectionOpenOk: activity.opened = now
        case .connectionClose: isClosedByNode = !hasSentClose
        case .basicAck(let ack): confirm(ack.deliveryTag, multiple: ack.multiple)
        case .basicNack(let nack): confirm(nack.deliveryTag, multiple: nack.multiple)
        case .txCommitOk: noteMessage(at: now)
        case .basicConsumeOk(let ok) where !channel.starting.isEmpty:
            channel.consumers[ok.consumerTag] = channel.starting.removeFirst()
        case .basicCancel(let cancel): unsubscribe(channel.consumers.removeValue(forKey: cancel.consumerTag))
        case .channelClose: close(&channel)
        case .basicCancelOk, .channelCloseOk: isWindingUp = false
        default: break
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
        understandsBlocked = properties["capabilities"]?.table?["connection.blocked"]?.boolean == true
    }

    private func key(of name: String, _ channel: Channel) -> String {
        let queue = name.isEmpty ? channel.lastDeclared : name
        let isTemporary = queue.hasPrefix("amq.gen-") || queue == Self.directReplies || temporaryQueues.contains(queue)
        return isTemporary ? ClientActivity.temporaryQueues : queue
    }

    private mutating func published(_ publish: BasicPublish, on channel: inout Channel, isLost: Bool, at now: Double) {
        activity.published += 1
        if !publish.mandatory && activity.uncheckedExchanges.count < 16 {
            activity.uncheckedExchanges.insert(publish.exchange)
        }
        if channel.confirms {
            channel.unconfirmed.insert(channel.unconfirmed.highest + 1)
            activity.unconfirmed += 1
        }
        guard !channel.confirms, !channel.isTransactional else { return hasAskedForConfirm = true }
        guard !publish.routingKey.hasPrefix(Self.directReplies) else { return }
        activity.publishedWithoutConfirms += 1
        if isLost { activity.lostPublishes += 1 } else { noteMessage(at: now) }
    }

    private mutating func subscribed(_ consume: BasicConsume, on channel: inout Channel, at now: Double) {
        let consumer = Consumer(queue: key(of: consume.queue, channel), isAutoAck: consume.noAck)
        if consume.noWait {
            channel.consumers[consume.consumerTag] = consumer
        } else {
            channel.starting.append(consumer)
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

    private mutating func settle(_ tag: UInt64, multiple: Bool, on channel: inout Channel) {
        let count = channel.unacknowledged.settle(tag, multiple: multiple)
        activity.unacknowledged -= count
        activity.acknowledged += count
    }

    private mutating func close(_ channel: inout Channel) {
        for consumer in channel.consumers.values + channel.starting { unsubscribe(consumer) }
        activity.unconfirmed -= channel.unconfirmed.count
        activity.unacknowledged -= channel.unacknowledged.count
        channel = Channel()
    }

    private mutating func noteMessage(at now: Double) {
        activity.firstMessage = activity.firstMessage ?? now
        activity.lastMessage = now
    }
}

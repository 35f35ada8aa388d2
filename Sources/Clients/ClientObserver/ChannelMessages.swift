import AMQP

/// Reports the messages of one channel to a ``MessageLedger``. It sees all frames from the node, including those that a
/// fault hides from the client.
struct ChannelMessages {
    private typealias Receiver = DeliveryLedger.Receiver

    /// What the next content from the node is.
    private enum Arrival {
        case delivery(Receiver, tag: UInt64, isRedelivered: Bool)
        case returned(route: Int)
    }

    private let ledger: MessageLedger
    private let vhost: String
    private let connection: Int
    private let client: Int
    /// aio-pika gives each attempt a new ID.
    private let applicationChoosesIDs: Bool
    private var book: LedgerBook { ledger.book }

    private var expectsAnswers = false
    private var isTransactional = false
    /// The number of publishes so far that expect a confirm or a commit.
    private var count: UInt64 = 0
    private var unanswered = UnsettledTags<PublishLedger.Publish>()
    private var lastPublishInCommit: UInt64 = 0
    private var lastPublishTime = 0.0
    /// Whether the channel has given jobs back. An open transaction may have held their results.
    private var hasAbandoned = false
    /// The bodies that were returned, and whose confirms will follow.
    private var returnedBodies: [Int: Int] = [:]
    private var currentPublish: (publish: PublishLedger.Publish, reader: ContentReader)?
    private var currentArrival: (arrival: Arrival, reader: ContentReader)?

    private var consumers: [String: Receiver] = [:]
    private var pendingConsumers: [Receiver] = []
    private var lastGet: Receiver?
    private var held = UnsettledTags<DeliveryLedger.Delivery>()
    private var uncommitted: [(delivery: DeliveryLedger.Delivery, settlement: DeliveryLedger.Settlement)] = []
    /// The declaration that awaits its answer.
    private var declaration: QueueDeclare?
    /// The queue that the last request named.
    private var lastQueue: Int?
    /// The queue that the channel last got a message from.
    private var lastSource: Int?

    init(_ ledger: MessageLedger, _ activity: ClientActivity, connection: Int) {
        (self.ledger, self.connection, vhost) = (ledger, connection, activity.virtualHost)
        client = ledger.book.client(named: activity.name ?? activity.library ?? "AMQP client")
        applicationChoosesIDs = activity.library != "aiormq"
    }

    // MARK: From the client

    /// - Parameter isByFault: whether a fault affects the connection, and so explains what the client leaves undone.
    mutating func clientSent(_ method: Method, isLost: Bool, isByFault: Bool, at now: Double) {
        switch method {
        case .basicPublish(let publish):
            if expectsAnswers { count += 1 }
            lastPublishTime = now
            currentPublish = book.route(in: vhost, exchange: publish.exchange, key: publish.routingKey).map {
                (self.publish(by: $0, isDiscarded: isLost), ContentReader(route: $0, findsTerms: true))
            }
        case .confirmSelect: expectsAnswers = true
        case .txSelect: (expectsAnswers, isTransactional) = (true, true)
        case .txRollback: rollBack()
        case _ where isLost: break
        case .txCommit:
            lastPublishInCommit = count
            for (delivery, settlement) in uncommitted { ledger.deliveries.settle(delivery, settlement, at: now) }
            uncommitted = []
        case .basicAck(let ack): settle(ack.deliveryTag, multiple: ack.multiple, .acknowledge, at: now)
        case .basicNack(let nack):
            settle(nack.deliveryTag, multiple: nack.multiple, nack.requeue ? .requeue : .reject, at: now)
        case .basicReject(let reject):
            settle(reject.deliveryTag, multiple: false, reject.requeue ? .requeue : .reject, at: now)
        case .basicRecover, .channelClose: abandonDeliveries(isByFault: isByFault, at: now)
        case .basicConsume(let consume):
            guard let receiver = receiver(of: consume.queue, isAutoAck: consume.noAck, isGet: false) else { break }
            if consume.noWait {
                subscribe(receiver, as: consume.consumerTag, at: now)
            } else {
                pendingConsumers.append(receiver)
            }
        case .basicCancel(let cancel):
            consumers[cancel.consumerTag]?.hasEnded = true
            // No answer follows, and only the deliveries in flight still need the consumer.
            if cancel.noWait && consumers.count > 1_000 { consumers = consumers.filter { !$0.value.hasEnded } }
        case .basicGet(let get): lastGet = receiver(of: get.queue, isAutoAck: get.noAck, isGet: true)
        case .exchangeDeclare(let declare): book.declare(declare, in: vhost)
        case .queueDeclare(let declare):
            declaration = declare
            if declare.noWait, let queue = queue(named: declare.queue) { book.declare(declare, as: queue) }
        case .queueBind(let bind): if let queue = queue(named: bind.queue) { book.bind(queue, to: bind.exchange) }
        case .queuePurge(let purge): _ = queue(named: purge.queue)
        case .queueDelete(let delete): _ = queue(named: delete.queue)
        default: break
        }
    }

    mutating func clientSent(_ type: FrameType, _ payload: UnsafeRawBufferPointer, isLost: Bool, at now: Double) {
        if isLost { currentPublish?.publish.isDiscarded = true }
        guard let fingerprint = currentPublish?.reader.read(type, payload) else { return }
        currentPublish?.publish.fingerprint = fingerprint
        ledger.deliveries.notePublish(fingerprint, on: connection, at: now)
        endPublish(at: now)
    }

    private func publish(by route: Int, isDiscarded: Bool) -> PublishLedger.Publish {
        .init(
            connection: connection, client: client, route: route, applicationChoosesIDs: applicationChoosesIDs,
            isDiscarded: isDiscarded)
    }

    private mutating func endPublish(at now: Double) {
        guard let publish = currentPublish.take()?.publish else { return }
        ledger.noteRequest(publish, at: now)
        guard ledger.publishes.published(publish, expectsAnswer: expectsAnswers, at: now) else { return }
        unanswered.insert(publish, at: count)
    }

    /// An empty name stands for the queue that was declared last.
    private mutating func queue(named name: String) -> Int? {
        if !name.isEmpty { lastQueue = book.queue(in: vhost, name: name) }
        return lastQueue
    }

    private mutating func receiver(of name: String, isAutoAck: Bool, isGet: Bool) -> Receiver? {
        guard let queue = queue(named: name) else { return nil }
        if isGet, let lastGet, lastGet.queue == queue, lastGet.isAutoAck == isAutoAck { return lastGet }
        return Receiver(client: client, connection: connection, queue: queue, isAutoAck: isAutoAck, isGet: isGet)
    }

    private mutating func subscribe(_ receiver: Receiver, as tag: String, at now: Double) {
        consumers[tag] = receiver
        book.queues[receiver.queue].wasSubscribed = true
        noteConsumer(of: receiver.queue, at: now)
    }

    private func noteConsumer(of queue: Int, at now: Double) {
        book.queues[queue].firstConsumed = book.queues[queue].firstConsumed ?? now
        book.queues[queue].lastConsumer = client
        book.queues[queue].hasExisted = true
    }

    private mutating func settle(
        _ tag: UInt64, multiple: Bool, _ settlement: DeliveryLedger.Settlement, at now: Double
    ) {
        var deliveries: [DeliveryLedger.Delivery] = []
        held.settle(tag, multiple: multiple) { deliveries.append($0) }
        if deliveries.count > 1 && settlement == .acknowledge {
            let queue = deliveries[0].receiver.queue
            book.add(.acknowledgedTogether, by: client, in: queue, count: deliveries.count - 1, example: "", at: now)
        }
        guard !isTransactional else { return uncommitted += deliveries.map { ($0, settlement) } }
        for delivery in deliveries { ledger.deliveries.settle(delivery, settlement, at: now) }
    }

    private mutating func rollBack() {
        unanswered.settle(0, multiple: true) { [ledger] _ in ledger.publishes.forget() }
        for (delivery, _) in uncommitted { held.insert(delivery, at: delivery.tag) }
        uncommitted = []
    }

    // MARK: From the node

    mutating func nodeSent(_ method: Method, isByFault: Bool, at now: Double) {
        func expect(_ arrival: (Int) -> Arrival?, exchange: String, key: String) {
            currentArrival = book.route(in: vhost, exchange: exchange, key: key).flatMap { route in
                guard let arrival = arrival(route) else { return nil }
                guard case .delivery(let receiver, _, let isRedelivered) = arrival else {
                    return (arrival, ContentReader(route: route, findsTerms: true))
                }
                book.noteDelivery(from: receiver.queue, by: route)
                if !isRedelivered { book.routes[route].firstDeliveries += 1 }
                return (arrival, ContentReader(route: route, findsTerms: false))
            }
        }
        func deliver(to receiver: Receiver?, _ tag: UInt64, _ isRedelivered: Bool, exchange: String, key: String) {
            expect(
                { _ in receiver.map { .delivery($0, tag: tag, isRedelivered: isRedelivered) } }, exchange: exchange,
                key: key)
        }
        switch method {
        case .basicDeliver(let message):
            deliver(
                to: consumers[message.consumerTag], message.deliveryTag, message.redelivered,
                exchange: message.exchange, key: message.routingKey)
        case .basicGetOk(let message):
            if let lastGet { noteConsumer(of: lastGet.queue, at: now) }
            deliver(
                to: lastGet, message.deliveryTag, message.redelivered, exchange: message.exchange,
                key: message.routingKey)
        case .basicReturn(let message): expect(Arrival.returned, exchange: message.exchange, key: message.routingKey)
        case .basicAck(let ack): answer(ack.deliveryTag, multiple: ack.multiple, isStored: true, isByFault, at: now)
        case .basicNack(let nack):
            answer(nack.deliveryTag, multiple: nack.multiple, isStored: false, isByFault, at: now)
        case .txCommitOk where lastPublishInCommit > 0:
            answer(lastPublishInCommit, multiple: true, isStored: true, isByFault, at: now)
        case .basicConsumeOk(let ok) where !pendingConsumers.isEmpty:
            subscribe(pendingConsumers.removeFirst(), as: ok.consumerTag, at: now)
        case .basicCancelOk(let ok): consumers[ok.consumerTag] = nil
        case .basicCancel(let cancel):
            // After a consumer timeout, the node has requeued the oldest delivery, and ignores its acknowledgement.
            guard let receiver = consumers.removeValue(forKey: cancel.consumerTag),
                let oldest = held.open.values.filter({ $0.receiver === receiver }).min(by: { $0.tag < $1.tag })
            else { break }
            held.settle(oldest.tag, multiple: false) { _ in }
            ledger.deliveries.abandon([oldest], isByFault: isByFault, wereBegun: true, at: now)
        case .queueDeclareOk(let ok):
            guard let queue = queue(named: ok.queue), let declaration = declaration.take() else { break }
            book.declare(declaration, as: queue)
            guard ok.consumerCount == 0 else { break }
            book.noteRedeclaration(of: queue, holding: Int(ok.messageCount), at: now)
        case .queuePurgeOk(let ok): noteRemoval(of: Int(ok.messageCount), isDeletion: false, at: now)
        case .queueDeleteOk(let ok): noteRemoval(of: Int(ok.messageCount), isDeletion: true, at: now)
        case .channelClose(let close):
            // The node's text names the queue or the exchange, except for a delivery tag.
            let isAboutDelivery = close.classID == 60 && close.methodID != 40
            if close.isCausedByClient { noteError(close.replyText, in: isAboutDelivery ? lastSource : nil, at: now) }
            abandonDeliveries(isByFault: isByFault || !close.isCausedByClient, at: now)
        default: break
        }
    }

    mutating func nodeSent(_ type: FrameType, _ payload: UnsafeRawBufferPointer, isLost: Bool, at now: Double) {
        guard let fingerprint = currentArrival?.reader.read(type, payload) else { return }
        switch currentArrival.take()?.arrival {
        case .delivery(let receiver, let tag, let isRedelivered):
            lastSource = receiver.queue
            ledger.publishes.delivered(fingerprint)
            if !isLost { ledger.noteReply(fingerprint, from: receiver.queue) }
            let delivery = ledger.deliveries.delivered(
                fingerprint, to: receiver, tag: tag, isRedelivered: isRedelivered, isLost: isLost, at: now)
            if let delivery { held.insert(delivery, at: tag) }
        case .returned(let route):
            var publish = publish(by: route, isDiscarded: false)
            publish.fingerprint = fingerprint
            if expectsAnswers { returnedBodies[fingerprint.body, default: 0] += 1 }
            ledger.publishes.returned(publish, wasAccepted: !expectsAnswers, at: now)
        case nil: break
        }
    }

    /// Removes publishes, and returns those that a return has not answered already.
    private mutating func takeUnanswered(_ tag: UInt64, multiple: Bool) -> [(UInt64, PublishLedger.Publish)] {
        var publishes: [(UInt64, PublishLedger.Publish)] = []
        unanswered.settleWithTags(tag, multiple: multiple) { publishes.append(($0, $1)) }
        guard !returnedBodies.isEmpty else { return publishes }
        return publishes.filter { _, publish in
            guard let body = publish.fingerprint?.body, let count = returnedBodies[body] else { return true }
            returnedBodies[body] = count > 1 ? count - 1 : nil
            ledger.publishes.forget()
            return false
        }
    }

    private mutating func answer(_ tag: UInt64, multiple: Bool, isStored: Bool, _ isByFault: Bool, at now: Double) {
        for (_, publish) in takeUnanswered(tag, multiple: multiple) {
            if isStored {
                ledger.publishes.confirmed(publish, isHidden: isByFault, at: now)
            } else {
                ledger.publishes.refused(publish, at: now)
            }
        }
    }

    private func noteRemoval(of count: Int, isDeletion: Bool, at now: Double) {
        guard let queue = lastQueue else { return }
        if isDeletion { book.queues[queue].deleted += count } else { book.queues[queue].purged += count }
        if isDeletion { book.queues[queue].wasDeleted = true }
        book.add(.removed, by: client, in: queue, on: connection, count: count, example: "", at: now)
    }

    func noteError(_ text: String, in queue: Int? = nil, at now: Double) {
        book.add(.error, by: client, in: queue, example: text, at: now)
    }

    // MARK: Ending

    private mutating func abandonDeliveries(isByFault: Bool, at now: Double) {
        ledger.deliveries.abandon(held.open.values + uncommitted.map(\.delivery), isByFault: isByFault, at: now)
        if held.count + uncommitted.count > 0 { hasAbandoned = true }
        (held, uncommitted) = (UnsettledTags(), [])
    }

    /// - Parameter wasKilledOnPurpose: the client was killed on purpose, so it could not resend.
    mutating func close(isByFault: Bool, isOrderly: Bool, wasKilledOnPurpose: Bool = false, at now: Double) {
        currentPublish?.publish.isDiscarded = true
        endPublish(at: now)
        if wasKilledOnPurpose { rollBack() }
        for receiver in consumers.values { receiver.hasEnded = true }
        for receiver in consumers.values
        where isByFault && !receiver.isAutoAck && book.queues[receiver.queue].isSubscriber {
            book.add(.unsubscribed, by: client, in: receiver.queue, example: "", at: now)
        }
        abandonDeliveries(isByFault: isByFault || wasKilledOnPurpose, at: now)
        let lacksCommit = isTransactional && !isByFault && !hasAbandoned && (isOrderly || now > lastPublishTime + 2)
        let publishes = takeUnanswered(0, multiple: true).map { tag, publish in
            var publish = publish
            // The node drops a transaction that the client leaves open.
            if isTransactional && tag > lastPublishInCommit { publish.isDiscarded = true }
            return publish
        }
        if !publishes.isEmpty {
            ledger.publishes.abandon(publishes, isByFault: isByFault, lacksCommit: lacksCommit, at: now)
        }
    }
}

extension ChannelClose {
    /// Whether the error is a mistake in every program. A client may probe for a queue or a lock, and a fault may undo
    /// its transaction.
    fileprivate var isCausedByClient: Bool {
        switch (replyCode, classID, methodID) {
        case (406, 60, 80), (406, 60, 90), (406, 60, 120): true  // An unknown delivery tag
        case (406, 50, 10), (406, 40, 10): true  // A declaration with other arguments
        case (403, 60, 40), (404, 60, 40), (406, 60, 40): true  // A publish that is not possible
        default: false
        }
    }
}

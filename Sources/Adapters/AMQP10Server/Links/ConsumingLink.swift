import AMQP
import AMQP10
import Gateway
import Messages
import Primitives
import QuorumQueue

class ConsumingLink: OutgoingLink, Subscriber, CreditObserver {
    private static let outcomes = ["accepted", "rejected", "released", "modified"].map { "amqp:\($0):list" }

    final private(set) var subscription: Subscription?
    private var isSettled: Bool { request.senderSettleMode == .settled }

    // MARK: Attaching

    override func start() throws(AMQP10Error) {
        let filters = try parseFilters()
        try filters.refuseSelector()
        try filters.refuseNoLocal()
        guard var source = request.source else { throw AMQP10Error(.notFound, "the link has no source") }
        guard !source.terminus.isDynamic else {
            return declareTemporaryQueue { [self] name in
                source.terminus.address = AMQP10Address.text(ofQueue: name)
                consume(name, source, filters)
            }
        }
        switch try parse(source.terminus) {
        case .queue(let name)?: consume(name, source, filters)
        case .declaredQueue(let name)?: declareIfMissing(name) { [self] in consume(name, source, filters) }
        default: throw AMQP10Error(.invalidField, "the address of a source must name a queue, as in '/queues/NAME'")
        }
    }

    private func consume(_ queue: String, _ source: SourceTerminus, _ filters: SourceFilters) {
        subscribe(to: queue, filters) { [self] refusal in
            if let refusal { return fail(AMQP10Error(refusal)) }
            guard subscription?.readsLog == true || source.distributionMode != "copy" else {
                return fail(AMQP10Error(.notImplemented, "a queue without a history cannot be browsed from an offset"))
            }
            accept(source.terminus, filters, keepsMessages: false)
        }
    }

    /// Becomes a consumer of a queue. It gets no messages before `accept`.
    final func subscribe(
        to queue: String, _ filters: SourceFilters, isExclusive: Bool = false, _ done: @escaping (Refusal?) -> Void
    ) {
        let table = session.channel.subscriptions
        // Operators see the link's name as the consumer tag, where that is possible.
        let isNameValidTag = request.name.utf8.count <= 255 && table[request.name] == nil
        var options = SubscriptionOptions(
            tag: isNameValidTag ? request.name : "", acknowledgement: isSettled ? .automatic : .individual)
        options.usesCredit = true
        options.readsAMQP10 = true
        options.supportsCancellation = true
        options.arguments = filters.arguments
        options.filter = filters.messageFilter
        options.isExclusive = isExclusive
        for (property, argument) in [
            ("rabbitmq:priority", "x-priority"), ("rabbitmq:consumer-timeout", "x-consumer-timeout"),
        ] {
            options.arguments[argument] = request.extensions.properties[key: property].map { FieldValue(amqp10: $0) }
        }
        if case .ulong(let knownStreamID)? = request.extensions.properties[key: StreamStart.streamProperty] {
            options.knownStream = knownStreamID
        }
        if case .long(let link)? = request.extensions.properties[key: StreamStart.linkProperty] {
            options.link = UInt64(bitPattern: link)
        }
        let subscribe = { [self, options] (operations: Operations, answer: @escaping Operations.Answer<Subscription>) in
            operations.subscribe(to: queue, options, for: self) { [self] result in
                // The link may have ended while the queue's answer was on its way.
                if hasEnded, !session.hasEnded, case .success(let lateSubscription) = result {
                    table.release(lateSubscription, keeping: [])
                }
                answer(result)
            }
        }
        perform(subscribe) { [self] result in
            switch result {
            case .success(let subscription):
                self.subscription = subscription
                subscription.credit?.observer = self
                subscription.credit?.gate = session.outbox.gate
                done(nil)
            case .failure(let refusal): done(refusal)
            }
        }
    }

    /// Attaches the link, after `subscribe` has succeeded.
    ///
    /// - Parameter keepsMessages: whether other subscribers of the address get the link's messages too.
    final func accept(_ terminus: Terminus, _ filters: SourceFilters, keepsMessages: Bool) {
        let readsLog = subscription?.readsLog == true
        var effectiveSource = SourceTerminus(terminus)
        effectiveSource.defaultOutcome = .released
        effectiveSource.outcomes = ConsumingLink.outcomes
        effectiveSource.distributionMode = readsLog || keepsMessages ? "copy" : "move"
        effectiveSource.filters = filters.jmsFilters + (readsLog ? filters.streamFilters : [])
        accept(effectiveSource, isSettled: isSettled, properties: subscription?.streamStart?.linkProperties ?? [])
    }

    override func didEnd() {
        super.didEnd()
        guard let subscription = subscription.take(), !session.hasEnded else { return }
        session.transactions.release(subscription)
    }

    func subscriptionEnded(_ subscription: Subscription, _ reason: SubscriptionEnd) {
        let queue = "queue '\(subscription.queue)'"
        switch reason {
        case .endedByQueue: fail(AMQP10Error(.resourceDeleted, "\(queue) was deleted"))
        case .permissionRevoked: fail(AMQP10Error(.unauthorizedAccess, "the user may no longer read \(queue)"))
        case .timedOut: fail(AMQP10Error(.detachForced, "a message from \(queue) was not settled in time"))
        case .unreadable(let text): fail(AMQP10Error(.notImplemented, text))
        case .exceedsSizeLimit(let size):
            fail(AMQP10Error(.messageSizeExceeded, "the next message of \(queue) has \(size) bytes"))
        }
    }

    // MARK: Flow control

    override func creditChanged() { subscription?.credit?.grant(UInt64(allowance.remaining), drains: drains) }

    override var flowProperties: [AMQP10Value.Pair] {
        subscription?.credit?.isActive.map { [.init(.symbol("rabbitmq:active"), .boolean($0))] } ?? []
    }

    func drained(available: UInt64?) { finishDrain(available: available) }

    func activityChanged(isActive: Bool) { sendFlow() }

    // MARK: Delivering

    final func deliver(_ run: inout DeliveryRun) {
        let writer = session.connection.writer
        let isFirst = !run.deliveryRecord.redelivered
        let failures = run.deliveryRecord.unsuccessfulCount
        let isSettled = isSettled
        let sizeLimit = request.maximumMessageSize == 0 ? Int.max : Int(clamping: request.maximumMessageSize)
        while true {
            let tag = run.nextStored(sizeLimit: sizeLimit) { message in
                writer.resetScratch()
                message.appendAMQP10(isFirstDelivery: isFirst, failures: failures, to: &writer.scratch)
                return writer.scratch.count
            }
            guard let tag else { return writer.resetScratch() }
            writer.scratch.withUnsafeBytes { send($0, tag: tag, isSettled: isSettled) }
        }
    }
}

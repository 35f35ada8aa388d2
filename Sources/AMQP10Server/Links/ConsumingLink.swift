import AMQP
import AMQP10
import Gateway
import Messages
import Primitives
import QuorumQueue
import Topology

/// A link on which the client consumes from a queue or a stream.
final class ConsumingLink: OutgoingLink, Subscriber, CreditObserver {
    private static let outcomes = ["accepted", "rejected", "released", "modified"].map { "amqp:\($0):list" }

    private(set) var subscription: Subscription?
    private var isSettled: Bool { request.senderSettleMode == .settled }

    // MARK: Attaching

    override func start() throws(AMQP10Error) {
        guard var source = request.source else { throw AMQP10Error(.notFound, "the link has no source") }
        let filters = try SourceFilters(source.filters)
        guard !source.terminus.isDynamic else {
            return declareOwnQueue { [self] name in
                source.terminus.address = Address.text(ofQueue: name)
                subscribe(to: name, source, filters)
            }
        }
        switch try parse(source.terminus) {
        case .queue(let name)?: subscribe(to: name, source, filters)
        case .declaredQueue(let name)?: declareIfMissing(name) { [self] in subscribe(to: name, source, filters) }
        case .oldExchange(let exchange, let key)? where !exchange.isEmpty:
            guard source.terminus.durability == 0 || source.terminus.expiryPolicy != "never" else {
                throw AMQP10Error(
                    .notImplemented, "durable subscriptions are not supported; bind a durable queue instead")
            }
            declareOwnQueue { [self] name in
                let binding = Binding(vhost: "", source: exchange, destination: .queue(name), routingKey: key ?? "")
                require({ $0.bind(binding, $1) }) { [self] in subscribe(to: name, source, filters) }
            }
        default: throw AMQP10Error(.invalidField, "the address of a source must name a queue, as in '/queues/NAME'")
        }
    }

    private func subscribe(to queue: String, _ source: SourceTerminus, _ filters: SourceFilters) {
        let table = session.channel.subscriptions
        // Operators see the link's name as the consumer tag, where that is possible.
        let isUsable = request.name.utf8.count <= 255 && table[request.name] == nil
        var options = SubscriptionOptions(
            tag: isUsable ? request.name : "", acknowledgement: isSettled ? .automatic : .individual)
        (options.usesCredit, options.readsAMQP10, options.supportsCancellation) = (true, true, true)
        (options.arguments, options.filter) = (filters.arguments, filters.messageFilter)
        for (property, argument) in [
            ("rabbitmq:priority", "x-priority"), ("rabbitmq:consumer-timeout", "x-consumer-timeout"),
        ] {
            options.arguments[argument] = request.extensions.properties[key: property].map { FieldValue(amqp10: $0) }
        }
        if case .ulong(let known)? = request.extensions.properties[key: StreamStart.streamProperty] {
            options.knownStream = known
        }
        if case .long(let link)? = request.extensions.properties[key: StreamStart.linkProperty] {
            options.link = UInt64(bitPattern: link)
        }
        let subscribe = { [self, options] (operations: Operations, answer: @escaping Operations.Answer<Subscription>) in
            operations.subscribe(to: queue, options, for: self) { [self] result in
                // The link may have ended while the queue's answer was on its way.
                if hasEnded, !session.hasEnded, case .success(let late) = result { table.release(late, keeping: []) }
                answer(result)
            }
        }
        require(subscribe) { [self] subscription in
            self.subscription = subscription
            guard subscription.readsLog || source.distributionMode != "copy" else {
                return fail(AMQP10Error(.notImplemented, "a queue without a history cannot be browsed from an offset"))
            }
            subscription.credit?.observer = self
            subscription.credit?.gate = session.outbox.gate
            var inForce = SourceTerminus(source.terminus)
            (inForce.defaultOutcome, inForce.outcomes) = (.released, ConsumingLink.outcomes)
            inForce.distributionMode = subscription.readsLog ? "copy" : "move"
            if subscription.readsLog { inForce.filters = filters.recognized }
            accept(inForce, isSettled: isSettled, properties: subscription.streamStart?.linkProperties ?? [])
        }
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

    func deliver(_ run: inout DeliveryRun) {
        let writer = session.connection.writer
        let (isFirst, failures, isSettled) = (!run.history.redelivered, run.history.deliveryCount, isSettled)
        let sizeLimit = request.maximumMessageSize == 0 ? Int.max : Int(clamping: request.maximumMessageSize)
        while true {
            let tag = run.nextStored(sizeLimit: sizeLimit) { message in
                writer.resetScratch()
                message.appendAMQP10(isFirstDelivery: isFirst, failures: failures, to: &writer.scratch)
                return writer.scratch.count
            }
            guard let tag else { return }
            writer.scratch.withUnsafeBytes { send($0, tag: tag, isSettled: isSettled) }
        }
    }
}

/// The filters of a source that the server understands. Only streams apply them.
struct SourceFilters {
    private(set) var arguments = FieldTable()
    private(set) var messageFilter = MessageFilter()
    /// The filters behind `arguments` and `messageFilter`, as the client sent them.
    private(set) var recognized: [AMQP10Value.Pair] = []

    var hasOffset: Bool { arguments["x-stream-offset"] != nil }

    init(_ filters: [AMQP10Value.Pair]) throws(AMQP10Error) {
        for filter in filters {
            var (name, value) = (filter.key.text, filter.value)
            if case .described(let descriptor, let inner) = value { (name, value) = (descriptor.text ?? name, inner) }
            switch name {
            case "rabbitmq:stream-offset-spec":
                arguments["x-stream-offset"] = FieldValue(amqp10: value)
                if case .timestamp(let time) = value {
                    arguments["x-stream-offset"] = .table(["milliseconds": .int64(time)])
                }
            case "rabbitmq:stream-filter": arguments["x-stream-filter"] = FieldValue(amqp10: value)
            case "rabbitmq:stream-match-unfiltered": arguments["x-stream-match-unfiltered"] = FieldValue(amqp10: value)
            default:
                do { guard try messageFilter.add(filter.value) else { continue } } catch {
                    throw AMQP10Error(.invalidField, error.text)
                }
            }
            recognized.append(filter)
        }
    }
}

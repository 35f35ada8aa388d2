import AMQP10
import Gateway
import Primitives
import Topology

/// A link that subscribes to a topic, through a queue that is bound to the topic's exchange.
///
/// An ordinary subscription has an exclusive queue. A durable or shared one has a queue that is named after the link,
/// as the AMQP JMS mapping prescribes. A link without a source resumes a durable subscription, and closing the link of
/// a durable subscription deletes it.
final class TopicLink: ConsumingLink {
    /// A queue learns of a consumer's end after its client does, so a conflict is retried for a moment.
    private static let retryLimit = 5
    private static let retryPause = Interval.milliseconds(100)

    private var durableQueue: String?

    static func handles(_ source: Terminus?) -> Bool {
        guard let source else { return true }
        guard !source.isDynamic, let text = source.address else { return false }
        return (try? AMQP10Address(text, acceptsV1: true, isTopic: source.isTopic))?.topic(for: source) != nil
    }

    /// The JMS client ID.
    private var containerID: String { session.connection.gatewayConnection.containerID ?? "" }

    override func start() throws(AMQP10Error) {
        let filters = try parseFilters()
        try filters.refuseMessageFilter()
        guard let source = request.source?.terminus else {
            let isGlobal = request.extensions.desired.contains("global")
            return resume(try queueName(isDurable: true, isShared: isGlobal, isGlobal: isGlobal), filters)
        }
        guard let topic = try parse(source)?.topic(for: source) else {
            throw AMQP10Error(.invalidField, "the address of the source names no topic")
        }
        var requested = TopicSubscription(exchange: topic.exchange, key: topic.key)
        requested.selector = filters.selector?.text
        requested.isDurable = source.durability != 0 && source.expiryPolicy == "never"
        requested.isShared = source.capabilities.contains("shared")
        if filters.isNoLocal { requested.excludedClient = containerID }
        guard requested.isDurable || requested.isShared else {
            return declareTemporaryQueue(arguments: requested.filterArguments) { [self] queue in
                subscribe(to: queue, filters) { [self] refusal in
                    if let refusal { fail(AMQP10Error(refusal)) } else { bind(queue, requested, source, filters) }
                }
            }
        }
        let isGlobal = requested.isShared && source.capabilities.contains("global")
        let queue = try queueName(isDurable: requested.isDurable, isShared: requested.isShared, isGlobal: isGlobal)
        join(queue, requested, source, filters, retries: TopicLink.retryLimit)
    }

    /// - Parameter isGlobal: the subscription belongs to no client ID.
    private func queueName(isDurable: Bool, isShared: Bool, isGlobal: Bool) throws(AMQP10Error) -> String {
        // The links of one shared subscription differ only in the part of their name after `|`.
        let name = isShared ? String(request.name.unicodeScalars.prefix { $0 != "|" }) : request.name
        let parts = (isGlobal ? [name] : [containerID, name]).map { part in
            part.unicodeScalars.map { "%:\r\n".unicodeScalars.contains($0) ? String($0).percentEncoded : String($0) }
                .joined()
        }
        let queue = ([isDurable ? "jms-durable" : "jms-shared"] + parts).joined(separator: ":")
        guard queue.utf8.count <= 255 else {
            throw AMQP10Error(
                .invalidField, "the client ID and the subscription's name are too long for a queue's name")
        }
        return queue
    }

    // MARK: Attaching

    /// Creates, replaces or finds a named subscription, and becomes its consumer.
    private func join(
        _ queue: String, _ requested: TopicSubscription, _ source: Terminus, _ filters: SourceFilters, retries: Int
    ) {
        let onRefusal = { [self] (refusal: Refusal) in
            retry(after: refusal, retries, giveUp: { [self] in fail($0) }) { [self] in
                if !hasEnded { join(queue, requested, source, filters, retries: retries - 1) }
            }
        }
        perform({ NamedSubscription(queue: queue, $0).declare(requested, $1) }) { [self] result in
            if case .failure(let refusal) = result { return onRefusal(refusal) }
            consume(queue, requested, source, filters, onRefusal)
        }
    }

    /// Becomes a consumer of an existing durable subscription, whatever its topic is.
    private func resume(_ queue: String, _ filters: SourceFilters, retries: Int = TopicLink.retryLimit) {
        require({ NamedSubscription(queue: queue, $0).find($1) }) { [self] found in
            var source = Terminus(address: AMQP10Address.text(ofExchange: found.exchange, key: found.key))
            source.durability = 1
            source.expiryPolicy = "never"
            source.capabilities = found.isShared ? ["topic", "shared"] : ["topic"]
            consume(queue, found, source, filters) { [self] refusal in
                retry(after: refusal, retries, giveUp: { [self] in fail($0) }) { [self] in
                    if !hasEnded { resume(queue, filters, retries: retries - 1) }
                }
            }
        }
    }

    /// Consumes first and binds last. A queue with a consumer cannot be replaced, and an unbound queue collects no
    /// messages if the link ends early.
    private func consume(
        _ queue: String, _ requested: TopicSubscription, _ source: Terminus, _ filters: SourceFilters,
        _ onRefusal: @escaping (Refusal) -> Void
    ) {
        subscribe(to: queue, filters, isExclusive: !requested.isShared) { [self] refusal in
            let access = session.channel.access
            // The user has read permission, so the refusal must be due to another, exclusive consumer.
            if case .forbidden? = refusal, access.allows(.read, queue: queue) {
                return onRefusal(.locked("the subscription '\(queue)' is not shared, and has a consumer already"))
            }
            if let refusal { return onRefusal(refusal) }
            guard
                session.gateway.node.topology.queue(queue, vhost: access.vhost).flatMap(TopicSubscription.init)
                    == requested
            else {
                return fail(AMQP10Error(.resourceLocked, "another client has just changed the subscription '\(queue)'"))
            }
            if requested.isDurable { durableQueue = queue }
            bind(queue, requested, source, filters)
        }
    }

    private func bind(_ queue: String, _ requested: TopicSubscription, _ source: Terminus, _ filters: SourceFilters) {
        let binding = Binding(
            vhost: "", source: requested.exchange, destination: .queue(queue), routingKey: requested.key)
        // A client must be able to delete a subscription whose exchange is gone.
        guard request.source != nil else { return accept(source, filters, keepsMessages: true) }
        require({ $0.bind(binding, $1) }) { [self] in
            accept(source, filters, keepsMessages: request.source?.distributionMode == "copy")
        }
    }

    private func retry(
        after refusal: Refusal, _ retries: Int, giveUp: (AMQP10Error) -> Void, _ attempt: @escaping () -> Void
    ) {
        switch refusal {
        case .locked where retries > 0, .notFound where retries > 0, .conflict where retries > 0:
            session.gateway.node.schedule(after: TopicLink.retryPause, attempt)
        default: giveUp(AMQP10Error(refusal))
        }
    }

    // MARK: Unsubscribing

    override func didClose(_ done: @escaping (AMQP10Error?) -> Void) {
        guard let queue = durableQueue else { return done(nil) }
        var answer: ((AMQP10Error?) -> Void)? = done
        // The client may leave without waiting for the answer, so the deletion does not depend on its connection.
        let operations = Operations(on: session.channel) { answer != nil }
        session.gateway.node.schedule(after: session.gateway.configuration.operationTimeout) {
            answer.take()?(AMQP10Error(.internalError, "the subscription's queue or the metadata did not respond"))
        }
        delete(NamedSubscription(queue: queue, operations), retries: TopicLink.retryLimit) { answer.take()?($0) }
    }

    private func delete(_ subscription: NamedSubscription, retries: Int, _ done: @escaping (AMQP10Error?) -> Void) {
        subscription.delete { [self] result in
            guard case .failure(let refusal) = result else { return done(nil) }
            retry(after: refusal, retries, giveUp: done) { [self] in delete(subscription, retries: retries - 1, done) }
        }
    }
}

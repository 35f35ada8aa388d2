package import AMQP
import Logging
import Messages
package import Primitives
import QueueClient
package import QuorumQueue

/// Publishes for clients that have no channel (MQTT). They share one session per queue, so many clients cost a queue no
/// more than one does.
package final class PooledPublisher {
    /// The queues that a routing key reaches.
    package struct Route {
        fileprivate let vhost: String
        fileprivate let exchange: String
        /// The key that is stored with the message; at most 255 bytes.
        fileprivate let key: Bytes
        fileprivate let generation: UInt64
        /// `MetadataFreshness.routeGeneration` when the route was found.
        fileprivate let routeGeneration: UInt64
        package fileprivate(set) var queues: [GroupID] = []
        fileprivate var historyQueues: [GroupID] = []
        /// The exchange's index in `ExchangeCountTable`; nil if the exchange does not exist.
        fileprivate var counterIndex: Int?
        fileprivate var isCacheable = true
        /// The cost of routing, in approximate microseconds. Selectors can make it considerable.
        package fileprivate(set) var work = 0

        package var queueCount: Int { queues.count }
    }

    private unowned let gateway: GatewayLoop
    private let targets = PublishTargets(spoolsForUnreachableNodes: true)
    private var head = EnvelopeHead()

    package init(_ gateway: GatewayLoop) { self.gateway = gateway }

    /// Whether a cached route is still valid for another message with the same key.
    package func isCurrent(_ route: Route) -> Bool {
        route.isCacheable && route.generation == gateway.topologyGeneration
    }

    /// Routes a message that the bridge has already matched against its own subscribers. A key of more than 255 bytes
    /// is routed whole, and shortened in the stored message. No key reaches a queue if the exchange does not exist.
    ///
    /// - Parameter connection: the client whose permissions are checked; nil for the broker itself.
    /// - Throws: if the client may not publish with this key.
    package func route(
        to exchange: String, in vhost: String, key: Bytes, for connection: GatewayConnection?, hasSubscribers: Bool,
        properties: () -> BasicProperties
    ) throws(Refusal) -> Route {
        let storedKey = key.count <= 255 ? key : Bytes(String(decoding: key).clipped(toBytes: 255))
        var route = Route(
            vhost: vhost, exchange: exchange, key: storedKey, generation: gateway.topologyGeneration,
            routeGeneration: gateway.freshness.routeGeneration)
        let routing: Routing
        do throws(Refusal) {
            routing = try key.withUnsafeBytes { key throws(Refusal) in
                try gateway.route(
                    to: exchange, in: vhost, key: key, checking: connection?.access, isBridged: hasSubscribers,
                    headers: { properties().headers }, properties: properties)
            }
        } catch {
            guard case .notFound = error else { throw error }
            return route
        }
        route.queues = routing.queues
        route.historyQueues = routing.historyQueues
        route.isCacheable = routing.isCacheable
        route.work = routing.work
        route.counterIndex = gateway.statistics.exchanges.slot(
            of: routing.exchange, named: routing.exchangeName, vhost: vhost, in: gateway.node.topology,
            generation: route.generation)
        return route
    }

    package func count(_ route: Route, hasSubscribers: Bool) {
        guard let counterIndex = route.counterIndex else { return }
        let copies = route.queues.count + (hasSubscribers ? 1 : 0)
        gateway.statistics.exchanges.count(copies: copies, at: counterIndex)
        if copies == 0 {
            gateway.statistics.exchanges.countUnroutable(at: counterIndex, key: String(decoding: route.key))
        }
    }

    /// Whether `publish` has anything to do for a message on this route.
    package func needsEnvelope(_ route: Route) -> Bool {
        !route.queues.isEmpty || !route.historyQueues.isEmpty
            || (gateway.tracing.isFirehoseOn && gateway.tracing.isFirehoseOn(route.vhost))
    }

    /// Whether publishers on this route must wait, because a queue or the event loop has too many unanswered commands.
    package func isBlocked(_ route: Route) -> Bool {
        route.queues.contains { group in
            guard let handle = gateway.queues.byGroup[group] else { return false }
            return handle.client.isBlocked || (gateway.largeBodies.isFull && targets.hasUnconfirmed(group))
        }
    }

    /// Stores a message in the queues of its route. `needsEnvelope` must be true for the route.
    ///
    /// - Parameters:
    ///   - id: lets the queues drop a duplicate of the message.
    ///   - connection: nil for an MQTT will message. No client resends a will, so it is resent if a session expires.
    ///   - isAnswered: whether the client is told of a refusal.
    ///   - done: called once with the worst outcome of all queues, possibly synchronously.
    package func publish(
        _ body: Bytes, properties: BasicProperties, on route: Route, id: PublishingID?,
        from connection: GatewayConnection?, isAnswered: Bool = false, done: @escaping (PublishOutcome) -> Void
    ) {
        let encodedProperties = properties.encoded()
        // AMQP 0-9-1 consumers could not receive properties that exceed one frame.
        guard encodedProperties.count <= Int(gateway.configuration.frameMax) - 12 else {
            guard !route.queues.isEmpty else { return done(.unroutable) }
            connection?.log("message refused: its properties exceed what frame_max allows", level: .warning)
            return done(.refused(.unavailable))
        }
        Bytes(route.exchange).withUnsafeBytes { exchange in
            route.key.withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) }
        }
        encodedProperties.withUnsafeBytes { head.finish(properties: $0) }
        var options = PublishOptions(
            expiration: properties.expiration.flatMap { UInt64($0) },
            delay: properties.headers?["x-opt-delivery-time"]?.delay(from: gateway.node.clusterTime), publishingID: id)
        if !isAnswered { options.exemptDelayedFromLimit() }
        if options.delay == nil, let headers = properties.headers,
            headers["x-opt-delivery-time"]?.isMalformedDeliveryTime == true || headers["x-delay"]?.milliseconds ?? 0 > 0
        {
            connection?.noteIgnoredDelay()
        }
        var pendingAnswers = route.queues.count + 1
        var outcome = PublishOutcome.unroutable
        func answer(_ result: PublishOutcome) {
            outcome.combine(with: result)
            pendingAnswers -= 1
            if pendingAnswers == 0 { done(outcome) }
        }
        var resend: ((GroupID) -> Void)?
        if connection == nil {
            resend = { [self] group in
                var singleQueueRoute = route
                singleQueueRoute.queues = [group]
                singleQueueRoute.historyQueues = []
                publish(body, properties: properties, on: singleQueueRoute, id: id, from: nil, done: answer)
            }
        }
        body.withUnsafeBytes { body in
            if gateway.tracing.isFirehoseOn(route.vhost) {
                connection?.copyPublishToFirehose(head, body, to: route.queues, channel: 1)
            }
            for group in route.historyQueues { gateway.internalPublisher.store(head, body, in: group) }
            for group in route.queues {
                let target = targets.target(group, gateway)
                let finish = { [self, routeGeneration = route.routeGeneration, resend] (result: PublishOutcome) in
                    // Resend immediately. Waiting for the other queues would let later will messages overtake this one.
                    if let resend, target.hasExpired { return resend(group) }
                    guard result == .refused(.queueDeleted) else { return answer(result) }
                    // The temporary queue of a departed subscriber does not count as a target.
                    guard !target.isTemporary else { return answer(.unroutable) }
                    answerForDeletedQueue(routedAt: routeGeneration, answer)
                }
                if !target.publish(head, body, options, checksKey: true, finish) { finish(.refused(.queueDeleted)) }
            }
        }
        answer(.unroutable)
    }

    /// Refuses a message if another queue may have replaced the deleted one. `Publisher` applies the same rule.
    private func answerForDeletedQueue(routedAt generation: UInt64, _ answer: @escaping (PublishOutcome) -> Void) {
        gateway.confirmMetadata { [gateway] isCurrent in
            answer(isCurrent && generation == gateway.freshness.routeGeneration ? .unroutable : .refused(.queueDeleted))
        }
    }

    package func tick(now: Instant) {
        if !targets.isEmpty { targets.endIdle(now: now) }
    }
}

import AMQP
import Messages
import Primitives
import QuorumQueue
import Topology

/// A dead letter, or a due message of the delay queue, converted and routed by the current topology.
struct OutgoingDeadLetter {
    enum Failure: Error {
        case noExchange
        case unreadable
        /// Stored arguments may predate the length check, and a message cannot carry longer names.
        case nameTooLong
    }

    let keys: [Bytes]
    private(set) var route = DeadLetterTargets()
    let routed: RoutedDeadLetter
    private(set) var usesDefaultExchange = false
    private(set) var lacksExchange = false
    /// Whether the queue's owner has asked to drop dead letters that nobody takes.
    private(set) var isAtMostOnce = false
    private var isAtLeastOnce = false
    private var reason: DeathReason?
    private(set) var trace: String?

    init(_ deadLetter: UnsettledDeadLetter, of queue: QueueRecord, on gateway: GatewayLoop) throws(Failure) {
        self = try deadLetter.message.withUnsafeBytes { buffer throws(Failure) in
            guard let envelope = try? MessageView(buffer) else { throw .unreadable }
            if queue.isDelayQueue { return try OutgoingDeadLetter(due: envelope, in: queue.vhost, gateway) }
            return try OutgoingDeadLetter(dead: envelope, deadLetter.deliveryRecord, in: queue, gateway)
        }
    }

    /// Whether the dead letter stays in its queue while it has no target. By default only failed jobs stay, because
    /// keeping other messages would defeat TTLs and length limits.
    ///
    /// - Parameter mayHaveLackedExchange: it may have been kept before. It then stays while a new exchange is unbound.
    func needsTarget(mayHaveLackedExchange: Bool) -> Bool {
        switch reason {
        case .deliveryLimit?: !isAtMostOnce
        case .rejected? where lacksExchange || mayHaveLackedExchange: !isAtMostOnce
        default: isAtLeastOnce
        }
    }

    private init(
        dead envelope: MessageView, _ deliveryRecord: DeliveryRecord, in queue: QueueRecord, _ gateway: GatewayLoop
    )
        throws(Failure)
    {
        let topology = gateway.node.topology
        let arguments = gateway.effectiveArguments(of: queue)
        guard case .string(let exchange)? = arguments["dead-letter-exchange"] else { throw .noExchange }
        let override = arguments["dead-letter-routing-key"]?.key
        guard let reason = deliveryRecord.death,
            let deadLetter = try? DeadLetter(
                envelope, queue: queue.name, reason: reason,
                deliveryRecord: queue.hasClassicRules ? nil : deliveryRecord,
                time: gateway.node.wallTime.milliseconds / 1_000)
        else { throw .unreadable }
        let keys = deadLetter.routingKeys(override: override)
        guard exchange.utf8.count <= 255, keys[0].count <= 255 else { throw .nameTooLong }
        let routing = gateway.routeInternally(to: exchange, in: queue.vhost, key: keys[0], otherKeys: Array(keys[1...]))
        {
            deadLetter.routingProperties(of: envelope)
        }
        let extraRoutingKeys = deadLetter.extraKeys(override: override)
        var head = EnvelopeHead()
        Bytes(exchange).withUnsafeBytes { exchange in
            keys[0].withUnsafeBytes { key in
                head.begin(
                    exchange: exchange, routingKey: key, deaths: deadLetter.ownDeaths,
                    extraRoutingKeys: extraRoutingKeys, format: envelope.format)
            }
        }
        deadLetter.encodedProperties(from: envelope).withUnsafeBytes { head.finish(properties: $0) }
        self.keys = keys
        routed = RoutedDeadLetter(
            head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            bodyLength: envelope.body.count, priority: deadLetter.properties.priority,
            historyQueues: routing?.historyQueues ?? [])
        if let routing { route = DeadLetterTargets(routing, of: deadLetter, in: topology) }
        usesDefaultExchange = exchange.isEmpty
        lacksExchange = routing == nil && topology.exchange(exchange, vhost: queue.vhost) == nil
        isAtLeastOnce = arguments["dead-letter-strategy"] == .string("at-least-once")
        isAtMostOnce =
            arguments["dead-letter-strategy"] == .string("at-most-once") || gateway.planted(.dropsUnroutableJobs)
        self.reason = reason
        trace = envelope.trace
    }

    private init(due envelope: MessageView, in vhost: String, _ gateway: GatewayLoop) throws(Failure) {
        guard let scan = try? PropertyScan(envelope.properties), let properties = envelope.decodedProperties,
            let delayedRoute = DelayedRoute(in: properties)
        else { throw .unreadable }
        let key = Bytes(copying: envelope.routingKey)
        let otherKeys = (properties.headers?["CC"]?.keys ?? []) + (envelope.extraRoutingKeys?.hidden ?? [])
        keys = [key] + otherKeys
        route = delayedRoute.remainder(in: gateway.node.topology) { exchange, decisions in
            gateway.routeInternally(to: exchange, in: vhost, key: key, otherKeys: otherKeys, keeping: decisions) {
                envelope.routingProperties ?? properties
            }
        }
        // A delayed cancellation must not cancel newer jobs, so it skips the queues that would act on it.
        if envelope.routingProperties?.headers?["x-cancel"]?.isTruthy == true {
            route.queues.removeAll { gateway.node.topology.replacesJobs(in: $0) }
        }
        if gateway.planted(.dropsDueMessages) { route.queues = [] }
        let head = DelayedRoute.head(of: envelope, scan, with: nil)
        routed = RoutedDeadLetter(
            head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            bodyLength: envelope.body.count, priority: properties.priority, historyQueues: [],
            expiration: try? scan.expirationMilliseconds(in: envelope.properties),
            publishingID: delayedRoute.publishingID,
            isDeadLetter: false)
    }
}

extension DeadLetterTargets {
    fileprivate init(_ routing: Routing, of deadLetter: DeadLetter, in topology: Topology) {
        self.init(hasKnownTarget: routing.bridgeSubscribers == .present)
        for group in routing.queues {
            guard let name = topology.queue(group: group)?.name else { continue }
            if deadLetter.isCycling(to: name) {
                cycleQueue = name
                countsAsRouted = true
            } else {
                queues.append(group)
                hasKnownTarget = true
            }
        }
        // The bridge comes last, because it may answer synchronously and the other targets must be known by then.
        if routing.reachesBridge { queues.append(DeadLetterPublisher.bridge) }
    }
}

extension TopologyValue {
    /// A routing key, which need not be text.
    fileprivate var key: Bytes? {
        switch self {
        case .string(let text): Bytes(text)
        case .bytes(let bytes): bytes
        default: nil
        }
    }
}

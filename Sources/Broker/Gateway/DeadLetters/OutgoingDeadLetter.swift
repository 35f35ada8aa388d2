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

    /// All that the route and the death headers of a message depend on, if it has no history and no further keys.
    fileprivate struct Origin: Equatable {
        let queue: GroupID
        let topologyGeneration: UInt64
        let routeCacheGeneration: UInt64
        let seconds: UInt64
        let deliveryRecord: DeliveryRecord
        let format: MessageFormat
        let exchange: Bytes
        let routingKey: Bytes
        let expiration: Bytes
    }

    let keys: [Bytes]
    private(set) var route = DeadLetterTargets()
    private(set) var routed: RoutedDeadLetter
    /// Nil unless the next dead letter of the same origin can share the route and the death headers.
    private var origin: Origin?
    private var deathHeaders: EncodedHeaders?
    private(set) var usesDefaultExchange = false
    private(set) var lacksExchange = false
    /// Whether the queue's owner has asked to drop dead letters that nobody takes.
    private(set) var isAtMostOnce = false
    private var isAtLeastOnce = false
    private var reason: DeathReason?
    private(set) var trace: String?

    /// - Parameter previous: the last dead letter. Messages mostly die in runs, which share most of this work.
    init(
        _ deadLetter: UnsettledDeadLetter, of queue: QueueRecord, after previous: OutgoingDeadLetter?,
        on gateway: GatewayLoop
    ) throws(Failure) {
        self = try deadLetter.message.withUnsafeBytes { buffer throws(Failure) in
            guard let envelope = try? MessageView(buffer) else { throw .unreadable }
            if queue.isDelayQueue { return try OutgoingDeadLetter(due: envelope, in: queue.vhost, gateway) }
            guard let scan = try? PropertyScan(envelope.properties) else { throw .unreadable }
            let origin = Origin(of: envelope, scan, deadLetter.deliveryRecord, in: queue, gateway)
            var outgoing =
                if let previous, origin != nil, origin == previous.origin { previous } else {
                    try OutgoingDeadLetter(dead: envelope, deadLetter.deliveryRecord, in: queue, origin, gateway)
                }
            outgoing.setProperties(of: envelope, scan)
            return outgoing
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

    /// Puts the message's own properties, with the death headers, behind the address.
    private mutating func setProperties(of envelope: MessageView, _ scan: PropertyScan) {
        var head = EnvelopeHead()
        var properties = ByteWriter()
        head.restore(routed.head[0..<routed.addressEnd], addressEnd: routed.addressEnd)
        if let deathHeaders {
            scan.write(envelope.properties, setting: deathHeaders, keepsExpiration: false, into: &properties)
        }
        properties.withUnsafeBytes { head.finish(properties: $0) }
        routed = RoutedDeadLetter(
            head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            bodyLength: envelope.body.count, priority: scan.flags.contains(.priority) ? scan.priority : nil,
            historyQueues: routed.historyQueues)
        trace = envelope.trace
    }

    /// `setProperties` completes the result.
    private init(
        dead envelope: MessageView, _ deliveryRecord: DeliveryRecord, in queue: QueueRecord, _ origin: Origin?,
        _ gateway: GatewayLoop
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
        deathHeaders = EncodedHeaders(deadLetter.brokerHeaders)
        self.origin = routing?.isCacheable == true ? origin : nil
        self.keys = keys
        routed = RoutedDeadLetter(
            head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            bodyLength: 0, priority: nil, historyQueues: routing?.historyQueues ?? [])
        if let routing { route = DeadLetterTargets(routing, of: deadLetter, in: topology) }
        usesDefaultExchange = exchange.isEmpty
        lacksExchange = routing == nil && topology.exchange(exchange, vhost: queue.vhost) == nil
        isAtLeastOnce = arguments["dead-letter-strategy"] == .string("at-least-once")
        isAtMostOnce =
            arguments["dead-letter-strategy"] == .string("at-most-once") || gateway.planted(.dropsUnroutableJobs)
        self.reason = reason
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

extension OutgoingDeadLetter.Origin {
    private static let historyHeaders: [StaticString] = [
        "CC", "x-death", "x-first-death-exchange", "x-first-death-queue", "x-first-death-reason",
    ]

    fileprivate init?(
        of envelope: MessageView, _ scan: PropertyScan, _ deliveryRecord: DeliveryRecord, in queue: QueueRecord,
        _ gateway: GatewayLoop
    ) {
        guard envelope.deaths == 0, envelope.extraRoutingKeys == nil,
            Self.historyHeaders.allSatisfy({ envelope.header($0) == nil })
        else { return nil }
        let expiration = UnsafeRawBufferPointer(rebasing: envelope.properties[scan.expiration])
        self.init(
            queue: queue.group, topologyGeneration: gateway.node.topology.generation,
            routeCacheGeneration: gateway.topologyGeneration,
            seconds: gateway.node.wallTime.milliseconds / 1_000, deliveryRecord: deliveryRecord,
            format: envelope.format, exchange: Bytes(copying: envelope.exchange),
            routingKey: Bytes(copying: envelope.routingKey), expiration: Bytes(copying: expiration))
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

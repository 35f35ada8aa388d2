import AMQP
import Gateway
import Messages
import Primitives
import QuorumQueue
import Topology

/// Where a dead letter goes, and what happens to it if nobody takes it.
struct DeadLetterRouting {
    let keys: [Bytes]
    let targets: DeadLetterTargets
    var usesDefaultExchange = false
    var lacksExchange = false
    /// Whether the queue's owner has asked to drop dead letters that nobody takes.
    var isAtMostOnce = false
    var isAtLeastOnce = false
    var reason: DeathReason?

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
}

/// The part of a dead letter that does not depend on its body or its own properties.
struct DeadLetterDeath {
    /// All that the route and the death headers of a message depend on, if it has no history and no further keys.
    struct Origin: Equatable {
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

    /// Nil unless the next dead letter of the same origin can share this.
    let origin: Origin?
    let routing: DeadLetterRouting
    /// The start of the new envelope, up to its properties.
    let address: Bytes
    let headers: EncodedHeaders
    let historyQueues: [GroupID]

    init(
        of envelope: MessageView, _ deliveryRecord: DeliveryRecord, in queue: QueueRecord, _ origin: Origin?,
        _ gateway: GatewayLoop
    ) throws(OutgoingDeadLetter.Failure) {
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
        let strategy = arguments["dead-letter-strategy"]
        self.origin = routing?.isCacheable == true ? origin : nil
        self.routing = DeadLetterRouting(
            keys: keys,
            targets: routing.map { DeadLetterTargets($0, of: deadLetter, in: topology) } ?? DeadLetterTargets(),
            usesDefaultExchange: exchange.isEmpty,
            lacksExchange: routing == nil && topology.exchange(exchange, vhost: queue.vhost) == nil,
            isAtMostOnce: strategy == .string("at-most-once") || gateway.planted(.unroutableJobDropped),
            isAtLeastOnce: strategy == .string("at-least-once"), reason: reason)
        address = head.withUnsafeBytes { Bytes(copying: $0) }[0..<head.addressEnd]
        headers = EncodedHeaders(deadLetter.brokerHeaders)
        historyQueues = routing?.historyQueues ?? []
    }
}

extension DeadLetterDeath.Origin {
    private static let historyHeaders: [StaticString] = [
        "CC", "x-death", "x-first-death-exchange", "x-first-death-queue", "x-first-death-reason",
    ]

    init?(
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

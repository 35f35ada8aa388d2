import AMQP
import Gateway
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

    let routing: DeadLetterRouting
    let routed: RoutedDeadLetter
    /// Nil for a due message.
    let death: DeadLetterDeath?
    let trace: String?

    /// - Parameter lastDeath: that of the last dead letter. Messages mostly die in runs, which share it.
    init(
        _ deadLetter: UnsettledDeadLetter, of queue: QueueRecord, after lastDeath: DeadLetterDeath?,
        on gateway: GatewayLoop
    ) throws(Failure) {
        self = try deadLetter.message.withUnsafeBytes { buffer throws(Failure) in
            guard let envelope = try? MessageView(buffer) else { throw .unreadable }
            if queue.isDelayQueue { return try OutgoingDeadLetter(due: envelope, in: queue.vhost, gateway) }
            guard let scan = try? PropertyScan(envelope.properties) else { throw .unreadable }
            let origin = DeadLetterDeath.Origin(of: envelope, scan, deadLetter.deliveryRecord, in: queue, gateway)
            let death =
                if let lastDeath, origin != nil, origin == lastDeath.origin { lastDeath } else {
                    try DeadLetterDeath(of: envelope, deadLetter.deliveryRecord, in: queue, origin, gateway)
                }
            return OutgoingDeadLetter(envelope, scan, after: death)
        }
    }

    /// Puts the message's own properties, with the death headers, behind the new address.
    private init(_ envelope: MessageView, _ scan: PropertyScan, after death: DeadLetterDeath) {
        var head = EnvelopeHead()
        var properties = ByteWriter()
        head.restore(death.address, addressEnd: death.address.count)
        scan.write(envelope.properties, setting: death.headers, keepsExpiration: false, into: &properties)
        properties.withUnsafeBytes { head.finish(properties: $0) }
        routed = RoutedDeadLetter(
            head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            bodyLength: envelope.body.count, priority: scan.flags.contains(.priority) ? scan.priority : nil,
            historyQueues: death.historyQueues)
        (routing, self.death, trace) = (death.routing, death, envelope.trace)
    }

    private init(due envelope: MessageView, in vhost: String, _ gateway: GatewayLoop) throws(Failure) {
        guard let scan = try? PropertyScan(envelope.properties), let properties = envelope.decodedProperties,
            let delayedRoute = DelayedRoute(in: properties)
        else { throw .unreadable }
        let key = Bytes(copying: envelope.routingKey)
        let otherKeys = (properties.headers?["CC"]?.keys ?? []) + (envelope.extraRoutingKeys?.hidden ?? [])
        let remainder = delayedRoute.remainder(in: gateway.node.topology) { exchange, decisions in
            gateway.routeInternally(to: exchange, in: vhost, key: key, otherKeys: otherKeys, keeping: decisions) {
                envelope.routingProperties ?? properties
            }
        }
        var targets = DeadLetterTargets()
        targets.queues = remainder.queues + (remainder.reachesBridge ? [DeadLetterPublisher.bridge] : [])
        (targets.hasKnownTarget, targets.countsAsRouted) = (remainder.hasKnownTarget, remainder.countsAsRouted)
        // A delayed cancellation must not cancel newer jobs, so it skips the queues that would act on it.
        if envelope.routingProperties?.headers?["x-cancel"]?.isTruthy == true {
            targets.queues.removeAll { gateway.node.topology.replacesJobs(in: $0) }
        }
        if gateway.planted(.delayedMessageDropped) { targets.queues = [] }
        (routing, death, trace) = (DeadLetterRouting(keys: [key] + otherKeys, targets: targets), nil, nil)
        let head = DelayedRoute.head(of: envelope, scan, with: nil)
        routed = RoutedDeadLetter(
            head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
            bodyLength: envelope.body.count, priority: properties.priority, historyQueues: [],
            expiration: try? scan.expirationMilliseconds(in: envelope.properties),
            publishingID: delayedRoute.publishingID,
            isDeadLetter: false)
    }
}

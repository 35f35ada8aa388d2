import AMQP
package import Messages
package import Primitives
import QueueClient
import Topology

/// Publishes the broker's own messages: trace copies, the copies that recent-history exchanges keep, and cluster
/// events. These messages are not confirmed, and are dropped when a target queue is too far behind.
package final class InternalPublisher {
    private unowned let gateway: GatewayLoop
    private let targets = PublishTargets()
    /// The cached value of `hasEventSubscribers`, and the topology generation for which it is valid.
    private var hadSubscribers = false
    private var checkedGeneration: UInt64 = 0

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    var hasEventSubscribers: Bool {
        if checkedGeneration != gateway.topologyGeneration {
            checkedGeneration = gateway.topologyGeneration
            hadSubscribers = gateway.node.topology.hasRoutes(
                exchange: ExchangeRecord.eventsName, vhost: gateway.configuration.eventVirtualHost)
        }
        return hadSubscribers
    }

    /// - Parameters:
    ///   - exchange: nothing is published if it does not exist.
    ///   - key: truncated to 255 bytes.
    ///   - properties: called at most once, and only if routing or a target queue needs them.
    func publish(
        to exchange: String, in vhost: String, key: String, _ body: UnsafeRawBufferPointer,
        _ properties: () -> BasicProperties
    ) {
        let key = Bytes(key.clipped(toBytes: 255))
        var cachedProperties: BasicProperties?
        func message() -> BasicProperties {
            if let cachedProperties { return cachedProperties }
            let created = properties()
            cachedProperties = created
            return created
        }
        guard let routing = gateway.routeInternally(to: exchange, in: vhost, key: key, properties: message) else {
            return
        }
        let groups = routing.queues + routing.historyQueues
        guard !groups.isEmpty || routing.reachesBridge else { return }
        var head = EnvelopeHead()
        Bytes(exchange).withUnsafeBytes { name in key.withUnsafeBytes { head.begin(exchange: name, routingKey: $0) } }
        message().encoded().withUnsafeBytes { head.finish(properties: $0) }
        for group in groups { store(head, body, in: group) }
        if routing.reachesBridge { gateway.publishToBridge(head.message(body: body), in: vhost, from: nil, done: nil) }
    }

    package func store(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer, in group: GroupID) {
        guard !gateway.queues.handle(for: group).client.isBlocked else { return }
        targets.target(group, gateway).publish(head, body)
    }

    func tick(now: Instant) { targets.endIdle(now: now) }
}

import AMQP
import Primitives
import QueueClient
import Topology

/// Publishes what the broker itself has to say: copies of messages, those that exchanges remember, too, and news of the
/// cluster. Nobody waits for it: where
/// a queue is too far behind, it is dropped.
final class NoticePublisher {
    private unowned let broker: BrokerLoop
    private let targets = PublishTargets()
    /// Whether somebody may hear news of the cluster, as of a generation of the topology.
    private var audience: (generation: UInt64, isThere: Bool) = (0, false)

    init(_ broker: BrokerLoop) { self.broker = broker }

    /// Whether news of the cluster may get anywhere.
    var haveNewsAudience: Bool {
        if audience.generation != broker.topologyGeneration {
            audience = (
                broker.topologyGeneration,
                broker.node.topology.leadsAnywhere(
                    exchange: BrokerLoop.eventExchange, vhost: broker.configuration.eventVirtualHost)
            )
        }
        return audience.isThere
    }

    /// - Parameters:
    ///   - exchange: nothing happens where there is none.
    ///   - key: what fits into 255 bytes counts.
    ///   - properties: asked for when there is a queue that takes the message.
    func publish(
        to exchange: String, in vhost: String, key: String, _ body: UnsafeRawBufferPointer,
        _ properties: () -> BasicProperties
    ) {
        let topology = broker.node.topology
        let name = Bytes(exchange)
        guard let host = topology.virtualHostRef(vhost),
            let source = name.withUnsafeBytes({ topology.exchangeRef($0, in: host) })
        else { return }
        let key = Bytes(key.clipped(toBytes: 255))
        var made: BasicProperties?
        func message() -> BasicProperties {
            if let made { return made }
            let new = properties()
            made = new
            return new
        }
        var buffer = broker.borrowRouteBuffer()
        defer { broker.returnRouteBuffer(buffer) }
        key.withUnsafeBytes { key in
            _ = topology.route(
                source, in: host, key: key, into: &buffer,
                headers: { message().headers?[$0].map { TopologyValue($0) } }, properties: { message()[$0] })
        }
        let groups = buffer.targets + buffer.histories
        guard !groups.isEmpty else { return }
        var head = EnvelopeHead()
        name.withUnsafeBytes { name in key.withUnsafeBytes { head.begin(exchange: name, routingKey: $0) } }
        message().encoded().withUnsafeBytes { head.finish(properties: $0) }
        for group in groups { store(head, body, in: group) }
    }

    func store(_ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer, in group: GroupID) {
        guard !broker.handle(for: group).client.isBlocked else { return }
        targets.target(group, broker).publish(head, body)
    }

    /// Ends what is not used.
    func tick(now: Instant) { targets.endIdle(now: now) }
}

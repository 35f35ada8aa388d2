import AMQP
import Gateway
import Primitives
import Topology

// What the gateway says to a channel, and asks it, besides confirms, returns and direct replies.
extension ClientChannel: AdapterChannel {
    func fail(_ refusal: Refusal) { report(AMQPError(refusal)) }

    /// With the sources of earlier gets.
    func holdsMessages(of session: QueueSession) -> Bool {
        sources.contains { $0.map { $0.session === session && ($0.state != .getting || $0.outstanding > 0) } ?? false }
    }

    func describe(_ snapshot: inout ChannelSnapshot) {
        snapshot.prefetch = prefetch
        snapshot.unacknowledged = unacked.count
        snapshot.uncommitted?.acknowledgements = transaction?.settlements.reduce(0) { $0 + $1.run.numbers.count } ?? 0
        if isClosing { snapshot.state = "closing" }
    }

    func count(into traffic: inout MessageTraffic) {
        for source in sources { source?.add(to: &traffic) }
    }

    var consumersInOrder: [DeliverySource] { consumers.values.sorted { $0.slot < $1.slot } }
    var consumerCount: Int { consumers.count }
    var consumerSnapshots: [ConsumerSnapshot] { consumersInOrder.map(\.snapshot) }
}

extension DeliverySource {
    func add(to traffic: inout MessageTraffic) {
        var own = DeliveryTraffic()
        if noAck { own.toAutoAckConsumers = deliveredCount } else { own.toConsumers = deliveredCount }
        own.redelivered = redeliveredCount
        own.acknowledged = acknowledgedCount
        if isClassic { traffic.classic += own } else { traffic.quorum += own }
    }

    func notePace(at now: Instant) {
        pace.look(at: now, delivered: deliveredCount, acknowledged: acknowledgedCount, held: outstanding)
    }

    var snapshot: ConsumerSnapshot {
        let (endpoints, access) = (channel.connection.endpoints, channel.gateway.access)
        var snapshot = ConsumerSnapshot(
            connectionName: endpoints.name, channel: channel.number, tag: tag, queue: queue, vhost: access.vhost,
            user: access.user, ackRequired: !noAck, isExclusive: isExclusive, prefetch: prefetch)
        snapshot.arguments = arguments
        snapshot.timeout = timeout
        snapshot.unacknowledged = outstanding
        snapshot.pace = pace
        snapshot.isBlocked = isClassic && prefetch != 0 && outstanding >= prefetch
        if channel.topology.queue(queue, vhost: access.vhost)?.arguments["x-single-active-consumer"] == .bool(true) {
            snapshot.candidate = session?.name(of: consumer)
        }
        snapshot.peerHost = endpoints.peerHost
        snapshot.peerPort = endpoints.peerPort
        return snapshot
    }
}

package import Primitives

/// Messages that went to clients from queues of one type, and what they said of them.
package struct DeliveryTraffic: Hashable, Sendable {
    /// To consumers that acknowledge.
    package var toConsumers: UInt64 = 0
    /// To consumers that do not.
    package var toAutoAckConsumers: UInt64 = 0
    /// Answers to `basic.get` with acknowledgement.
    package var gets: UInt64 = 0
    /// Answers to `basic.get` without.
    package var autoAckGets: UInt64 = 0
    /// Answers to `basic.get` that there is nothing.
    package var emptyGets: UInt64 = 0
    /// Of all deliveries, those that were not the first of their messages.
    package var redelivered: UInt64 = 0
    /// Acknowledged by `basic.ack`.
    package var acknowledged: UInt64 = 0

    /// Nothing yet.
    package init() {}

    /// Messages that left, in all four ways.
    package var delivered: UInt64 { toConsumers + toAutoAckConsumers + gets + autoAckGets }

    static func += (sum: inout DeliveryTraffic, more: DeliveryTraffic) {
        sum.toConsumers += more.toConsumers
        sum.toAutoAckConsumers += more.toAutoAckConsumers
        sum.gets += more.gets
        sum.autoAckGets += more.autoAckGets
        sum.emptyGets += more.emptyGets
        sum.redelivered += more.redelivered
        sum.acknowledged += more.acknowledged
    }
}

/// Messages between clients and a broker since its start, counted as RabbitMQ's global counters do.
package struct MessageTraffic: Hashable, Sendable {
    /// Published by clients.
    package var received: UInt64 = 0
    /// Of those, on channels in confirm mode.
    package var receivedToConfirm: UInt64 = 0
    /// `basic.ack` for a publish.
    package var confirmed: UInt64 = 0
    /// No queue took them, and the publisher got them back.
    package var returned: UInt64 = 0
    /// No queue took them, and nobody asked.
    package var dropped: UInt64 = 0
    /// Dead letters that were not brought back to a queue where they would go round for ever.
    package var circled: UInt64 = 0
    /// Dead letters that all their queues have.
    package var buried: UInt64 = 0
    /// From quorum queues.
    package var quorum = DeliveryTraffic()
    /// From transient queues, which clients know as classic ones.
    package var classic = DeliveryTraffic()

    /// Nothing yet.
    package init() {}

    /// Messages that went to a queue at least.
    package var routed: UInt64 { received - returned - dropped }

    /// Adds what another broker or channel counted.
    package static func += (sum: inout MessageTraffic, more: MessageTraffic) {
        sum.received += more.received
        sum.receivedToConfirm += more.receivedToConfirm
        sum.confirmed += more.confirmed
        sum.returned += more.returned
        sum.dropped += more.dropped
        sum.circled += more.circled
        sum.buried += more.buried
        sum.quorum += more.quorum
        sum.classic += more.classic
    }
}

extension ClientChannel {
    /// Messages since the channel was opened.
    var traffic: MessageTraffic {
        var traffic = earlierTraffic
        traffic.received = publishedCount
        if isConfirming {
            traffic.receivedToConfirm = ledger.next - 1
            traffic.confirmed = ledger.confirmedCount
        }
        for source in sources { source?.add(to: &traffic) }
        return traffic
    }

    /// Messages delivered since the channel was opened.
    package var deliveredCount: UInt64 { traffic.quorum.delivered + traffic.classic.delivered }
}

extension DeliverySource {
    func add(to traffic: inout MessageTraffic) {
        var own = DeliveryTraffic()
        switch (state == .getting, noAck) {
        case (true, true): own.autoAckGets = deliveredCount
        case (true, false): own.gets = deliveredCount
        case (false, true): own.toAutoAckConsumers = deliveredCount
        case (false, false): own.toConsumers = deliveredCount
        }
        own.redelivered = redeliveredCount
        own.acknowledged = acknowledgedCount
        if isClassic { traffic.classic += own } else { traffic.quorum += own }
    }
}

/// What a broker had counted at some moment.
package struct TrafficSample: Sendable {
    /// Messages.
    package var traffic = MessageTraffic()
    /// What came and went.
    package var churn = Churn()
    /// When that was.
    package var at = Instant.zero
}

extension BrokerLoop {
    private static let sampleInterval = Interval.seconds(5)

    /// What was counted until now.
    package var sample: TrafficSample { TrafficSample(traffic: traffic, churn: churn, at: now) }

    func takeSample() {
        guard now - samples.newer.at >= BrokerLoop.sampleInterval else { return }
        samples = (samples.newer, sample)
    }

    /// What was counted until five to ten seconds ago, for rates.
    package var earlierSample: TrafficSample { samples.older.at == .zero ? samples.newer : samples.older }
}

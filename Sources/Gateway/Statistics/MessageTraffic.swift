import Primitives
import Topology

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

    mutating func countGet(autoAck: Bool, redelivered isRedelivered: Bool) {
        if autoAck { autoAckGets += 1 } else { gets += 1 }
        if isRedelivered { redelivered += 1 }
    }

    package static func += (sum: inout DeliveryTraffic, more: DeliveryTraffic) {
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
    package var deadLettered: UInt64 = 0
    /// From quorum queues.
    package var quorum = DeliveryTraffic()
    /// From transient queues, which clients know as classic ones.
    package var classic = DeliveryTraffic()

    /// Nothing yet.
    package init() {}

    /// Messages that went to a queue at least.
    package var routed: UInt64 { received - returned - dropped }

    /// That of the queue's type.
    subscript(queue: QueueRecord) -> DeliveryTraffic {
        get { queue.hasClassicRules ? classic : quorum }
        set { if queue.hasClassicRules { classic = newValue } else { quorum = newValue } }
    }

    /// Adds what another broker or channel counted.
    package static func += (sum: inout MessageTraffic, more: MessageTraffic) {
        sum.received += more.received
        sum.receivedToConfirm += more.receivedToConfirm
        sum.confirmed += more.confirmed
        sum.returned += more.returned
        sum.dropped += more.dropped
        sum.circled += more.circled
        sum.deadLettered += more.deadLettered
        sum.quorum += more.quorum
        sum.classic += more.classic
    }
}

import Primitives
package import Topology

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
    /// Dead letters that were dropped because they would have gone round a cycle of queues for ever.
    package var circled: UInt64 = 0
    /// Dead letters that all their target queues have confirmed.
    package var deadLettered: UInt64 = 0
    /// Dead letters that matched no queue. They are not part of `received` or `dropped`.
    package var unroutableDeadLetters: UInt64 = 0
    /// Deliveries that were dropped because an MQTT client did not keep up.
    package var overflowed: UInt64 = 0
    /// Stored inline, because a direct reply and a get update it.
    private var fromQuorum = DeliveryTraffic()
    private var fromClassic = DeliveryTraffic()
    private var fromStream = DeliveryTraffic()

    package init() {}

    /// Published messages that were routed to at least one queue.
    package var routed: UInt64 { received - returned - dropped }

    /// The deliveries from queues of one type.
    package subscript(type: QueueType) -> DeliveryTraffic {
        get {
            switch type {
            case .quorum: fromQuorum
            case .classic: fromClassic
            case .stream: fromStream
            }
        }
        set {
            switch type {
            case .quorum: fromQuorum = newValue
            case .classic: fromClassic = newValue
            case .stream: fromStream = newValue
            }
        }
    }

    /// The deliveries from queues that follow the same rules as this one.
    subscript(queue: QueueRecord) -> DeliveryTraffic {
        get { self[queue.effectiveType] }
        set { self[queue.effectiveType] = newValue }
    }

    /// The deliveries from queues of all types.
    package var deliveries: DeliveryTraffic { QueueType.allCases.reduce(into: DeliveryTraffic()) { $0 += self[$1] } }

    /// Adds what another event loop or channel counted.
    package static func += (sum: inout MessageTraffic, more: MessageTraffic) {
        sum.received += more.received
        sum.receivedToConfirm += more.receivedToConfirm
        sum.confirmed += more.confirmed
        sum.returned += more.returned
        sum.dropped += more.dropped
        sum.circled += more.circled
        sum.deadLettered += more.deadLettered
        sum.unroutableDeadLetters += more.unroutableDeadLetters
        sum.overflowed += more.overflowed
        sum.fromQuorum += more.fromQuorum
        sum.fromClassic += more.fromClassic
        sum.fromStream += more.fromStream
    }
}

package import Topology

package struct DeliveryTraffic: Hashable, Sendable {
    package var toConsumers: UInt64 = 0
    package var toAutoAckConsumers: UInt64 = 0
    package var gets: UInt64 = 0
    package var autoAckGets: UInt64 = 0
    package var emptyGets: UInt64 = 0
    /// The part of `delivered` that had been delivered before.
    package var redelivered: UInt64 = 0
    package var acknowledged: UInt64 = 0

    package init() {}

    /// All consumer deliveries and gets, in both acknowledgement modes.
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
    package var received: UInt64 = 0
    /// The part of `received` that was published in confirm mode.
    package var receivedToConfirm: UInt64 = 0
    /// Publishes that the broker confirmed (`basic.ack`).
    package var confirmed: UInt64 = 0
    /// Unroutable messages that were returned to their publishers.
    package var returned: UInt64 = 0
    /// Unroutable messages that were dropped because their publishers did not request a return.
    package var dropped: UInt64 = 0
    package var droppedInCycle: UInt64 = 0
    /// Dead letters that all their target queues have confirmed.
    package var deadLettered: UInt64 = 0
    /// Dead letters that matched no queue. They are not part of `received` or `dropped`.
    package var unroutableDeadLetters: UInt64 = 0
    /// Deliveries that were dropped because an MQTT client did not keep up.
    package var overflowed: UInt64 = 0
    /// Separate fields instead of a dictionary, because every direct reply and get updates them.
    private var fromQuorum = DeliveryTraffic()
    private var fromClassic = DeliveryTraffic()
    private var fromStream = DeliveryTraffic()

    package init() {}

    /// Published messages that were routed to at least one queue.
    package var routed: UInt64 { received - returned - dropped }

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

    package var deliveries: DeliveryTraffic { QueueType.allCases.reduce(into: DeliveryTraffic()) { $0 += self[$1] } }

    package static func += (sum: inout MessageTraffic, more: MessageTraffic) {
        sum.received += more.received
        sum.receivedToConfirm += more.receivedToConfirm
        sum.confirmed += more.confirmed
        sum.returned += more.returned
        sum.dropped += more.dropped
        sum.droppedInCycle += more.droppedInCycle
        sum.deadLettered += more.deadLettered
        sum.unroutableDeadLetters += more.unroutableDeadLetters
        sum.overflowed += more.overflowed
        sum.fromQuorum += more.fromQuorum
        sum.fromClassic += more.fromClassic
        sum.fromStream += more.fromStream
    }
}

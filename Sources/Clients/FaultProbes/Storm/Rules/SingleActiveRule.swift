import Bench
package import Primitives

/// Deliveries switch to another consumer only after a lost connection, or after the active consumer's node was
/// unreachable for a while. Deliveries in flight to the old consumer may arrive after the new one has received the same
/// messages.
package struct SingleActiveRule: StormRule {
    /// The minimum time before a node counts as unreachable.
    private static let failureTimeout = Interval.milliseconds(300)

    private let consumers: Int
    /// The first consumer to receive each message, numbered from 1, by publisher connection and sequence.
    private var receivers: [UInt32: [UInt8]] = [:]
    private var losses = 0

    /// - Parameter consumers: the number of the queue's consumers. The node of each may become unreachable.
    package init(consumers: Int) { self.consumers = consumers }

    package func repeatsAfterAck(redelivered: Bool) -> Bool { true }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard !delivery.redelivered else { return nil }
        let index = Int(delivery.send.sequence)
        var list = receivers.removeValue(forKey: delivery.send.connection) ?? []
        if index >= list.count { list.append(contentsOf: repeatElement(0, count: index + 1 - list.count)) }
        list[index] = UInt8(truncatingIfNeeded: delivery.consumer % 255 + 1)
        receivers[delivery.send.connection] = list
        return nil
    }

    package mutating func lost(consumer: Int) { losses += 1 }

    package mutating func judge(after time: Interval) -> String? {
        let possibleTimeouts = consumers * Int(time.nanoseconds / SingleActiveRule.failureTimeout.nanoseconds + 1)
        let handOvers = receivers.values.reduce(0) { $0 + SingleActiveRule.handOvers($1) }
        guard handOvers > losses + possibleTimeouts else { return nil }
        return
            "the active consumer changed \(handOvers) times, but failures explain at most \(losses + possibleTimeouts)"
    }

    private static func handOvers(_ receivers: [UInt8]) -> Int {
        var count = 0
        var last: UInt8 = 0
        for receiver in receivers where receiver != 0 {
            if last != 0 && receiver != last { count += 1 }
            last = receiver
        }
        return count
    }
}

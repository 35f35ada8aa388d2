package import Primitives

/// One consumer gets the messages until it is gone: of what the queue's publisher sends, a stretch goes to one consumer
/// and the next to another only after a hand-over. That takes a lost connection, or a node that the others did not hear
/// for a while, whose consumers are passed over. What was on its way to those comes late, when others have it already.
package struct SingleActiveRule: StormRule {
    /// No node counts as silent before.
    private static let shortestSilence = Interval.milliseconds(300)

    private let consumers: Int
    /// By publisher connection and sequence: who got it first, from 1.
    private var takers: [UInt32: [UInt8]] = [:]
    private var losses = 0

    /// - Parameter consumers: of the queue; the node of each may be silent.
    package init(consumers: Int) { self.consumers = consumers }

    package func repeatsAfterAck(redelivered: Bool) -> Bool { true }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard !delivery.redelivered else { return nil }
        let index = Int(delivery.send.sequence)
        var list = takers.removeValue(forKey: delivery.send.connection) ?? []
        if index >= list.count { list.append(contentsOf: repeatElement(0, count: index + 1 - list.count)) }
        list[index] = UInt8(truncatingIfNeeded: delivery.consumer % 255 + 1)
        takers[delivery.send.connection] = list
        return nil
    }

    package mutating func lost(consumer: Int) { losses += 1 }

    package mutating func judge(after time: Interval) -> String? {
        let silences = consumers * Int(time.nanoseconds / SingleActiveRule.shortestSilence.nanoseconds + 1)
        let handOvers = takers.values.reduce(0) { $0 + SingleActiveRule.handOvers($1) }
        guard handOvers > losses + silences else { return nil }
        return
            "the active consumer changed \(handOvers) times, but failures explain at most \(losses + silences)"
    }

    private static func handOvers(_ takers: [UInt8]) -> Int {
        var count = 0
        var last: UInt8 = 0
        for taker in takers where taker != 0 {
            if last != 0 && taker != last { count += 1 }
            last = taker
        }
        return count
    }
}

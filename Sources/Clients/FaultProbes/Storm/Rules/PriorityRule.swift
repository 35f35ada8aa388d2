/// Higher priorities go first. While messages are published nobody can tell from outside what waits with them; so it is
/// judged at the end, when one consumer takes what was published while there was none. What was delivered before
/// goes before all others and is left out.
package struct PriorityRule: StormRule {
    /// From the lowest; the second is that of messages without one.
    package static let priorities: [UInt8?] = [1, nil, 9]

    private var isDraining = false
    private var lowest = Int.max

    package init() {}

    /// The index of a message's priority among `priorities`.
    package static func level(of send: StormLedger.Send) -> Int { Int(send.sequence % UInt64(priorities.count)) }

    package mutating func beginDrain() { isDraining = true }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard isDraining, !delivery.redelivered else { return nil }
        let level = PriorityRule.level(of: delivery.send)
        defer { lowest = min(lowest, level) }
        return level > lowest ? "delivered after a message of lower priority" : nil
    }
}

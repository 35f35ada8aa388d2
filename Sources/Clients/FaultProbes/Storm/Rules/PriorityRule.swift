package import Bench
package import Primitives

/// Higher priorities are delivered first. During publishing a client cannot know which messages are ready, so the rule
/// is checked at the end, when one consumer drains a backlog. Redeliveries precede all other messages and are ignored.
package struct PriorityRule: StormRule {
    /// In ascending order; nil is the default priority.
    package static let priorities: [UInt8?] = [1, nil, 9]

    private var isDraining = false
    private var lowestLevelSeen = Int.max

    package init() {}

    package static func level(of send: Send) -> Int { Int(send.sequence % UInt64(priorities.count)) }

    package mutating func beginDrain(at now: Instant) { isDraining = true }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard isDraining, !delivery.redelivered else { return nil }
        let level = PriorityRule.level(of: delivery.send)
        defer { lowestLevelSeen = min(lowestLevelSeen, level) }
        return level > lowestLevelSeen ? "delivered after a message of lower priority" : nil
    }
}

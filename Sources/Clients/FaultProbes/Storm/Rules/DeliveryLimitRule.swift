package import Bench

/// Poison messages are delivered once more than the limit and then dead-lettered; other messages are not. A lost
/// connection may lose a rejection, and may count as a failed delivery of the consumer's unacknowledged messages.
package struct DeliveryLimitRule: StormRule {
    private let limit: UInt64
    /// For each poison message, its delivery count and the value of `losses` at its first delivery.
    private var deliveries: [Send: (count: UInt64, losses: UInt64)] = [:]
    /// Lost consumer connections. Each fails the consumer's unacknowledged deliveries, including those in flight.
    private var losses: UInt64 = 0

    package init(limit: UInt64) { self.limit = limit }

    /// Whether consumers reject this message every time.
    package static func isPoison(_ send: Send) -> Bool { send.sequence % 50 == 7 }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard DeliveryLimitRule.isPoison(delivery.send) else { return nil }
        deliveries[delivery.send, default: (0, losses)].count += 1
        guard let (count, lossesAtFirstDelivery) = deliveries[delivery.send] else { return nil }
        let maxDeliveries = limit + 1 + losses - lossesAtFirstDelivery
        return count > maxDeliveries ? "delivered \(count) times, but at most \(maxDeliveries) are allowed" : nil
    }

    package mutating func recordDeadLetter(_ deadLetter: StormDeadLetter) -> String? {
        guard deadLetter.reason == "delivery_limit" else {
            return "dead-lettered as \(deadLetter.reason) instead of delivery_limit"
        }
        let failures = (deliveries[deadLetter.send]?.count ?? 0) + losses
        return failures <= limit ? "dead-lettered after \(failures) failures, but \(limit) are allowed" : nil
    }

    package mutating func lost(consumer: Int) { losses += 1 }
}

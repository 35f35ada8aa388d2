/// Messages that always fail are delivered once more often than the limit says, and then die of it; others do not. With
/// a connection a rejection may be lost, and a message that the consumer held may count as failed.
package struct DeliveryLimitRule: StormRule {
    private let limit: UInt64
    /// Deliveries of messages that always fail, and the losses before the first.
    private var deliveries: [StormLedger.Send: (count: UInt64, losses: UInt64)] = [:]
    /// Connections that consumers lost: each fails what they held, whether it had arrived or not.
    private var losses: UInt64 = 0

    package init(limit: UInt64) { self.limit = limit }

    /// Consumers reject this one whenever they get it.
    package static func isPoison(_ send: StormLedger.Send) -> Bool { send.sequence % 50 == 7 }

    package mutating func deliver(_ delivery: StormDelivery) -> String? {
        guard DeliveryLimitRule.isPoison(delivery.send) else { return nil }
        deliveries[delivery.send, default: (0, losses)].count += 1
        guard let (count, before) = deliveries[delivery.send] else { return nil }
        let most = limit + 1 + losses - before
        return count > most ? "delivered \(count) times, but at most \(most) are allowed" : nil
    }

    package mutating func noteDeadLetter(_ letter: StormLetter) -> String? {
        guard letter.reason == "delivery_limit" else {
            return "dead-lettered as \(letter.reason) instead of delivery_limit"
        }
        let failures = (deliveries[letter.send]?.count ?? 0) + losses
        return failures <= limit ? "dead-lettered after \(failures) failures, but \(limit) are allowed" : nil
    }

    package mutating func lost(consumer: Int) { losses += 1 }
}

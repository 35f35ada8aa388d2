#if TEST_HOOKS
    import Primitives
    import QueueClient
    import QuorumQueue

    /// A delivery fault that `test.sabotage` injects once into a real node, to prove that the failover probe and the
    /// storm test detect it. The packaged server is compiled without this file's contents.
    package enum SabotageKind: String, Sendable, CaseIterable {
        /// A message is settled without being delivered.
        case drop
        /// A message is delivered twice, both times without the redelivered flag.
        case duplicate
        /// Two consecutive messages are delivered in reverse order.
        case swap
    }

    /// Injects the configured fault once, a few hundred deliveries after the node has started.
    final class Sabotage {
        private static let sabotagedDelivery = 300

        private let kind: SabotageKind
        private var deliveryCount = 0
        private var delayedDelivery: (consumer: UInt32, number: UInt64, body: Bytes)?

        init(_ kind: SabotageKind) { self.kind = kind }

        /// Delivers a message to a consumer, unless this is the delivery to sabotage.
        func deliver(
            _ body: Bytes, _ number: UInt64, _ deliveryRecord: DeliveryRecord, to source: any QueueConsumer,
            _ consumer: UInt32,
            at session: QueueSession
        ) {
            func deliver() { source.deliver(firstNumber: number, deliveryRecord, MessageBodies(body)) }
            deliveryCount += 1
            if let delayedDelivery, delayedDelivery.consumer == consumer {
                self.delayedDelivery = nil
                deliver()
                return source.deliver(
                    firstNumber: delayedDelivery.number, DeliveryRecord(), MessageBodies(delayedDelivery.body))
            }
            guard deliveryCount == Sabotage.sabotagedDelivery else { return deliver() }
            switch kind {
            case .drop: session.settle(consumer, number...number)
            case .duplicate: for _ in 0..<2 { deliver() }
            case .swap: delayedDelivery = (consumer, number, body)
            }
        }
    }
#endif

import Primitives
import QuorumQueue
import Testing

struct ConsumerTests {
    let a = session(1)
    func consumer(_ number: UInt32) -> ConsumerID { ConsumerID(session: a, number: number) }

    @Test func consumersTakeTurns() {
        var queue = QueueHarness()
        _ = queue.apply(
            .session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 2)),
            .attach(consumer: 2, ConsumerOptions(prefetch: 9)))
        #expect(
            queue.apply(.session(a, 4), .enqueue(6)) == [
                .applied(a, through: 9),
                QueueHarness.delivery(consumer(1), 1, index: 2, 0...0),
                QueueHarness.delivery(consumer(2), 1, index: 2, 1...1),
                QueueHarness.delivery(consumer(1), 2, index: 2, 2...2),
                // The first has no credit left; the second, now alone, gets the rest at once.
                QueueHarness.delivery(consumer(2), 2, index: 2, 3...5),
            ])
    }

    @Test func higherPriorityConsumerIsServedWhileItHasCredit() {
        var queue = QueueHarness()
        _ = queue.apply(
            .session(a, 1), .open, .attach(consumer: 1, ConsumerOptions()),
            .attach(consumer: 2, ConsumerOptions(prefetch: 2, priority: 1)))
        #expect(
            queue.apply(.session(a, 4), .enqueue(3)) == [
                .applied(a, through: 6), QueueHarness.delivery(consumer(2), 1, index: 2, 0...1),
                QueueHarness.delivery(consumer(1), 1, index: 2, 2...2),
            ])
    }

    @Test func prefetchLimitsUnacknowledgedMessages() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 3)), .enqueue(10))
        #expect(queue.machine.messagesUnacknowledged == 3)
        #expect(
            queue.apply(.session(a, 13), .settle(consumer: 1, 2...2))
                == [.applied(a, through: 13), QueueHarness.delivery(consumer(1), 4, index: 1, 3...3)])
        #expect(queue.apply(.session(a, 14), .settle(consumer: 1, 2...2)) == [.applied(a, through: 14)])
        _ = queue.apply(.session(a, 15), .setPrefetch(consumer: 1, 1))
        #expect(queue.apply(.session(a, 16), .settle(consumer: 1, 1...3)) == [.applied(a, through: 16)])
        #expect(
            queue.apply(.session(a, 17), .setPrefetch(consumer: 1, 0))
                == [.applied(a, through: 17), QueueHarness.delivery(consumer(1), 5, index: 1, 4...9)])
    }

    @Test func trafficCountsPublishesDeliveriesAndAcknowledgements() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 3)), .enqueue(5))
        _ = queue.apply(.session(a, 8), .settle(consumer: 1, 1...1), .return(consumer: 1, 2...2, .unused))
        let traffic = queue.machine.traffic
        #expect(traffic.published == 5 && traffic.acknowledged == 1)
        // Three initial deliveries, then one after the ack and one after the requeue.
        #expect(traffic.delivered == 5 && traffic.redelivered == 1)
    }

    @Test func requeuedMessagesKeepTheirPositions() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 4)), .enqueue(6))
        #expect(
            queue.apply(
                .session(a, 9), .return(consumer: 1, 4...4, .failed), .return(consumer: 1, 2...2, .unused),
                .discard(consumer: 1, 1...1)) == [
                    .applied(a, through: 11), QueueHarness.delivery(consumer(1), 5, index: 1, 1...1, acquired: 1),
                    QueueHarness.delivery(consumer(1), 6, index: 1, 3...3, acquired: 1, failed: 1),
                    QueueHarness.delivery(consumer(1), 7, index: 1, 4...4),
                ])
        // A new leader can resend the outstanding deliveries with their original delivery counts.
        #expect(queue.machine.deliveries(to: consumer(1), after: 5).map(\.deliveryRecord.deliveryCount) == [1, 0])
        #expect(queue.machine.deliveries(to: consumer(1), after: 5).map(\.deliveryRecord.redelivered) == [true, false])
        #expect(queue.machine.deliveries(to: consumer(1), after: 7).isEmpty)
    }

    @Test func detachedConsumerKeepsItsMessagesUntilSettled() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(exclusive: true)), .enqueue(2))
        #expect(queue.apply(.session(a, 5), .detach(consumer: 1), .enqueue(1)) == [.applied(a, through: 6)])
        #expect(queue.machine.consumerCount == 0)
        #expect(queue.machine.consumers(of: a) == [consumer(1)])
        #expect(queue.machine.messagesUnacknowledged == 2)
        _ = queue.apply(.session(a, 7), .settle(consumer: 1, 1...1), .return(consumer: 1, 2...2, .unused))
        #expect(queue.machine.consumers(of: a).isEmpty)
        #expect(queue.machine.messagesReady == 2)
    }

    @Test func exclusiveConsumerConflictsWithAnyOther() {
        var queue = QueueHarness()
        let b = session(2)
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions()))
        _ = queue.apply(.session(b, 1), .open)
        let exclusive = Command.attach(consumer: 2, ConsumerOptions(exclusive: true))
        func refusalEffects(_ session: SessionID, _ sequence: UInt64, _ reason: ConsumerRefusal) -> [QueueEffect] {
            [.outcome(session, sequence: sequence, .consumerRefused(reason)), .applied(session, through: sequence)]
        }
        #expect(queue.apply(.session(b, 2), exclusive) == refusalEffects(b, 2, .exclusive))
        _ = queue.apply(.session(a, 3), .detach(consumer: 1))
        #expect(queue.apply(.session(b, 3), exclusive) == [.applied(b, through: 3)])
        #expect(queue.apply(.session(b, 4), exclusive) == refusalEffects(b, 4, .duplicate))
        #expect(
            queue.apply(.session(a, 4), .attach(consumer: 3, ConsumerOptions())) == refusalEffects(a, 4, .exclusive))
        _ = queue.apply(.session(b, 5), .close)
        #expect(queue.apply(.session(a, 5), .attach(consumer: 4, ConsumerOptions())) == [.applied(a, through: 5)])
    }

    @Test func aGetTakesOneMessage() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .enqueue(2))
        #expect(
            queue.apply(.session(a, 4), .get(autoAck: false)) == [
                .outcome(a, sequence: 4, .got(number: 1, remaining: 1)),
                QueueHarness.delivery(consumer(0), 1, index: 1, 0...0), .applied(a, through: 4),
            ])
        #expect(queue.machine.consumers(of: a) == [consumer(0)])
        #expect(queue.machine.consumerCount == 0)
        // A retried get has the same outcome and takes no second message.
        #expect(
            queue.apply(.session(a, 4), .get(autoAck: false)) == [
                .outcome(a, sequence: 4, .got(number: 1, remaining: 1)), .applied(a, through: 4),
            ])
        _ = queue.apply(.session(a, 5), .return(consumer: 0, 1...1, .failed))
        #expect(queue.machine.consumers(of: a).isEmpty)
        #expect(
            queue.apply(.session(a, 6), .get(autoAck: true)) == [
                .outcome(a, sequence: 6, .got(number: 2, remaining: 1)),
                QueueHarness.delivery(consumer(0), 2, index: 1, 0...0, acquired: 1, failed: 1), .applied(a, through: 6),
            ])
    }

    @Test func purgeKeepsUnacknowledgedMessages() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 2)), .enqueue(5))
        _ = queue.apply(.session(a, 8), .detach(consumer: 1), .return(consumer: 1, 1...1, .failed))
        #expect(
            queue.apply(.session(a, 10), .purge) == [.outcome(a, sequence: 10, .purged(4)), .applied(a, through: 10)])
        #expect(queue.machine.liveMessages() == [MessageID(index: LogIndex(1), ordinal: 1)])
    }

    @Test func detachingUnknownConsumerRequeuesWithoutCountingFailure() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions()), .enqueue(1))
        #expect(queue.apply(.detachUnknown(consumer(1))) == [])
        #expect(queue.machine.consumerCount == 0)
        #expect(
            queue.apply(.session(a, 4), .attach(consumer: 2, ConsumerOptions()))
                == [.applied(a, through: 4), QueueHarness.delivery(consumer(2), 1, index: 1, 0...0, acquired: 1)])
        #expect(
            queue.apply(.detachUnknown(consumer(7)), .detachUnknown(ConsumerID(session: session(8), number: 1))) == [])
        #expect(queue.machine.messagesUnacknowledged == 1)
    }

    /// A message in flight to an auto-ack consumer would be lost if the queue were deleted.
    @Test func inFlightAutoAckMessagesPreventDeleteIfEmpty() {
        var queue = QueueHarness(settings: QueueSettings(version: 4))
        _ = queue.apply(
            .session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 9, autoAck: true)), .enqueue(2))
        #expect(
            queue.apply(.session(a, 5), .seal(.ifEmpty)).contains(
                .outcome(a, sequence: 5, .inUse(ready: 0, others: 2, consumers: 0))))
        #expect(
            queue.apply(.session(a, 6), .settle(consumer: 1, 1...2), .seal(.ifEmpty)).contains(
                .outcome(a, sequence: 7, .sealed(ready: 0))))
    }

    /// Reviving is the operator's command to deliver dead letters again.
    @Test func revivedRejectedMessageIsFlaggedRedelivered() {
        var queue = QueueHarness(settings: QueueSettings(version: 4))
        var rules = QueueRules()
        rules.hasDeadLetterExchange = true
        _ = queue.apply(.configure(rules, asOf: .zero))
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 9)), .enqueue(1))
        _ = queue.apply(.session(a, 4), .discard(consumer: 1, 1...1))
        let deliveryRecord = queue.apply(.session(a, 5), .reviveDeadLetters).compactMap { effect in
            if case .deliver(let delivery) = effect { delivery.deliveryRecord } else { nil }
        }
        #expect(deliveryRecord == [DeliveryRecord(redelivered: true)])
    }
}

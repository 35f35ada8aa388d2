import Primitives
import QuorumQueue
import Testing

/// Message TTLs and delays. In these tests, an entry's time in milliseconds equals its index.
@Suite struct ExpiryTests {
    private let a = session(1)
    private var consumer: ConsumerID { ConsumerID(session: a, number: 1) }

    @Test func expiredMessageAfterQueueHeadIsNotDelivered() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .enqueue(1), .enqueue(1, PublishOptions(expiration: 2)), .enqueue(1))
        for _ in 0..<4 { _ = queue.apply(.tick) }
        // Only the head of the queue is checked for expiry.
        #expect(queue.machine.messagesReady == 3)
        #expect(
            queue.apply(.session(a, 5), .attach(consumer: 1, ConsumerOptions())) == [
                .applied(a, through: 5), QueueHarness.delivery(consumer, 1, index: 1, 0...0),
                QueueHarness.delivery(consumer, 2, index: 1, 2...2),
            ])
        #expect(queue.machine.isEmpty == false && queue.machine.messagesReady == 0)
    }

    @Test func zeroTTLMessageIsDeliveredOnlyToWaitingConsumer() {
        var queue = QueueHarness()
        let message = Command.enqueue(1, PublishOptions(expiration: 0))
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 1)))
        #expect(
            queue.apply(.session(a, 3), message, message)
                == [.applied(a, through: 4), QueueHarness.delivery(consumer, 1, index: 2, 0...0)])
        #expect(queue.machine.messagesReady == 0)
    }

    /// The requeue comes within the same millisecond, while another consumer is waiting.
    @Test(
        arguments: [
            .return(consumer: 1, 1...1, .refused), .return(consumer: 1, 1...1, .unused),
            .return(consumer: 1, 1...1, .lost), .postpone(consumer: 1, 1...1, .failed, until: .zero), .close,
        ] as [Command], [0, 5] as [UInt64])
    func zeroTTLMessageExpiresWhenItIsRequeued(requeue: Command, link: UInt64) {
        var options = ConsumerOptions()
        options.link = link
        for version in [8, 9] as [UInt32] {
            var queue = QueueHarness(settings: QueueSettings(version: version))
            _ = queue.apply(
                .session(a, 1), .open, .attach(consumer: 1, options), .enqueue(1, PublishOptions(expiration: 0)),
                .serve, .session(session(2), 1), .open, .attach(consumer: 1, ConsumerOptions()), .session(a, 5), requeue
            )
            #expect(queue.machine.isEmpty == (version == 9))
            #expect(queue.machine.traffic.removals.dropped[.expired] == (version == 9 ? 1 : 0))
        }
    }

    @Test func delayedMessageIsDeliveredInPublishOrderOnceDue() {
        var queue = QueueHarness(settings: QueueSettings(version: 3))
        let delayedEnqueue = Command.enqueue(1, PublishOptions(delay: 3))
        _ = queue.apply(.session(a, 1), .open, .enqueue(2), delayedEnqueue)
        for _ in 0..<4 { _ = queue.apply(.tick) }
        _ = queue.apply(.session(a, 5), .enqueue(1))
        #expect(queue.machine.messagesDelayed == 0)
        #expect(
            queue.apply(.session(a, 6), .attach(consumer: 1, ConsumerOptions())) == [
                .applied(a, through: 6), QueueHarness.delivery(consumer, 1, index: 1, 0...1),
                QueueHarness.delivery(consumer, 3, index: 1, 2...2),
                QueueHarness.delivery(consumer, 4, index: 6, 0...0),
            ])
    }

    /// A message over its delivery limit is parked for an operator.
    @Test func parkedMessageDoesNotCountTowardsLengthLimit() {
        var queue = QueueHarness(settings: QueueSettings(version: 3))
        var rules = QueueRules()
        rules.maxLength = 1
        rules.overflow = .rejectPublish
        rules.deliveryLimit = 0
        _ = queue.apply(.configure(rules, asOf: .zero))
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions()), .enqueue(1))
        _ = queue.apply(.session(a, 4), .return(consumer: 1, 1...1, .failed), .detach(consumer: 1))
        #expect(queue.machine.messagesDead == 1)
        #expect(queue.apply(.session(a, 6), .enqueue(1)) == [.applied(a, through: 6)])
        // With a dead-letter exchange, dead letters count towards the limit until they are forwarded.
        rules.hasDeadLetterExchange = true
        _ = queue.apply(.configure(rules, asOf: .zero))
        _ = queue.apply(.session(a, 7), .purge)
        #expect(
            queue.apply(.session(a, 8), .enqueue(1)) == [
                .outcome(a, sequence: 8, .rejected(.full)), .applied(a, through: 8),
            ])
    }

    /// Otherwise a new leader with stale metadata would drop messages under a limit that has been removed.
    @Test func rulesFromOlderMetadataAreIgnored() {
        var queue = QueueHarness()
        var rules = QueueRules()
        rules.maxLength = 1
        _ = queue.apply(.configure(QueueRules(), asOf: LogIndex(9)))
        _ = queue.apply(.session(a, 1), .open, .enqueue(3))
        _ = queue.apply(.configure(rules, asOf: LogIndex(8)))
        #expect(queue.machine.messagesReady == 3)
        _ = queue.apply(.configure(rules, asOf: LogIndex(10)))
        #expect(queue.machine.messagesReady == 1)
    }

    @Test func repeatedlyRejectedMessageBacksOffExponentially() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions()), .enqueue(1))
        var waits: [UInt64] = []
        for number in 1...20 as ClosedRange<UInt64> {
            _ = queue.apply(.session(a, 3 + number), .return(consumer: 1, number...number, .refused))
            let due = queue.machine.nextTimeout?.milliseconds ?? queue.index
            waits.append(due - queue.index)
            guard due > queue.index else { continue }
            #expect(queue.machine.messagesDelayed == 1)
            queue.index = due - 1
            #expect(queue.apply(.tick).count == 1)
        }
        #expect(waits == Array(repeating: 0, count: 10) + [1, 2, 4, 8, 16, 32, 64, 128, 256, 512].map { $0 * 1_000 })
        _ = queue.apply(.session(a, 24), .return(consumer: 1, 21...21, .refused))
        #expect(queue.machine.messagesDead == 1)
    }
}

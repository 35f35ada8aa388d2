import Primitives
import QuorumQueue
import Testing

/// Publishers that number their messages.
@Suite struct PublisherTests {
    private let a = session(1)

    private func message(_ number: UInt64, of publisher: UInt64 = 7) -> Command {
        .enqueue(1, PublishOptions(publishingID: PublishingID(publisher: publisher, number: number)))
    }

    /// A queue that refuses what it has no room for.
    private func queueRejectingPublishes(beyond length: UInt64) -> QueueHarness {
        var queue = QueueHarness()
        var rules = QueueRules()
        rules.maxLength = length
        rules.overflow = .rejectPublish
        _ = queue.apply(.configure(rules, asOf: .zero))
        return queue
    }

    @Test func duplicatePublishIsConfirmedAndDropped() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, message(1), message(2))
        #expect(queue.apply(.session(a, 4), message(2), message(1), message(3)) == [.applied(a, through: 6)])
        #expect(queue.machine.messagesReady == 3)
        // After a crash the same publisher has another session.
        let b = session(2)
        #expect(queue.apply(.session(b, 1), .open, message(3), message(4)) == [.applied(b, through: 3)])
        #expect(queue.machine.messagesReady == 4)
        // Another publisher has numbers of its own.
        _ = queue.apply(.session(b, 4), message(1, of: 8))
        #expect(queue.machine.messagesReady == 5)
    }

    /// A skipped number may belong to a returned message or to another channel's message.
    @Test func skippedNumbersAreAcceptedLater() {
        var queue = QueueHarness(settings: QueueSettings(version: 3))
        _ = queue.apply(.session(a, 1), .open, message(5), message(9))
        _ = queue.apply(.session(a, 4), message(7), message(7), message(6), message(9), message(5))
        #expect(queue.machine.messagesReady == 4)
        _ = queue.apply(.session(a, 9), message(8), message(8), message(10))
        #expect(queue.machine.messagesReady == 6)
    }

    /// With two channels, the higher number may arrive first.
    @Test func numbersBelowFirstAreAcceptedOnce() {
        var queue = QueueHarness(settings: QueueSettings(version: 4))
        _ = queue.apply(.session(a, 1), .open, message(5), message(2), message(2), message(3), message(3))
        #expect(queue.machine.messagesReady == 3)
        _ = queue.apply(.session(a, 7), message(4), message(4), message(5), message(1), message(1), message(6))
        #expect(queue.machine.messagesReady == 6)
    }

    @Test func refusedNumberIsAcceptedOnRetry() {
        var queue = queueRejectingPublishes(beyond: 1)
        _ = queue.apply(.session(a, 1), .open, message(1))
        #expect(
            queue.apply(.session(a, 3), message(2)) == [
                .outcome(a, sequence: 3, .rejected(.full)), .applied(a, through: 3),
            ])
        // The retry may arrive after a later number that was accepted.
        _ = queue.apply(.session(a, 4), .purge, message(3))
        _ = queue.apply(.session(a, 6), .purge, message(2))
        #expect(queue.machine.messagesReady == 1)
        _ = queue.apply(.session(a, 8), .purge, message(2), message(3))
        #expect(queue.machine.messagesReady == 0)
    }

    /// The queue refuses more numbers than it can remember. None of them may be mistaken for a stored message.
    @Test func refusedNumbersAreNeverTreatedAsDuplicates() {
        var queue = queueRejectingPublishes(beyond: 0)
        _ = queue.apply(.session(a, 1), .open)
        for number in 1...300 as ClosedRange<UInt64> { _ = queue.apply(.session(a, 1 + number), message(number)) }
        _ = queue.apply(.configure(QueueRules(), asOf: .zero))
        for number in 1...300 as ClosedRange<UInt64> { _ = queue.apply(.session(a, 301 + number), message(number)) }
        #expect(queue.machine.messagesReady == 300)
        _ = queue.apply(.session(a, 602), message(300))
        #expect(queue.machine.messagesReady == 300)
    }

    @Test func leastRecentlyActivePublisherIsEvicted() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open)
        for publisher in 0...4_096 as ClosedRange<UInt64> {
            _ = queue.apply(.session(a, 2 + publisher), message(1, of: publisher))
        }
        _ = queue.apply(.session(a, 4_099), message(1, of: 1), message(1, of: 0))
        #expect(queue.machine.messagesReady == 4_098)
    }
}

import Primitives
import QuorumQueue
import Testing

struct SessionTests {
    let a = session(1)

    @Test func commandsAreAppliedOnceAndInOrder() {
        var queue = QueueHarness()
        #expect(queue.apply(.session(a, 1), .open, .enqueue(2)) == [.applied(a, through: 3)])
        // A retry, as after a leader change, gets the same reply and stores nothing.
        #expect(queue.apply(.session(a, 1), .open, .enqueue(2)) == [.applied(a, through: 3)])
        #expect(queue.machine.messagesReady == 2)
        // After a gap, all following commands are refused.
        #expect(queue.apply(.session(a, 5), .enqueue(1), .enqueue(1, length: 9)) == [.outOfSequence(a, expected: 4)])
        #expect(queue.machine.messagesReady == 2)
        // Of a partly applied run, only the remaining messages are stored.
        #expect(queue.apply(.session(a, 2), .enqueue(5)) == [.applied(a, through: 6)])
        #expect(
            queue.machine.liveMessages() == [
                MessageID(index: LogIndex(1), ordinal: 0), MessageID(index: LogIndex(1), ordinal: 1),
                MessageID(index: LogIndex(4), ordinal: 2), MessageID(index: LogIndex(4), ordinal: 3),
                MessageID(index: LogIndex(4), ordinal: 4),
            ])
        #expect(queue.machine.lastApplied(a) == 6)
    }

    @Test func progressIsReportedOncePerSessionAndEntry() {
        var queue = QueueHarness()
        let b = session(2)
        let effects = queue.apply(
            .session(a, 1), .open, .enqueue(1), .session(b, 1), .open, .session(a, 3), .enqueue(4))
        #expect(effects == [.applied(a, through: 6), .applied(b, through: 1)])
    }

    @Test func outcomesAreRepeatedUntilAcknowledgedByLowWater() {
        var queue = QueueHarness()
        let empty = QueueEffect.outcome(a, sequence: 2, .getEmpty)
        let purged = QueueEffect.outcome(a, sequence: 4, .purged(1))
        let commands: [Command] = [.get(autoAck: false), .enqueue(1), .purge]
        #expect(
            queue.apply([.session(a, 1), .open] + commands) == [empty, purged, .applied(a, through: 4)])
        // The repeated outcomes are the original ones, although the queue has changed.
        _ = queue.apply(.session(a, 5), .enqueue(3))
        #expect(queue.apply([.session(a, 2)] + commands) == [empty, purged, .applied(a, through: 7)])
        #expect(queue.machine.outcomes(of: a, after: 2).map(\.sequence) == [4])
        #expect(
            queue.apply([.session(a, firstSequence: 2, lowWater: 3)] + commands) == [purged, .applied(a, through: 7)])
        // The low-water mark never decreases and never exceeds the last applied command.
        _ = queue.apply(.session(a, firstSequence: 8, lowWater: 100), .get(autoAck: false))
        _ = queue.apply(.session(a, firstSequence: 9, lowWater: 1), .tick)
        #expect(queue.machine.outcomes(of: a, after: 0).map(\.sequence) == [8])
        #expect(queue.machine.messagesReady == 2)
    }

    @Test func closedSessionCannotBeReopened() {
        var queue = QueueHarness()
        _ = queue.apply(.session(session(5), 1), .open, .close)
        #expect(queue.apply(.session(session(5), 1), .open, .enqueue(1)) == [.refused(session(5), .stale)])
        #expect(queue.apply(.session(session(5), 3), .enqueue(1), .purge) == [.refused(session(5), .unknown)])
        #expect(queue.apply(.session(session(4), 1), .open) == [.refused(session(4), .stale)])
        let other = session(4, shard: 1)
        #expect(queue.apply(.session(other, 1), .open) == [.applied(other, through: 1)])
        #expect(
            queue.apply(.session(session(6), 1), .open, .close, .enqueue(1))
                == [.refused(session(6), .unknown), .applied(session(6), through: 2)])
        #expect(queue.machine.sessions(of: NodeID(1)) == [other])
        #expect(queue.machine.messagesReady == 0)
    }

    @Test func newIncarnationClosesSessionsOfPreviousOne() {
        var queue = QueueHarness()
        let consumer = ConsumerID(session: a, number: 1)
        _ = queue.apply(
            .session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 1)), .enqueue(2))
        let restartedSession = session(1, incarnation: 2)
        let effects = queue.apply(
            .session(restartedSession, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 1)))
        let consumerAfterRestart = ConsumerID(session: restartedSession, number: 1)
        #expect(
            effects == [
                .sessionClosed(a), .applied(restartedSession, through: 2),
                QueueHarness.delivery(consumerAfterRestart, 1, index: 1, 0...0, acquired: 1, failed: 1),
            ])
        #expect(queue.machine.deliveries(to: consumer, after: 0).isEmpty)
        #expect(queue.apply(.session(session(9), 1), .open) == [.refused(session(9), .stale)])
        // A `gatewayUp` of an older incarnation is ignored.
        #expect(queue.apply(.gatewayUp(NodeID(1), Incarnation(1))) == [])
        #expect(queue.apply(.gatewayUp(NodeID(1), Incarnation(3))) == [.sessionClosed(restartedSession)])
        #expect(queue.machine.messagesReady == 2)
        #expect(queue.machine.sessionCount == 0)
    }

    @Test func unreachableNodeIsSuspendedUntilItReturnsOrExpires() {
        var queue = QueueHarness()
        let b = session(1, node: 2)
        let holdingConsumer = ConsumerID(session: a, number: 1)
        _ = queue.apply(.session(a, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 2)), .enqueue(1))
        #expect(queue.apply(.gatewayDown(NodeID(1))) == [])
        #expect(queue.machine.suspendedNodes == [NodeID(1)])
        #expect(queue.machine.consumerStatus.map(\.isActive) == [false])
        #expect(queue.apply(.session(b, 1), .open, .enqueue(1)) == [.applied(b, through: 2)])
        #expect(queue.machine.deliveries(to: holdingConsumer, after: 0).count == 1)
        #expect(
            queue.apply(.gatewayUp(NodeID(1), Incarnation(1))) == [
                QueueHarness.delivery(holdingConsumer, 2, index: 3, 0...0)
            ])
        // The node goes down permanently. Only its suspended sessions expire.
        _ = queue.apply(.gatewayDown(NodeID(1)))
        let lateSession = session(2)
        _ = queue.apply(.session(lateSession, 1), .open)
        #expect(queue.apply(.gatewayExpired(NodeID(1))) == [.sessionClosed(a)])
        #expect(queue.machine.sessions(of: NodeID(1)) == [lateSession])
        #expect(queue.machine.messagesReady == 2)
        #expect(queue.apply(.session(a, 5), .enqueue(1)) == [.refused(a, .unknown)])
        #expect(queue.machine.gatewayNodes.map(\.node) == [NodeID(1), NodeID(2)])
    }

    @Test func sessionConsumerAndOutcomeLimitsAreEnforced() {
        var queue = QueueHarness(settings: QueueSettings(sessionLimit: 1, consumerLimit: 1, outcomeLimit: 3))
        _ = queue.apply(.session(a, 1), .open)
        #expect(queue.apply(.session(session(2), 1), .open) == [.refused(session(2), .limit)])
        #expect(queue.apply(.session(session(2), 1), .open) == [.refused(session(2), .stale)])
        _ = queue.apply(.session(a, 2), .attach(consumer: 1, ConsumerOptions()))
        #expect(
            queue.apply(.session(a, 3), .attach(consumer: 2, ConsumerOptions()))
                == [.outcome(a, sequence: 3, .consumerRefused(.limit)), .applied(a, through: 3)])
        _ = queue.apply(.session(a, 4), .purge, .purge, .purge)
        #expect(queue.machine.outcomes(of: a, after: 0).map(\.sequence) == [4, 5, 6])
    }
}

import Primitives
import QuorumQueue
import Testing

/// A consumer on an overdue node holds three messages.
struct ReclaimTests {
    private let silent = SessionID(gateway: GatewayID(node: NodeID(2), loop: 0), incarnation: Incarnation(1), number: 1)
    private let other = SessionID(gateway: GatewayID(node: NodeID(1), loop: 0), incarnation: Incarnation(1), number: 1)

    private func overdueQueue(cancels: Bool = false) -> QueueHarness {
        var queue = QueueHarness()
        _ = queue.apply(.upgrade(9))
        _ = queue.apply(.session(silent, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 3)), .enqueue(3))
        _ = queue.apply(.session(silent, 6), cancels ? .detach(consumer: 1) : .serve)
        #expect(queue.apply(.gatewayDown(NodeID(2)), .gatewayOverdue(NodeID(2))) == [])
        return queue
    }

    private func attachOther(prefetch: UInt32, to queue: inout QueueHarness) -> [QueueEffect] {
        queue.apply(.session(other, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: prefetch)))
    }

    @Test(arguments: [false, true]) func othersGetAsManyAsTheyCanTakeAlsoAfterASnapshot(cancels: Bool) throws {
        var queue = overdueQueue(cancels: cancels)
        let consumer = ConsumerID(session: silent, number: 1)
        #expect(attachOther(prefetch: 2, to: &queue).contains(.reclaimed(consumer, through: 2)))
        queue.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        #expect(queue.apply(.session(other, 3), .settle(consumer: 1, 1...1)).contains(.reclaimed(consumer, through: 3)))
        queue.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        #expect(queue.machine.reclaims(in: silent).map(\.through) == [3])
        let late = queue.apply(.session(silent, 7), .settle(consumer: 1, 1...3))
        #expect(late.first == .outcome(silent, sequence: 7, .reclaimed))
        #expect(queue.machine.messagesUnacknowledged == 2)
    }

    @Test func reclaimedMessagesCountTowardsThePrefetchLimitUntilTheClientSettlesThem() throws {
        var queue = overdueQueue()
        _ = attachOther(prefetch: 3, to: &queue)
        _ = queue.apply(.gatewayUp(NodeID(2), Incarnation(1)))
        _ = queue.apply(.session(other, 3), .enqueue(5))
        queue.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        _ = queue.apply(.session(silent, 7), .holdsReclaimed(consumer: 1, through: 2, count: 0))
        #expect(queue.machine.messagesReady == 5, "the report is from before the last reclaim")
        _ = queue.apply(.session(silent, 8), .holdsReclaimed(consumer: 1, through: 3, count: 1))
        #expect(queue.machine.messagesReady == 3)
    }

    @Test func anExpiredMessageHoldsUpNoLaterOne() {
        var expiring = PublishOptions()
        expiring.expiration = 10
        var queue = QueueHarness()
        _ = queue.apply(.upgrade(9))
        _ = queue.apply(
            .session(silent, 1), .open, .attach(consumer: 1, ConsumerOptions(prefetch: 3)), .enqueue(1, expiring),
            .enqueue(1), .enqueue(1, expiring))
        queue.index += 5_000
        _ = queue.apply(.gatewayDown(NodeID(2)), .gatewayOverdue(NodeID(2)))
        #expect(
            attachOther(prefetch: 1, to: &queue).contains(
                .reclaimed(ConsumerID(session: silent, number: 1), through: 2)))
        #expect(queue.machine.messagesUnacknowledged == 2 && queue.machine.messagesReady == 0)
    }

    @Test func aConsumerThatIsCancelledAfterwardsIsStillToldOfItsLateAcknowledgement() throws {
        var queue = overdueQueue()
        _ = attachOther(prefetch: 3, to: &queue)
        _ = queue.apply(.gatewayUp(NodeID(2), Incarnation(1)), .session(silent, 7), .detach(consumer: 1))
        queue.machine = try QueueMachine(snapshot: queue.machine.snapshot, settings: QueueSettings())
        #expect(queue.machine.reclaims(in: silent).map(\.through) == [3])
        let late = queue.apply(.session(silent, 8), .settle(consumer: 1, 1...1))
        #expect(late.first == .outcome(silent, sequence: 8, .reclaimed))
    }

    @Test func aNodeThatReturnsInTimeKeepsItsMessages() {
        var queue = overdueQueue()
        _ = queue.apply(.gatewayUp(NodeID(2), Incarnation(1)), .gatewayDown(NodeID(2)))
        #expect(attachOther(prefetch: 2, to: &queue) == [.applied(other, through: 2)])
    }

    @Test func aStagedTransactionWithALateAcknowledgementSettlesNothing() {
        var queue = overdueQueue()
        _ = attachOther(prefetch: 1, to: &queue)
        let effects = queue.apply(
            .gatewayUp(NodeID(2), Incarnation(1)), .session(silent, 7), .stageSettlements, .settle(consumer: 1, 1...3),
            .commit(messages: 0))
        #expect(effects.first == .outcome(silent, sequence: 9, .rejected(.full)))
        #expect(queue.machine.messagesUnacknowledged == 3)
    }
}

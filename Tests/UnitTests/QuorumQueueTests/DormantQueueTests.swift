import Primitives
import QuorumQueue
import Testing

struct DormantQueueTests {
    @Test(arguments: QueueMachine.versions)
    func expandedDormantQueueBehavesLikeOriginal(version: UInt32) throws {
        var awake = QueueHarness()
        if version > 1 { _ = awake.apply(.upgrade(version)) }
        _ = awake.apply(.session(session(1), 1), .open, .enqueue(1), .get(autoAck: false))
        _ = awake.apply(.session(session(1), 4), .close)
        _ = awake.apply(.session(session(2), 1), .open, .purge, .close)
        var woken = awake
        woken.machine = try #require(DormantQueue(awake.machine)).expanded()
        #expect(woken.machine.traffic == awake.machine.traffic)
        #expect(woken.machine.traffic.stored == 1)
        // The closed session must stay closed, and a new one must work.
        for id in [session(1), session(3)] {
            let effects = woken.apply(.session(id, 1), .open, .enqueue(2))
            let expected = awake.apply(.session(id, 1), .open, .enqueue(2))
            #expect(effects == expected)
        }
        #expect(woken.machine.messagesReady == 2)
        #expect(woken.machine.stateHash() == awake.machine.stateHash())
    }

    @Test func queueWithSessionOrMessageCannotBecomeDormant() {
        var queue = QueueHarness()
        _ = queue.apply(.session(session(1), 1), .open)
        #expect(DormantQueue(queue.machine) == nil)
        _ = queue.apply(.session(session(1), 2), .enqueue(1), .close)
        #expect(DormantQueue(queue.machine) == nil)
    }

    @Test func queueWithIgnoredEntriesCannotBecomeDormant() {
        var queue = QueueHarness()
        _ = queue.apply(.session(session(1), 1), .open, .close)
        #expect(DormantQueue(queue.machine) != nil)
        // An entry that comes twice is counted as ignored.
        queue.index -= 1
        _ = queue.apply(.session(session(1), 1), .open, .close)
        #expect(queue.machine.isEmpty && queue.machine.ignoredCount == 1)
        #expect(DormantQueue(queue.machine) == nil)
    }
}

import Synchronization

/// Counts the memory that only clients or unreachable nodes can release, across all event loops of a node.
final class ClientMemory: Sendable {
    private let transactionCounter = Atomic<Int>(0)
    private let replyCounter = Atomic<Int>(0)
    private let heldCounter = Atomic<Int>(0)
    private let unreachableQueueCounter = Atomic<Int>(0)
    private let alarmFlag = Atomic<Bool>(false)

    var transactionBytes: Int { transactionCounter.load(ordering: .relaxed) }

    /// The bytes of returns and other answers that clients have not read.
    var replyBytes: Int { replyCounter.load(ordering: .relaxed) }

    /// The bytes that are charged to the `ClientBudget` of any event loop.
    var heldBytes: Int { heldCounter.load(ordering: .relaxed) }

    /// The bytes of messages that wait for node-local queues on unreachable nodes; see `QueueOwnerMonitor`.
    var unreachableQueueBytes: Int { unreachableQueueCounter.load(ordering: .relaxed) }

    var hasMemoryAlarm: Bool {
        get { alarmFlag.load(ordering: .relaxed) }
        set { alarmFlag.store(newValue, ordering: .relaxed) }
    }

    func addTransactionBytes(_ change: Int) {
        let total = transactionCounter.add(change, ordering: .relaxed).newValue
        precondition(total >= 0)
    }

    func addHeldBytes(_ change: Int) { heldCounter.add(change, ordering: .relaxed) }

    func addUnreachableQueueBytes(_ change: Int) {
        if change != 0 { unreachableQueueCounter.add(change, ordering: .relaxed) }
    }

    func addReplyBytes(_ change: Int) {
        let total = replyCounter.add(change, ordering: .relaxed).newValue
        precondition(total >= 0)
    }
}

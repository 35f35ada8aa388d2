import Synchronization

/// Counts the memory that only clients or unreachable nodes can release, across all event loops of a node.
final class ClientMemory: Sendable {
    private let transactions = Atomic<Int>(0)
    private let answers = Atomic<Int>(0)
    private let held = Atomic<Int>(0)
    private let kept = Atomic<Int>(0)
    private let alarm = Atomic<Bool>(false)

    var transactionBytes: Int { transactions.load(ordering: .relaxed) }

    /// The bytes of returns and other answers that clients have not read.
    var replyBytes: Int { answers.load(ordering: .relaxed) }

    /// The bytes that are charged to the `ClientBudget` of any event loop.
    var heldBytes: Int { held.load(ordering: .relaxed) }

    /// The bytes of messages that wait for node-local queues on unreachable nodes; see `OwnerWatch`.
    var keptBytes: Int { kept.load(ordering: .relaxed) }

    /// Whether this node's own memory alarm is raised.
    var hasMemoryAlarm: Bool {
        get { alarm.load(ordering: .relaxed) }
        set { alarm.store(newValue, ordering: .relaxed) }
    }

    func addTransactionBytes(_ change: Int) {
        let total = transactions.add(change, ordering: .relaxed).newValue
        precondition(total >= 0)
    }

    func addHeldBytes(_ change: Int) { held.add(change, ordering: .relaxed) }

    func addKeptBytes(_ change: Int) { if change != 0 { kept.add(change, ordering: .relaxed) } }

    func addReplyBytes(_ change: Int) {
        let total = answers.add(change, ordering: .relaxed).newValue
        precondition(total >= 0)
    }
}

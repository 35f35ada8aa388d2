import Primitives

/// The messages that the consumers of one queue have received, or must still receive.
final class Inbox {
    let name: String
    /// Whether messages may be missing, because the queue was lost with its node or its consumer has left.
    var isLost: () -> Bool = { false }
    var mayGetTwice: (_ message: UInt64) -> Bool = { _ in false }
    /// The messages that an operator may have deleted on their way here.
    var deleted: Set<UInt64> = []
    fileprivate var expected: Set<UInt64> = []
    fileprivate var received: Set<UInt64> = []
    fileprivate var receivedAsFirstDelivery: Set<UInt64> = []

    init(_ name: String) { self.name = name }
}

/// Checks that each confirmed message of the `Applications` reaches the queues that it should, once, and no others.
final class DeliveryLedger {
    static let invariant = "confirmed messages arrive"
    /// Keeps the message numbers apart from those of `QueueChecker`.
    private static let firstNumber: UInt64 = 1 << 40

    private unowned let simulation: Simulation
    private var targets: [UInt64: [Inbox]] = [:]
    private var waitingInboxes: [Inbox] = []

    init(_ simulation: Simulation) { self.simulation = simulation }

    func newMessage(of publisher: UInt64, for inboxes: [Inbox]) -> MessageStamp {
        let number = Self.firstNumber + UInt64(targets.count)
        targets[number] = inboxes
        return MessageStamp(message: number, publisher: publisher, number: number)
    }

    func confirmed(_ message: UInt64) { for inbox in targets[message] ?? [] { expect(message, to: inbox) } }

    func expect(_ message: UInt64, to inbox: Inbox) {
        guard !inbox.received.contains(message) else { return }
        if inbox.expected.isEmpty && !waitingInboxes.contains(where: { $0 === inbox }) { waitingInboxes.append(inbox) }
        inbox.expected.insert(message)
    }

    func isIntended(_ message: UInt64, for inbox: Inbox) -> Bool {
        targets[message]?.contains { $0 === inbox } ?? false
    }

    /// Returns nil, and fails the run, if nobody has published the message.
    func received(_ body: Bytes, in inbox: Inbox, isRedelivered: Bool) -> MessageStamp? {
        guard let stamp = MessageStamp(body), targets[stamp.message] != nil else {
            simulation.fail("no invention", "\(inbox.name) delivered a message that was never published")
            return nil
        }
        simulation.trace.log("\(inbox.name) delivered message \(stamp.message)")
        inbox.received.insert(stamp.message)
        inbox.expected.remove(stamp.message)
        if !isRedelivered, !inbox.receivedAsFirstDelivery.insert(stamp.message).inserted,
            !inbox.mayGetTwice(stamp.message)
        {
            simulation.fail("dedup", "\(inbox.name) got message \(stamp.message) twice")
        }
        return stamp
    }

    var missingMessage: String? {
        for inbox in waitingInboxes where !inbox.isLost() {
            if let oldestMissing = inbox.expected.subtracting(inbox.deleted).min() {
                return "\(inbox.name) lacks message \(oldestMissing)"
            }
        }
        return nil
    }
}

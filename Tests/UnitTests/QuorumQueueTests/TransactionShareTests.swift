import Primitives
import QuorumQueue
import Testing

@Suite struct TransactionShareTests {
    private func queue(room: UInt64) throws -> LimitedQueue {
        try LimitedQueue { ($0.maxLength, $0.overflow) = (room, .rejectPublish) }
    }

    private func messages(_ count: Int, group: UInt32 = 0) -> Command {
        var options = PublishOptions()
        (options.isInTransaction, options.group) = (true, group)
        return .enqueue(count, options)
    }

    private let firstPart = Command.transactionPart(TransactionPart(.first))

    @Test(arguments: [false, true], [4, 5] as [UInt64])
    func transactionPartIsStoredWholeOrNotAtAll(isSplit: Bool, room: UInt64) throws {
        var queue = try queue(room: room)
        if isSplit {
            _ = try queue.apply([
                .transactionPart(TransactionPart(.first, laterMessages: 3, laterBytes: 9)), messages(2),
            ])
            _ = try queue.apply([.transactionPart(TransactionPart(.next)), messages(3)])
        } else {
            _ = try queue.apply([firstPart, messages(5)])
        }
        #expect(queue.machine.messagesReady == (room == 5 ? 5 : 0))
    }

    @Test func aDelayedMessageOfALaterPartIsNotRefusedForTheEarlierParts() throws {
        var queue = try queue(room: 3)
        var delayed = PublishOptions(delay: 1_000)
        delayed.isInTransaction = true
        _ = try queue.apply([firstPart, messages(3)])
        _ = try queue.apply([.transactionPart(TransactionPart(.next)), .enqueue(1, delayed)])
        #expect(queue.list(.ready).count == 3 && queue.list(.delayed).count == 1)
    }

    @Test func refusedPartDoesNotAffectNextOne() throws {
        var queue = try queue(room: 3)
        _ = try queue.apply([
            firstPart, messages(5), firstPart, messages(2), .transactionPart(TransactionPart(.refused)), messages(1),
        ])
        #expect(queue.machine.messagesReady == 2)
    }

    @Test(arguments: [14, 15] as [UInt64]) func theByteLimitCountsToo(limit: UInt64) throws {
        var queue = try LimitedQueue { ($0.maxLengthBytes, $0.overflow) = (limit, .rejectPublish) }
        _ = try queue.apply([firstPart, messages(5)])
        #expect(queue.machine.messagesReady == (limit == 15 ? 5 : 0))
    }

    @Test(arguments: [1, 2] as [UInt32]) func messagesDeliveredAtOnceDoNotCountTowardsLimit(prefetch: UInt32) throws {
        var queue = try queue(room: 3)
        try queue.consume(prefetch: prefetch)
        _ = try queue.apply([firstPart, messages(5)])
        #expect(queue.machine.messagesReady + queue.machine.messagesUnacknowledged == (prefetch == 2 ? 5 : 0))
    }

    @Test(arguments: [2, 3], [TransactionPart.Part.first, .next])
    func oneFullGroupRefusesThePart(count: Int, part: TransactionPart.Part) throws {
        var queue = try LimitedQueue { ($0.limits.grouping, $0.limits.groupMaxLength) = (1, 2) }
        _ = try queue.apply([.transactionPart(TransactionPart(part)), messages(1, group: 1), messages(count, group: 2)])
        #expect(queue.machine.messagesReady == (count == 2 ? 3 : 0))
    }

    /// The queue is full: keys 1 and 2 are ready, and key 3 is delayed. In `steps`, `-` cancels a job, `+` adds three
    /// bytes to its body, and `~` delays it.
    @Test(arguments: [
        ("1 1 2", true), ("-1 4", true), ("~1 3", true), ("-3 ~4", false), ("-1 -1 4 5", false), ("-3 4", false),
        ("3 1", false), ("+1 2", false), ("+1 -2", true),
    ])
    func fullJobQueueAdmitsTransactionThatDoesNotGrowIt(steps: String, isAdmitted: Bool) {
        var rules = QueueRules()
        (rules.maxLength, rules.maxLengthBytes, rules.overflow) = (2, 6, .rejectPublish)
        var encoder = CommandEncoder()
        for command in [.configure(rules, asOf: .zero), .session(session(1), 1), .open] as [Command] {
            encoder.add(command)
        }
        func publish(_ steps: String, isInTransaction: Bool) {
            for step in steps.split(separator: " ") {
                var options = PublishOptions(delay: step.first == "~" ? 1_000 : nil)
                options.isInTransaction = isInTransaction
                let header = job(step.first == "-" ? .cancel : .replace, UInt64(step.suffix(1)) ?? 0, size: 3)
                encoder.enqueue(options, job: header, length: step.first == "+" ? 6 : 3) { _ in }
            }
        }
        publish("~3 1 2", isInTransaction: false)
        encoder.add(firstPart)
        publish(steps, isInTransaction: true)
        var machine = QueueMachine(settings: QueueSettings(version: 7))
        var effects: [QueueEffect] = []
        machine.apply(entry(1, encoder.take()), into: &effects)
        #expect(effects.contains(.outcome(session(1), sequence: 5, .rejected(.full))) == !isAdmitted)
        #expect(machine.messagesReady <= 2)
    }

    @Test func aFullQueueRefusesADelayedMessage() throws {
        var queue = try queue(room: 1)
        try queue.publish("a", "b", options: PublishOptions(delay: 1_000))
        try queue.publish("c")
        try queue.publish("d", options: PublishOptions(delay: 1_000))
        #expect(queue.outcomes == [.rejected(.full)] && queue.list(.delayed) == ["a", "b"])
    }
}

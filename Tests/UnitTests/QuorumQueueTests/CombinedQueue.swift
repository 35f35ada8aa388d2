import Primitives
import QuorumQueue
import Testing

enum QueueFeature: CaseIterable {
    case limits, delays, priorities, groups, jobKeys, transactions, operators
}

/// A queue that combines several features and remembers the message published at each position.
struct CombinedQueue {
    struct Message: Hashable {
        let name: Int
        var options: PublishOptions
        var job: JobHeader?
    }

    private(set) var machine = QueueMachine(settings: QueueSettings(version: QueueMachine.versions.upperBound))
    /// The index of the last entry, which is also its time in milliseconds.
    var index: UInt64 = 0
    private(set) var messages: [MessageID: Message] = [:]
    /// The outcomes of the last entry, by the positions of their commands.
    private(set) var outcomes: [Int: Outcome] = [:]
    private var deliveries: [Delivery] = []
    private var sequence: UInt64 = 1

    init(_ rules: QueueRules) {
        send(.open)
        send(.configure(rules, asOf: .zero))
    }

    var live: Set<MessageID> { Set(machine.liveMessages()) }

    func list(_ status: MessageStatus) -> [MessageID] {
        machine.messages(status, after: MessageID(rawValue: 0), limit: .max).ids
    }

    mutating func send(_ command: Command) { apply(commands: command.isLeaderOnly ? 0 : 1) { $0.add(command) } }

    /// Returns whether each message was confirmed.
    @discardableResult
    mutating func publish(_ batch: [Message], asTransaction: Bool = false) -> [Bool] {
        for (ordinal, message) in batch.enumerated() {
            messages[MessageID(index: LogIndex(index + 1), ordinal: UInt16(ordinal))] = message
        }
        let offset = asTransaction ? 1 : 0
        apply(commands: batch.count + offset) { encoder in
            if asTransaction { encoder.transactionPart(TransactionPart(.first)) }
            for var message in batch {
                message.options.isInTransaction = asTransaction
                guard let job = message.job else {
                    encoder.add(.enqueue(1, message.options))
                    continue
                }
                encoder.enqueue(message.options, job: job, length: 3) { _ in }
            }
        }
        return batch.indices.map { outcomes[$0 + offset] == nil }
    }

    /// Fetches a message, and acknowledges or requeues it.
    mutating func take(requeues: Bool = false) -> Message? {
        send(.get(autoAck: false))
        guard let delivery = deliveries.first else { return nil }
        let numbers = delivery.firstNumber...delivery.firstNumber
        send(requeues ? .return(consumer: 0, numbers, .unused) : .settle(consumer: 0, numbers))
        return messages[MessageID(index: delivery.index, ordinal: delivery.firstOrdinal)]
    }

    /// Removes the length limits and advances the time past every delay.
    mutating func removeLimitsAndDelays() {
        var rules = machine.rules
        (rules.maxLength, rules.limits.groupMaxLength) = (nil, 0)
        send(.configure(rules, asOf: .zero))
        index += 1_000
        send(.tick)
    }

    /// The names in the order in which each group would deliver them.
    var deliveryOrder: [UInt32: [Int]] {
        var (copy, order) = (self, [UInt32: [Int]]())
        while let message = copy.take() { order[message.options.group, default: []].append(message.name) }
        #expect(copy.machine.isEmpty)
        return order
    }

    mutating func restart() throws {
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        let restored = try QueueMachine(snapshot: writer.take(), settings: QueueSettings())
        #expect(restored.stateHash() == machine.stateHash())
        machine = restored
    }

    private mutating func apply(commands: Int, _ build: (inout CommandEncoder) -> Void) {
        var encoder = CommandEncoder()
        encoder.session(session(1), firstSequence: sequence, lowWater: sequence - 1)
        build(&encoder)
        index += 1
        var effects: [QueueEffect] = []
        machine.apply(entry(index, encoder.take()), into: &effects)
        (outcomes, deliveries) = ([:], [])
        for effect in effects {
            if case .outcome(_, let number, let outcome) = effect { outcomes[Int(number - sequence)] = outcome }
            if case .deliver(let delivery) = effect { deliveries.append(delivery) }
        }
        sequence += UInt64(commands)
    }
}

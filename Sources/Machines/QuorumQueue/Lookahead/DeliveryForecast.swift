package import Primitives

/// Predicts the deliveries that uncommitted commands will cause, so that the leader can send them speculatively to a
/// consumer with a ``Lookahead``.
///
/// The forecast covers only that consumer's settlements, and publishes that go to the end of the queue. It ends at any
/// other command, so the queue behaves exactly as if the leader had waited. Only committed messages are sent.
package struct DeliveryForecast {
    /// The maximum number of commands examined, because the leader recomputes the forecast in every tick.
    private static let commandLimit = 1_024

    package let consumer: ConsumerID
    private let rules: QueueRules
    private let level: ReadySet.Level
    private let prefetch: Int
    /// The delivery numbers that may be sent speculatively.
    private let allowedNumbers: Range<UInt64>
    private var nextNumber: UInt64
    private var unsettled: [UInt64] = []
    /// The sequence number that the session's next command must have in order to be applied.
    private var nextSequence: UInt64
    private var commandCount = 0

    /// Returns nil if no consumer qualifies for speculative delivery. `queue` is `inout` only to avoid a copy.
    package init?(_ queue: inout QueueMachine) {
        guard let slot = queue.lookaheadSlot(),
            let lastAppliedSequence = queue.lastApplied(queue.consumers[slot].id.session)
        else { return nil }
        consumer = queue.consumers[slot].id
        rules = queue.rules
        level = queue.backlog.ready.firstLevel
        prefetch = Int(queue.consumers[slot].prefetch)
        nextNumber = queue.consumers[slot].nextNumber
        allowedNumbers =
            nextNumber..<nextNumber + UInt64(min(Int(queue.consumers[slot].lookahead.limit), level.fresh.count))
        nextSequence = lastAppliedSequence + 1
        queue.consumers[slot].unsettled.forEach { unsettled += $0.number..<$0.end }
    }

    /// Whether less than half of the lookahead is used, so that the consumer can continue without a commit.
    package var hasSpareLookahead: Bool { 2 * Int(nextNumber - allowedNumbers.lowerBound) < allowedNumbers.count }

    /// Extends the forecast with the command headers of the next entry or batch.
    ///
    /// - Returns: false if the forecast has ended, and must be given no further commands.
    package mutating func add(_ headers: Bytes) -> Bool {
        headers.withUnsafeBytes { buffer in
            var reader = CommandReader(buffer)
            var isConsumerSession = false
            while reader.offset < buffer.count {
                commandCount += 1
                guard commandCount <= Self.commandLimit, let command = try? reader.next() else { return false }
                switch command {
                case .session(let id, let first, _):
                    isConsumerSession = id == consumer.session
                    guard !isConsumerSession || first == nextSequence else { return false }
                case .enqueue(let run) where appendsAtTail(run): break
                case .settle(consumer.number, let numbers) where isConsumerSession:
                    unsettled.removeAll(where: numbers.contains)
                    while unsettled.count < prefetch {
                        guard nextNumber < allowedNumbers.upperBound else { return false }
                        unsettled.append(nextNumber)
                        nextNumber += 1
                    }
                default: return false
                }
                if isConsumerSession { nextSequence += UInt64(command.count) }
            }
            return true
        }
    }

    private func appendsAtTail(_ run: EnqueueRun) -> Bool {
        let options = run.options
        return options.expiration == nil && options.delay == nil && run.jobOffset == 0 && !run.isGrouped
            && !options.isInTransaction && rules.rank(of: options.priority) <= level.priority
    }

    package func appendDeliveries(after lastSentNumber: UInt64, to deliveries: inout [Delivery]) {
        guard max(lastSentNumber + 1, allowedNumbers.lowerBound) < nextNumber else { return }
        var number = allowedNumbers.lowerBound
        level.fresh.scan(from: Position(rawValue: 0)) { first, count in
            let delivery = Delivery(
                consumer: consumer, firstNumber: number, index: first.index, firstOrdinal: first.ordinal,
                count: UInt16(min(count, Int(nextNumber - number))), deliveryRecord: MessageState.plain.deliveryRecord)
            if let unsentDelivery = delivery.after(lastSentNumber) { deliveries.append(unsentDelivery) }
            number += UInt64(count)
            return number < nextNumber
        }
    }
}

extension Delivery {
    /// The part of this delivery whose numbers are above `number`; nil if there is none.
    package func after(_ number: UInt64) -> Delivery? {
        guard number >= firstNumber else { return self }
        guard number < lastNumber else { return nil }
        var rest = self
        rest.firstNumber = number + 1
        rest.count = UInt16(lastNumber - number)
        rest.firstOrdinal += count - rest.count
        return rest
    }
}

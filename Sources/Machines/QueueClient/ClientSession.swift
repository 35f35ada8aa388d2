import Primitives

/// The client side of a session: a series of numbered commands that the queue applies once and in order.
struct ClientSession: Sendable {
    let number: UInt64
    /// The sequence number of the newest command. The `open` command has number 1.
    var lastSequence: UInt64 = 0
    /// The leader has answered every command up to this sequence number. Invariant: at most `lastSequence`.
    var answered: UInt64 = 0
    /// Every command up to this sequence number is known to be applied, and is not retransmitted even if it is still
    /// unanswered. Invariant: at least `answered`.
    var knownApplied: UInt64 = 0
    /// The sequence number of the last command result received. Results are ordered, so lower ones are duplicates.
    var lastOutcome: UInt64 = 0
    /// The sequence number of the newest publish; 0 if there is none.
    var lastPublish: UInt64 = 0
    /// The sequence number of the newest `settle` command; 0 if there is none.
    var lastSettlement: UInt64 = 0
    /// The sequence number of the session's `close` command; 0 while the session is open.
    var closeSequence: UInt64 = 0
    /// The session's consumers by ascending number. The first is number 0, which stands for `basic.get`.
    var consumers: [ClientConsumer] = [ClientConsumer(number: 0, attachSequence: 0)]
    /// Whether the leader has yet to answer the `detach` command of one of the session's consumers.
    var hasDetachingConsumer = false
    /// The acknowledged deliveries that are not yet encoded as `settle` commands.
    var bufferedSettlements: [SettlementRange] = []

    var isClosing: Bool { closeSequence != 0 }

    var unanswered: UInt64 { lastSequence - answered }
    var hasOrderedSequences: Bool { answered <= knownApplied && knownApplied <= lastSequence }

    /// The consumer's index in `consumers`; nil if it is unknown or its detach was answered.
    func consumer(_ number: UInt32) -> Int? {
        let index = consumers.indices.partitioningIndex { consumers[$0].number >= number }
        return index < consumers.count && consumers[index].number == number ? index : nil
    }

    mutating func insert(_ consumer: ClientConsumer) {
        var index = consumers.count
        while index > 0 && consumers[index - 1].number > consumer.number { index -= 1 }
        consumers.insert(consumer, at: index)
    }

    /// Removes and returns the consumers whose detach was answered. No delivery to them follows the answer.
    mutating func takeDetached() -> [ClientConsumer] {
        let answered = answered
        func isDetached(_ consumer: ClientConsumer) -> Bool {
            consumer.detachSequence != 0 && consumer.detachSequence <= answered
        }
        let detachedConsumers = consumers.filter(isDetached)
        consumers.removeAll(where: isDetached)
        hasDetachingConsumer = consumers.contains { $0.detachSequence != 0 }
        return detachedConsumers
    }

    var resumed: ResumedSession {
        ResumedSession(
            number: number, answered: answered, lastSequence: lastSequence,
            consumers: consumers.map { ResumedConsumer(number: $0.number, received: $0.received) })
    }
}

/// The queue client's record of a consumer and the deliveries that it has received.
struct ClientConsumer: Sendable {
    let number: UInt32
    /// The sequence number of the consumer's `attach` command, used to match a refusal to this consumer.
    let attachSequence: UInt64
    /// The sequence number of the consumer's `detach` command; 0 while it is attached.
    var detachSequence: UInt64 = 0
    /// All deliveries up to this number were received, or were requeued without being sent.
    var received: UInt64 = 0
    /// Whether the leader has been asked to withhold this consumer's deliveries.
    var isPaused = false
    /// Whether the consumer was ever paused, so that the leader may hold deliveries that were never sent.
    var wasPaused = false
    /// The highest delivery number that a leader has reported as withheld from this paused consumer.
    var withheldThrough: UInt64 = 0

}

/// A range of a consumer's settled delivery numbers that is not yet encoded as a command.
struct SettlementRange: Sendable {
    var consumer: UInt32
    var lower: UInt64
    var upper: UInt64
}

extension [SettlementRange] {
    /// Adds a range of acknowledged delivery numbers, extending the last range if the two are adjacent.
    mutating func add(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        if let last, last.consumer == consumer, numbers.lowerBound == last.upper + 1 {
            self[count - 1].upper = numbers.upperBound
        } else {
            append(SettlementRange(consumer: consumer, lower: numbers.lowerBound, upper: numbers.upperBound))
        }
    }

    /// Sorts by consumer and number, and merges adjacent or overlapping ranges.
    mutating func coalesce() {
        guard count > 1 else { return }
        sort { ($0.consumer, $0.lower) < ($1.consumer, $1.lower) }
        var lastKept = 0
        for index in 1..<count {
            let next = self[index]
            if next.consumer == self[lastKept].consumer && next.lower <= self[lastKept].upper + 1 {
                self[lastKept].upper = Swift.max(self[lastKept].upper, next.upper)
            } else {
                lastKept += 1
                self[lastKept] = next
            }
        }
        removeLast(count - lastKept - 1)
    }
}

import Primitives

struct Session: Sendable {
    /// Maps a consumer's number within the session to its index in `QueueMachine.consumers`.
    struct Consumer: Sendable {
        var number: UInt32
        var slot: UInt32
    }

    /// A command's result, kept in case the command is resent.
    struct RecordedOutcome: Sendable {
        var sequence: UInt64
        var outcome: Outcome
    }

    let id: SessionID
    /// The sequence number of the last applied command. It is at least 1, the number of `open`.
    var lastApplied: UInt64
    /// The client has received the result of every command up to this sequence number.
    var lowWater: UInt64 = 0
    /// The command results that the client may not have received, by ascending sequence number.
    var outcomes: [RecordedOutcome] = []
    /// The session's consumers by number. Number 0 is a pseudo-consumer, added when a `get` or `peek` first succeeds.
    var consumers: [Consumer] = []
    /// Whether the node that opened the session is unreachable, so that its consumers get no deliveries.
    var isSuspended = false
    /// Whether the session has been suspended for so long that other consumers may take its messages.
    var isOverdue = false
    /// The last log entry with a command of this session. With `confirmationIndex`, it ensures that the client gets one
    /// confirmation per log entry, not one per command.
    var lastCommandEntry = LogIndex.zero
    var confirmationIndex = 0

    /// Returns the consumer's index in `consumers`, or its insertion point.
    private func consumerIndex(of number: UInt32) -> Int {
        consumers.indices.partitioningIndex { consumers[$0].number >= number }
    }

    func slot(of number: UInt32) -> Int? {
        let index = consumerIndex(of: number)
        guard index < consumers.count && consumers[index].number == number else { return nil }
        return Int(consumers[index].slot)
    }

    mutating func add(consumer number: UInt32, slot: Int) {
        invariant(self.slot(of: number) == nil, "a session's consumer numbers are unique")
        consumers.insert(Consumer(number: number, slot: UInt32(slot)), at: consumerIndex(of: number))
    }

    mutating func remove(consumer number: UInt32) {
        let index = consumerIndex(of: number)
        if index < consumers.count && consumers[index].number == number { consumers.remove(at: index) }
    }

    /// Keeps a command's result for retransmissions. At `limit` results, the oldest eighth is discarded.
    mutating func record(_ outcome: Outcome, sequence: UInt64, limit: Int) {
        if outcomes.count >= limit { outcomes.removeFirst(max(1, limit / 8)) }
        outcomes.append(RecordedOutcome(sequence: sequence, outcome: outcome))
    }

    /// Forgets the command results that the client has received.
    mutating func raiseLowWater(to newLowWater: UInt64) {
        let newLowWater = min(newLowWater, lastApplied)
        guard newLowWater > lowWater else { return }
        lowWater = newLowWater
        if outcomes.isEmpty { return }
        outcomes.removeFirst(firstOutcome(after: newLowWater))
        if outcomes.isEmpty { outcomes = [] }
    }

    /// Returns the index of the first recorded result whose command has a sequence number above `sequence`.
    func firstOutcome(after sequence: UInt64) -> Int {
        outcomes.indices.partitioningIndex { outcomes[$0].sequence > sequence }
    }
}

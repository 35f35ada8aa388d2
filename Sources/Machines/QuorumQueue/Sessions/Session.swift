import Primitives

struct Session: Sendable {
    /// A consumer of the session and its slot.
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
    /// The client has received every outcome up to this sequence number.
    var lowWater: UInt64 = 0
    /// Ascending by sequence, all above `lowWater`.
    var outcomes: [RecordedOutcome] = []
    /// Sorted by number. Consumer 0 is added by the first `get` or `peek` that finds a message.
    var consumers: [Consumer] = []
    /// Whether the gateway's node is unreachable.
    var isSuspended = false
    /// The last entry with a command of this session. `touchedIndex` is the session's index in `scratch.touched`.
    var touchedBy = LogIndex.zero
    var touchedIndex = 0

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
        consumers.insert(Consumer(number: number, slot: UInt32(slot)), at: consumerIndex(of: number))
    }

    mutating func remove(consumer number: UInt32) {
        let index = consumerIndex(of: number)
        if index < consumers.count && consumers[index].number == number { consumers.remove(at: index) }
    }

    /// Records an outcome. If there are already `limit` outcomes, the oldest eighth is discarded.
    mutating func record(_ outcome: Outcome, sequence: UInt64, limit: Int) {
        if outcomes.count >= limit { outcomes.removeFirst(max(1, limit / 8)) }
        outcomes.append(RecordedOutcome(sequence: sequence, outcome: outcome))
    }

    /// Forgets the outcomes that the client has received.
    mutating func raiseLowWater(to newLowWater: UInt64) {
        let newLowWater = min(newLowWater, lastApplied)
        guard newLowWater > lowWater else { return }
        lowWater = newLowWater
        if outcomes.isEmpty { return }
        outcomes.removeFirst(firstOutcome(after: newLowWater))
        if outcomes.isEmpty { outcomes = [] }
    }

    /// Returns the index of the first outcome above `sequence`.
    func firstOutcome(after sequence: UInt64) -> Int {
        outcomes.indices.partitioningIndex { outcomes[$0].sequence > sequence }
    }
}

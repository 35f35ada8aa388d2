import Primitives

/// A message's attributes, such as expiry and delivery count. Consecutive messages with equal ones share one value.
struct MessageState: Hashable, Sendable {
    /// The wall time at which the message expires, in milliseconds.
    var expiry = MessageState.never
    /// The message's size for the queue's byte limit. If no limit was set at enqueue time, this may be the mean size of
    /// neighbouring messages, which saves memory.
    var length: UInt32 = 0
    var deliveryCount: UInt32 = 0
    /// The number of times that the message was requeued, with or without a failure.
    var acquiredCount: UInt32 = 0
    var redelivered = false
    /// The message's priority. Not set for never-delivered ready messages, which are kept in one list per priority.
    var priority = ReadySet.defaultPriority
    /// Why the message was dead-lettered; nil if it was not.
    var death: DeathReason?
    /// How many consumers disappeared while they held the message. Used to detect poison messages.
    var losses: UInt8 = 0
    /// Packs `group` and, in the lowest bit, `holdsGroup`, because states are compared for each message.
    var groupBits: UInt32 = 0

    /// The ID of the message's group; 0 if it was published to a queue without groups.
    var group: UInt32 {
        get { groupBits >> 1 }
        set { groupBits = newValue << 1 }
    }
    /// Whether the message is a parked dead letter that uses a concurrency slot of its group.
    var holdsGroup: Bool {
        get { groupBits & 1 != 0 }
        set { groupBits = groupBits & ~1 | (newValue ? 1 : 0) }
    }
    /// Whether the message uses a slot of its group while delayed: true for a retry, false for a publish delay.
    var isGroupRetry: Bool { groupBits != 0 && redelivered }

    /// The difference between a dead letter's number and its position; 0 if it has no number. A dead letter does not
    /// expire, so this shares the memory of `expiry`.
    var deadLetterOffset: UInt64 {
        get { death == nil ? 0 : ~expiry }
        set { expiry = ~newValue }
    }

    static let never = UInt64.max
    /// The default attributes: no expiry, recorded length or earlier delivery. They take no memory in `StateRuns`.
    static let plain = MessageState()

    /// Counts a consumer that disappeared while holding the message. If that had already happened `threshold` times,
    /// the message is probably poison, and those earlier deliveries now count as failed.
    mutating func recordLoss(threshold: UInt8?) {
        if let threshold, losses >= threshold { deliveryCount = max(deliveryCount, UInt32(threshold)) }
        if losses < .max { losses += 1 }
    }

    var deliveryRecord: DeliveryRecord {
        var deliveryRecord = DeliveryRecord(
            deliveryCount: deliveryCount, acquiredCount: acquiredCount, redelivered: redelivered, death: death)
        deliveryRecord.losses = losses
        return deliveryRecord
    }
}

extension MessageState {
    /// Writes flags (u8: 1 redelivered, 2 expiry, 4 length, 8 counts, 16 death, 32 priority, 64 losses, 128 group),
    /// then the flagged fields. Death, priority and losses are u8 values, and the others are varints.
    func encode(into writer: inout ByteWriter) {
        let hasCounts = deliveryCount != 0 || acquiredCount != 0
        var flags: UInt8 = redelivered ? 1 : 0
        if expiry != MessageState.never { flags |= 2 }
        if length != 0 { flags |= 4 }
        if hasCounts { flags |= 8 }
        if death != nil { flags |= 16 }
        if priority != ReadySet.defaultPriority { flags |= 32 }
        if losses != 0 { flags |= 64 }
        if groupBits != 0 { flags |= 128 }
        writer.write(flags)
        if expiry != MessageState.never { writer.writeVarint(expiry) }
        if length != 0 { writer.writeVarint(UInt64(length)) }
        if hasCounts {
            writer.writeVarint(UInt64(deliveryCount))
            writer.writeVarint(UInt64(acquiredCount))
        }
        if let death { writer.write(death.rawValue) }
        if priority != ReadySet.defaultPriority { writer.write(priority) }
        if losses != 0 { writer.write(losses) }
        if groupBits != 0 { writer.writeVarint(UInt64(groupBits)) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.read(UInt8.self)
        redelivered = flags & 1 != 0
        if flags & 2 != 0 { expiry = try reader.readVarint() }
        if flags & 4 != 0 { length = try reader.readVarint32("message's length") }
        if flags & 8 != 0 {
            deliveryCount = try reader.readVarint32("delivery count")
            acquiredCount = try reader.readVarint32("acquired count")
        }
        if flags & 16 != 0 {
            guard let reason = DeathReason(rawValue: try reader.read()) else { throw .invalid("reason of death") }
            death = reason
        }
        if flags & 32 != 0 { priority = try reader.read() }
        if flags & 64 != 0 { losses = try reader.read() }
        guard flags & 128 != 0 else { return }
        groupBits = try reader.readVarint32("message's group")
        guard group != 0, death != nil || !holdsGroup else { throw .invalid("message's group") }
    }
}

/// A *run*: consecutive messages of one log entry with equal attributes, stored as one value.
struct MessageRun: Hashable, Sendable {
    var first: Position
    var state: MessageState
    var count: UInt16

    init(first: Position, count: UInt16, state: MessageState) {
        self.first = first
        self.state = state
        self.count = count
    }

    /// Whether the messages of `next` directly follow these in the same log entry, and have equal attributes.
    func isContinued(by next: MessageRun) -> Bool {
        first.index == next.first.index && first.advanced(by: Int(count)) == next.first && state == next.state
    }

    /// Whether these messages are redelivered before `other`: by descending priority, then in log order.
    func precedes(_ other: MessageRun) -> Bool {
        state.priority == other.state.priority ? first < other.first : state.priority > other.state.priority
    }

    /// Removes and returns the first `limit` messages. `limit` must not exceed `count`.
    mutating func split(at limit: Int) -> MessageRun {
        let front = MessageRun(first: first, count: UInt16(limit), state: state)
        first = first.advanced(by: limit)
        count -= UInt16(limit)
        return front
    }

    /// The position after the last message.
    var end: Position { first.advanced(by: Int(count)) }

    /// The total size of the messages, as counted towards the queue's byte limit.
    var bytes: Int { Int(count) * Int(state.length) }
}

/// The run-length encoded attributes of a sequence of messages. Nothing is stored while all have the defaults.
struct StateRuns: Sendable {
    private struct Run {
        var state: MessageState
        var count: Int
    }

    /// Above this many stored elements, neighbouring messages share their mean length to save memory. One mean covers
    /// at most `maxAveragedCount` messages and `maxAveragedBytes` bytes, which bounds the queue's byte count error.
    private static let exactRunLimit = 4_096
    private static let maxAveragedCount = 256
    private static let maxAveragedBytes = 64 << 10

    private var runs = Ring<Run>()

    /// Saves memory in a long backlog: merges the newest runs of messages that differ only in length, and gives them
    /// their mean length. Runs merge like carries in a binary counter, so each length is rounded only a few times.
    /// - Returns: by how much the rounding has changed the sum of all lengths.
    mutating func averageLengths() -> Int {
        var roundingError = 0
        while runs.count > StateRuns.exactRunLimit {
            let (earlierRun, laterRun) = (runs[runs.count - 2], runs[runs.count - 1])
            let count = earlierRun.count + laterRun.count
            var state = laterRun.state
            state.length = earlierRun.state.length
            guard state == earlierRun.state, laterRun.count >= earlierRun.count, count <= StateRuns.maxAveragedCount
            else { break }
            let bytes = earlierRun.count * Int(earlierRun.state.length) + laterRun.count * Int(laterRun.state.length)
            guard bytes <= StateRuns.maxAveragedBytes else { break }
            state.length = UInt32((Double(bytes) / Double(count)).rounded(.toNearestOrEven))
            roundingError += count * Int(state.length) - bytes
            for _ in 0..<2 { runs.popLast() }
            append(state, count: count, after: 0)
        }
        return roundingError
    }

    mutating func append(_ state: MessageState, count: Int, after existingCount: Int) {
        if runs.isEmpty {
            if state == .plain { return }
            if existingCount > 0 { runs.append(Run(state: .plain, count: existingCount)) }
        }
        if let last = runs.last, last.state == state {
            runs[runs.count - 1].count = last.count + count
        } else {
            runs.append(Run(state: state, count: count))
        }
    }

    /// The first message's attributes, and how many consecutive messages share them; `Int.max` if all are defaults.
    var first: (state: MessageState, count: Int) { runs.first.map { ($0.state, $0.count) } ?? (.plain, .max) }

    /// Removes the first `count` messages, which must all have equal attributes.
    mutating func removeFirst(_ count: Int) {
        guard let first = runs.first else { return }
        if first.count > count {
            runs[0].count = first.count - count
        } else {
            runs.popFirst()
        }
        if runs.count == 1, runs[0].state == .plain { runs.removeAll() }
    }

    /// The number of runs of messages with equal attributes; 0 if all messages have the defaults.
    var runCount: Int { runs.count }

    func forEach(_ visit: (MessageState, Int) -> Void) {
        for index in 0..<runs.count { visit(runs[index].state, runs[index].count) }
    }
}

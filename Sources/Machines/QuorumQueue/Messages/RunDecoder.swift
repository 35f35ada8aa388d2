import Primitives

/// Reads the messages of a snapshot, and checks that they lie within the entries that it covers.
struct RunDecoder {
    let appliedIndex: LogIndex

    /// Checks that `count` messages fit into one applied log entry, and returns the log position of the first.
    private func position(_ index: UInt64, _ ordinal: UInt64, count: UInt64) throws(DecodingFailure) -> Position {
        guard index >= 1 && index <= appliedIndex.rawValue else { throw .invalid("message's index") }
        let limit = UInt64(EntryHeader.commandLimit)
        guard count >= 1 && count <= limit && ordinal <= limit - count else { throw .invalid("message's ordinal") }
        return Position(index: LogIndex(index), ordinal: Int(ordinal))
    }

    /// Reads a run of consecutive messages. Its log index is a zigzag-encoded delta from `index`, which is updated.
    func run(after index: inout UInt64, _ reader: inout ByteReader) throws(DecodingFailure)
        -> MessageRun
    {
        let indexDelta = try reader.readVarint()
        index &+= indexDelta >> 1 ^ (0 &- (indexDelta & 1))
        let ordinal = try reader.readVarint()
        let count = try reader.readVarint()
        let first = try position(index, ordinal, count: count)
        return MessageRun(first: first, count: UInt16(count), state: try MessageState(decoding: &reader))
    }

    /// Reads a position in an applied entry that is encoded as its distance from a lower one.
    func position(after previous: Position, _ reader: inout ByteReader) throws(DecodingFailure) -> Position {
        let position = Position(rawValue: previous.rawValue &+ (try reader.readVarint()))
        guard position > previous && position.index <= appliedIndex else { throw .invalid("message's position") }
        return position
    }

    /// The minimum size of an encoded run of consecutive messages, in bytes.
    static let runSize = 4

    func restore(_ ready: inout ReadySet, _ reader: inout ByteReader) throws(DecodingFailure) {
        var index: UInt64 = 0
        var returnedRuns: [MessageRun] = []
        for _ in 0..<(try reader.readCount(ofSize: RunDecoder.runSize)) {
            let run = try self.run(after: &index, &reader)
            guard run.state.death == nil, run.state.group == 0, returnedRuns.last.map({ $0.precedes(run) }) ?? true
            else {
                throw .invalid("returned message")
            }
            returnedRuns.append(run)
        }
        ready.insert(&returnedRuns)
        var last = Int(UInt8.max) + 1
        for _ in 0..<(try reader.readCount(ofSize: 7)) {
            let priority = try reader.read(UInt8.self)
            guard Int(priority) < last else { throw .invalid("order of priorities") }
            last = Int(priority)
            let fresh = try restoreFresh(&reader)
            guard fresh.count > 0, fresh.count < 1 << 60, ready.count < 1 << 60 else { throw .invalid("total") }
            ready.restore(fresh, priority: priority)
        }
    }

    private func restoreFresh(_ reader: inout ByteReader) throws(DecodingFailure) -> FreshRuns {
        var fresh = FreshRuns()
        var index: UInt64 = 0
        var end = Position(rawValue: 0)
        for _ in 0..<(try reader.readCount(ofSize: 4)) {
            index = try reader.readIndex(from: index)
            let ordinal = try reader.readVarint()
            let count = try reader.readVarint()
            let first = try position(index, ordinal, count: count)
            guard first >= end else { throw .invalid("order of messages") }
            let entries = try reader.readVarint32("entries")
            guard entries >= 1 && UInt64(entries) - 1 <= appliedIndex.rawValue - index else {
                throw .invalid("entries")
            }
            index += UInt64(entries) - 1
            end = first.advanced(entries: entries - 1).advanced(by: Int(count))
            // A valid snapshot has fewer than 2⁶⁰ messages. Checking that here keeps the count from overflowing.
            guard fresh.count < 1 << 60 else { throw .invalid("total") }
            fresh.append(first, entries: entries, count: Int(count))
        }
        var states = StateRuns()
        var coveredCount = 0
        for _ in 0..<(try reader.readCount(ofSize: 2)) {
            let count = try reader.readVarint()
            guard count >= 1 && count <= UInt64(fresh.count - coveredCount) else { throw .invalid("message's state") }
            let state = try MessageState(decoding: &reader)
            guard state.death == nil, state.group == 0 else { throw .invalid("message's state") }
            states.append(state, count: Int(count), after: coveredCount)
            coveredCount += Int(count)
        }
        guard coveredCount == 0 || coveredCount == fresh.count else { throw .invalid("message's state") }
        fresh.restore(states)
        return fresh
    }

    func restoreUnsettled(of consumer: inout Consumer, _ reader: inout ByteReader) throws(DecodingFailure) {
        var number: UInt64 = 1
        var index: UInt64 = 0
        for _ in 0..<(try reader.readCount(ofSize: 4)) {
            let gap = try reader.readVarint()
            guard gap <= consumer.nextNumber - number else { throw .invalid("delivery number") }
            number += gap
            let messages = try run(after: &index, &reader)
            guard messages.count <= consumer.nextNumber - number else { throw .invalid("delivery number") }
            guard (messages.state.death != nil) == consumer.options.takesDeadLetters, !messages.state.holdsGroup else {
                throw .invalid("dead letter")
            }
            consumer.unsettled.append(UnsettledRun(number: number, messages: messages))
            number += UInt64(messages.count)
        }
    }
}

extension ByteReader {
    /// Reads a log index that is encoded as its distance from `last`.
    fileprivate mutating func readIndex(from last: UInt64) throws(DecodingFailure) -> UInt64 {
        let indexDelta = try readVarint()
        guard indexDelta < Position.indexLimit else { throw .invalid("message's index") }
        return last + indexDelta
    }
}

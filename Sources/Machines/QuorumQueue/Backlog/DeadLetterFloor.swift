import Primitives

/// The lowest number among a queue's unsettled dead letters and moves. It travels with each of them, so that a target
/// can forget all lower numbers. Requires state machine version 8.
///
/// The floor only rises, unless the queue loses the end of its log. Floors are therefore ordered by their epoch and
/// time, and a target follows the newest even if its number is lower.
public struct DeadLetterFloor: Hashable, Sendable {
    /// Counts the forced recoveries.
    let epoch: UInt64
    /// In milliseconds.
    let time: UInt64
    let number: UInt64

    func isNewer(than other: DeadLetterFloor) -> Bool {
        (epoch, time, number) > (other.epoch, other.time, other.number)
    }
}

extension DeadLetterFloor {
    /// Takes time in proportion to the unsettled letters. The parameter is `inout` only to avoid a copy.
    package init(of queue: inout QueueMachine) {
        var lowest = queue.deadLetterNumbers.next
        func include(_ run: MessageRun) {
            if run.state.deadLetterOffset != 0 {
                lowest = min(lowest, run.first.rawValue &+ run.state.deadLetterOffset)
            }
        }
        if !queue.planted(.floorPassesBlockedLetters) {
            for consumer in queue.consumers where consumer.options.takesDeadLetters {
                consumer.unsettled.forEach { include($0.messages) }
            }
        }
        if queue.backlog.deadLetters.numberedCount > 0 { queue.backlog.deadLetters.forEach(include) }
        queue.backlog.reserved.all.forEach { reservation in
            // A dead letter keeps its own number while it is being moved, because the move may fail.
            include(reservation.message.run)
            if reservation.number != 0 { lowest = min(lowest, reservation.number) }
        }
        self.init(epoch: queue.deadLetterNumbers.epoch, time: queue.time.milliseconds, number: lowest)
    }

    func encode(into writer: inout ByteWriter) { for value in [epoch, time, number] { writer.writeVarint(value) } }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(epoch: try reader.readVarint(), time: try reader.readVarint(), number: try reader.readVarint())
    }
}

import Primitives

/// The low-water mark of a queue's dead letter numbers: the lowest among its unsettled dead letters and moves. Each of
/// those messages carries it, so that a target queue can drop its deduplication state for lower numbers. Requires state
/// machine version 8.
///
/// The floor only rises, unless a forced recovery loses the end of the queue's log. Floors are therefore ordered by
/// epoch and time, and a target adopts the newest floor even if its number is lower.
public struct DeadLetterFloor: Hashable, Sendable {
    /// The number of forced recoveries.
    let epoch: UInt64
    /// The queue's wall time in milliseconds when the floor was computed.
    let time: UInt64
    let number: UInt64

    func isNewer(than other: DeadLetterFloor) -> Bool {
        (epoch, time, number) > (other.epoch, other.time, other.number)
    }
}

extension DeadLetterFloor {
    /// Computes the floor in time linear in the unsettled dead letters. `queue` is `inout` only to avoid a copy.
    package init(of queue: inout QueueMachine) {
        var lowestNumber = queue.deadLetterNumbers.next
        func include(_ run: MessageRun) {
            if run.state.deadLetterOffset != 0 {
                lowestNumber = min(lowestNumber, run.first.rawValue &+ run.state.deadLetterOffset)
            }
        }
        if !queue.planted(.floorPassesBlocked) {
            for consumer in queue.consumers where consumer.options.takesDeadLetters {
                consumer.unsettled.forEach { include($0.messages) }
            }
        }
        if queue.backlog.deadLetters.numberedCount > 0 { queue.backlog.deadLetters.forEach(include) }
        queue.backlog.reserved.all.forEach { reservation in
            // A dead letter keeps its own number while it is being moved, because the move may fail.
            include(reservation.message.run)
            if reservation.number != 0 { lowestNumber = min(lowestNumber, reservation.number) }
        }
        self.init(epoch: queue.deadLetterNumbers.epoch, time: queue.time.milliseconds, number: lowestNumber)
    }

    func encode(into writer: inout ByteWriter) { for value in [epoch, time, number] { writer.writeVarint(value) } }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(epoch: try reader.readVarint(), time: try reader.readVarint(), number: try reader.readVarint())
    }
}

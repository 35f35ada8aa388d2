package import Primitives

/// Messages whose move has taken so long that their queue's leader finishes it.
package struct OverdueMove: Sendable {
    package struct Message: Sendable {
        package let id: MessageID
        package let number: UInt64
        /// In milliseconds.
        package let delay: UInt64?
        /// Empty until the leader has read it from the log.
        package var envelope = Bytes()
    }

    /// The milliseconds that a move is left to the node that began it.
    package static let timeout: UInt64 = 2_000
    private static let messageLimit = 1_024

    package let order: MoveOrder
    package let status: MessageStatus
    /// By ascending number.
    package var messages: [Message]
    /// Set by the leader, from state machine version 8 on.
    package var floor: DeadLetterFloor?

    /// Takes the oldest move to the destination that follows `previous`, so that an unavailable one delays no other.
    package init?(in backlog: borrowing Backlog, at time: WallTime, after previous: UInt64) {
        let now = time.milliseconds
        var overdue: [Reservations.Reservation] = []
        backlog.reserved.all.forEach { if $0.number != 0 && $0.until <= now { overdue.append($0) } }
        overdue.sort { ($0.order.destination, $0.number) < ($1.order.destination, $1.number) }
        let rest = overdue.dropFirst(overdue.firstIndex { $0.order.destination > previous } ?? 0)
        guard let first = rest.first else { return nil }
        order = first.order
        status = first.message.status
        let batch = rest.prefix { $0.order == first.order && $0.message.status == first.message.status }
        messages = batch.prefix(OverdueMove.messageLimit).map {
            Message(
                id: $0.position.messageID, number: $0.number, delay: $0.message.due > now ? $0.message.due - now : nil)
        }
    }
}

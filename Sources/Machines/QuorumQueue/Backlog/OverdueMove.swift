package import Primitives

/// Messages whose move to another queue has timed out, so that the source queue's leader must finish it.
package struct OverdueMove: Sendable {
    package struct Message: Sendable {
        package let id: MessageID
        package let number: UInt64
        /// The message's remaining delay in milliseconds, if any.
        package let delay: UInt64?
        /// The stored message. Empty until the leader has read it from the log.
        package var envelope = Bytes()
    }

    /// For how many milliseconds the node that began a move may finish it, before the leader takes over.
    package static let timeout: UInt64 = 2_000
    private static let messageLimit = 1_024

    package let order: MoveOrder
    package let status: MessageStatus
    /// The messages, by ascending move number.
    package var messages: [Message]
    /// The source queue's floor, which the leader sets from state machine version 8 on.
    package var floor: DeadLetterFloor?

    /// Selects the oldest overdue move to the next destination after `previous`. Destinations take turns, so that an
    /// unavailable one delays no other.
    package init?(in backlog: borrowing Backlog, at time: WallTime, after previous: UInt64) {
        let now = time.milliseconds
        var overdueReservations: [Reservations.Reservation] = []
        backlog.reserved.all.forEach { if $0.number != 0 && $0.until <= now { overdueReservations.append($0) } }
        overdueReservations.sort { ($0.order.destination, $0.number) < ($1.order.destination, $1.number) }
        let candidates = overdueReservations.dropFirst(
            overdueReservations.firstIndex { $0.order.destination > previous } ?? 0)
        guard let first = candidates.first else { return nil }
        order = first.order
        status = first.message.status
        let batch = candidates.prefix { $0.order == first.order && $0.message.status == first.message.status }
        messages = batch.prefix(OverdueMove.messageLimit).map {
            Message(
                id: $0.position.messageID, number: $0.number, delay: $0.message.due > now ? $0.message.due - now : nil)
        }
    }
}

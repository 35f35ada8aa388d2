package import QueueClient
package import QuorumQueue

/// The delegate of a queue session, such as a client's channel, the dead-letter publisher or a `BatchSession`.
/// Applied commands and deliveries are reported in ranges.
package protocol QueueSessionDelegate: AnyObject {
    /// All commands up to this sequence number are durable on a majority. Their outcomes were reported earlier.
    func applied(through: UInt64)
    /// Reports a command's result, if it is more than plain success.
    func outcome(_ outcome: Outcome, of sequence: UInt64)
    func delivered(consumer: UInt32, firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies)
    /// See `QueueClientEvent.positions`.
    func setPositionOffset(_ consumer: UInt32, offset: UInt64)
    /// See `LeaderEvent.creditStatus`.
    func creditStatus(of consumer: UInt32, skippedThrough: UInt64, isActive: Bool)
    /// The queue has replaced this consumer with another.
    func consumerGone(_ consumer: UInt32)
    /// See `LeaderEvent.recalled`.
    func recalled(_ numbers: ClosedRange<UInt64>)
    /// See `QueueClientEvent.reclaimed`.
    func reclaimed(from consumer: UInt32, through number: UInt64)
    /// The queue is node-local, and its node has been unreachable for so long that clients should stop waiting.
    func ownerBecameUnreachable()
    /// The session has ended without being closed by its delegate. No further events follow.
    func ended(_ end: SessionEnd)
}

extension QueueSessionDelegate {
    func applied(through: UInt64) {}
    package func delivered(
        consumer: UInt32, firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies
    ) {}
    package func setPositionOffset(_ consumer: UInt32, offset: UInt64) {}
    package func creditStatus(of consumer: UInt32, skippedThrough: UInt64, isActive: Bool) {}
    package func consumerGone(_ consumer: UInt32) {}
    package func recalled(_ numbers: ClosedRange<UInt64>) {}
    package func reclaimed(from consumer: UInt32, through number: UInt64) {}
    package func ownerBecameUnreachable() {}
}

package enum SessionEnd {
    /// It is unknown which of the session's unanswered commands took effect.
    case lost(SessionLoss)
    case queueGone
}

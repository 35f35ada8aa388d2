public import QuorumQueue

/// An event that a `QueueClient` reports to the channels and other code that use its sessions.
public enum QueueClientEvent: Sendable {
    /// All commands of the session up to this sequence number are committed: on disk at a majority. Any results of
    /// those commands were reported before this event.
    case applied(SessionID, through: UInt64)
    /// A command's result beyond plain success, once per command.
    case outcome(SessionID, sequence: UInt64, Outcome)
    /// Messages for a consumer (0 for `basic.get`), numbered from `firstNumber`, without duplicates. They arrive after
    /// the consumer's `attach` is confirmed and before its `detach` is. For `basic.get`, they follow the result.
    case delivered(SessionID, consumer: UInt32, firstNumber: UInt64, DeliveryRecord, bodies: MessageBodies)
    /// For a shovel or federation link: each following message's log position is its number plus `offset`, modulo 2⁶⁴.
    case positions(SessionID, consumer: UInt32, offset: UInt64)
    /// Tells an AMQP 1.0 consumer whether it is the single active consumer, and which deliveries will never arrive.
    case creditStatus(SessionID, consumer: UInt32, skippedThrough: UInt64, isActive: Bool)
    /// The queue removed the consumer and requeued its messages, for example because another consumer replaced it.
    case consumerGone(SessionID, consumer: UInt32)
    /// The queue has taken these dead letters back from the forwarding consumer.
    case recalled(SessionID, ClosedRange<UInt64>)
    /// The queue has requeued the consumer's unsettled deliveries up to this number. This may be repeated.
    case reclaimed(SessionID, consumer: UInt32, through: UInt64)
    /// The queue no longer has the session, and will not answer its outstanding commands. The channel must be closed.
    case sessionLost(SessionID, SessionLoss)
    case status(requestID: UInt64, ready: UInt64, unacknowledged: UInt64, consumers: UInt64)
    /// The queue was deleted; all sessions are gone without further events.
    case queueGone
}

public enum SessionLoss: Hashable, Sendable {
    /// The state machine refused one of the session's commands.
    case refused(SessionRefusal)
    /// The queue closed the session because this node was unreachable for too long.
    case expired
}

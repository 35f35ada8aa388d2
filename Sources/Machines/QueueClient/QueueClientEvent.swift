public import QuorumQueue

/// An event that a `QueueClient` reports to the owners of its sessions.
public enum QueueClientEvent: Sendable {
    /// All commands of the session up to this sequence number are committed: on disk at a majority. Cumulative;
    /// outcomes of the commands it covers came before it.
    case applied(SessionID, through: UInt64)
    /// A command's result beyond plain success, once per command.
    case outcome(SessionID, sequence: UInt64, Outcome)
    /// Messages for a consumer (0 for `basic.get`), numbered from `firstNumber`, without duplicates. They follow the
    /// `applied` that covers the attach and precede the one that covers the detach. A get's message follows its
    /// outcome.
    case delivered(
        SessionID, consumer: UInt32, firstNumber: UInt64, MessageHistory, bodies: MessageBodies)
    /// The queue position of each following message for a link's consumer is its number plus `offset`, modulo 2⁶⁴.
    case positions(SessionID, consumer: UInt32, offset: UInt64)
    /// See ``LeaderEvent/creditStatus(session:consumer:skippedThrough:isActive:)``.
    case creditStatus(SessionID, consumer: UInt32, skippedThrough: UInt64, isActive: Bool)
    /// The queue removed the consumer and requeued its messages, for example because another consumer replaced it.
    case consumerGone(SessionID, consumer: UInt32)
    /// The queue no longer has the session, and will not answer its outstanding commands. The channel must be closed.
    case sessionLost(SessionID, SessionLoss)
    /// The answer to a status request.
    case status(requestID: UInt64, ready: UInt64, unacknowledged: UInt64, consumers: UInt64)
    /// The queue was deleted; all sessions are gone without further events.
    case queueGone
}

/// The reason why a session ended although its owner did not close it.
public enum SessionLoss: Hashable, Sendable {
    /// The state machine refused one of the session's commands.
    case refused(SessionRefusal)
    /// The queue closed the session because its gateway was unreachable for too long.
    case expired
}

public import Primitives
public import QuorumQueue

/// A message from a queue's leader to a queue client.
public enum LeaderMessage: Sendable {
    /// The node is not the leader. `term` is its current term, and `hint` is the leader if it knows one. `epoch` echoes
    /// the number of the client's handshake; it is 0 for a request that needs no handshake.
    case notLeader(epoch: UInt64, term: Term, hint: NodeID?)
    /// The client must repeat its handshake: the leader has no record of it, or a message from the client was lost.
    case resumeNeeded(epoch: UInt64)
    /// The answer to a queue client's handshake; the events that follow bring the client up to date.
    case resumed(ResumeReply)
    case events(LeaderEvents)
    /// The queue's counts: messages ready, delivered and unacknowledged, and consumers.
    case status(requestID: UInt64, ready: UInt64, unacknowledged: UInt64, consumers: UInt64)
    /// A committed metadata command deleted the queue. This is never sent for a group that is merely unknown.
    case groupGone
    /// A stream replica's answer to a `StreamReplicaRequest`.
    case stream(StreamAnswer)
}

/// The leader's answer to a queue client's handshake. It tells the client which commands to retransmit.
public struct ResumeReply: Sendable, Equatable {
    /// The number of the client's handshake that this reply answers.
    public var epoch: UInt64
    public var term: Term
    /// The client's last batch that the leader appended in this term, or 0. Batches up to it are not retransmitted.
    public var acceptedThrough: UInt64
    /// The last applied command of each session, in the order of the client's handshake. A session that the leader does
    /// not know may still exist. Only the state machine's refusal of a command proves that a session is closed.
    public var sessions: [SessionProgress]
    /// Sessions that the client opened but omitted from its handshake, and that are still open. The client closes them.
    public var unlisted: [SessionProgress]

    public init(
        epoch: UInt64, term: Term, acceptedThrough: UInt64, sessions: [SessionProgress], unlisted: [SessionProgress]
    ) {
        self.epoch = epoch
        self.term = term
        self.acceptedThrough = acceptedThrough
        self.sessions = sessions
        self.unlisted = unlisted
    }
}

public struct SessionProgress: Sendable, Equatable {
    public var number: UInt64
    /// The last sequence number applied; nil for an unknown session.
    public var lastApplied: UInt64?

    public init(number: UInt64, lastApplied: UInt64?) {
        self.number = number
        self.lastApplied = lastApplied
    }
}

/// One numbered message in the leader's event stream to a queue client.
public struct LeaderEvents: Sendable {
    /// The number of the client's handshake with the leader. The client drops events that carry an older number.
    public var epoch: UInt64
    /// The message's sequence number since the handshake, from 1. After a gap, the client repeats the handshake.
    public var number: UInt64
    /// The receiving event loop, which opened all sessions named in `events`.
    public var gateway: GatewayID
    /// The start count of the client's node. It is part of every session ID, and `events` holds only session numbers.
    public var incarnation: Incarnation
    /// The events, in order. A command's result precedes its `applied` event and, for `basic.get`, the delivery.
    public var events: [LeaderEvent]

    public init(epoch: UInt64, number: UInt64, gateway: GatewayID, incarnation: Incarnation, events: [LeaderEvent]) {
        self.epoch = epoch
        self.number = number
        self.gateway = gateway
        self.incarnation = incarnation
        self.events = events
    }
}

/// An event that the leader reports to a queue client. Events reflect only committed commands.
public enum LeaderEvent: Sendable {
    /// All commands up to this sequence number were applied.
    case applied(session: UInt64, through: UInt64)
    /// A command's result beyond plain success.
    case outcome(session: UInt64, sequence: UInt64, Outcome)
    /// The session does not exist and never will again.
    case refused(session: UInt64, SessionRefusal)
    /// A command arrived out of order. `expected` is the sequence number that the session must send next.
    case outOfSequence(session: UInt64, expected: UInt64)
    /// The leader closed the session because the client's node was unreachable for too long.
    case sessionClosed(session: UInt64)
    /// Messages for a consumer, numbered from `firstNumber`.
    case deliver(session: UInt64, consumer: UInt32, firstNumber: UInt64, DeliveryRecord, bodies: MessageBodies)
    /// The queue removed the consumer and requeued its messages, for example because another consumer replaced it.
    case consumerGone(session: UInt64, consumer: UInt32)
    /// The queue has taken these dead letters back from the forwarding consumer, which may not have received them yet.
    case recalled(session: UInt64, ClosedRange<UInt64>)
    /// See `QueueEffect.reclaimed`. Each handshake repeats it.
    case reclaimed(session: UInt64, consumer: UInt32, through: UInt64)
    /// The leader holds back the deliveries up to this number, because the consumer is paused.
    case held(session: UInt64, consumer: UInt32, through: UInt64)
    /// Precedes each delivery to a shovel or federation link. A message's position in the queue's log is its delivery
    /// number plus `offset`, modulo 2⁶⁴.
    case positions(session: UInt64, consumer: UInt32, offset: UInt64)
    /// Tells an AMQP 1.0 consumer whether it is the single active consumer. Deliveries up to `skippedThrough` that have
    /// not arrived were requeued and will not be sent, but still use up link credit; 0 means no change.
    case creditStatus(session: UInt64, consumer: UInt32, skippedThrough: UInt64, isActive: Bool)
}

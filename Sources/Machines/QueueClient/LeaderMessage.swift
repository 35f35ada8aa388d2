public import Primitives
public import QuorumQueue

/// A message from a queue's leader to a gateway.
public enum LeaderMessage: Sendable {
    /// The node is not the leader. `term` is its current term, and `hint` is the leader if it knows one. `epoch` is
    /// that of the rejected message or ended attachment, or 0 for a request that has no epoch.
    case notLeader(epoch: UInt64, term: Term, hint: NodeID?)
    /// The gateway must resume, because it is not attached under this epoch or one of its messages was lost.
    case resumeNeeded(epoch: UInt64)
    /// The answer to a resume; the events that follow bring the gateway up to date.
    case resumed(ResumeReply)
    /// The next events for the gateway, in order.
    case events(LeaderEvents)
    /// The queue's counts: messages ready, delivered and unacknowledged, and consumers.
    case status(requestID: UInt64, ready: UInt64, unacknowledged: UInt64, consumers: UInt64)
    /// A committed metadata command deleted the queue. This is never sent for a group that is merely unknown.
    case groupGone
    /// The answer of any replica to a request about a stream.
    case stream(StreamAnswer)
}

/// The answer to a resume.
public struct ResumeReply: Sendable, Equatable {
    /// The request's epoch.
    public var epoch: UInt64
    /// The leader's term.
    public var term: Term
    /// The gateway's last batch that the leader appended in this term, or 0. Batches up to it are not retransmitted.
    public var acceptedThrough: UInt64
    /// The progress of each session in the request, in the same order. A session that the leader does not know may
    /// still exist: only a committed refusal proves that it is closed.
    public var sessions: [SessionProgress]
    /// Sessions of the gateway's incarnation that the leader's machine has and the request does not name.
    public var unlisted: [SessionProgress]

    /// Creates a resume reply.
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

/// How far a session's commands were applied.
public struct SessionProgress: Sendable, Equatable {
    /// The session's number.
    public var number: UInt64
    /// The last sequence number applied; nil for an unknown session.
    public var lastApplied: UInt64?

    /// Creates a session's entry in a resume reply.
    public init(number: UInt64, lastApplied: UInt64?) {
        self.number = number
        self.lastApplied = lastApplied
    }
}

/// One numbered message in the leader's event stream to a gateway.
public struct LeaderEvents: Sendable {
    /// The epoch of the attachment.
    public var epoch: UInt64
    /// The sequence number within the epoch, from 1. After a gap, the gateway resumes.
    public var number: UInt64
    /// The gateway that all sessions named in `events` belong to.
    public var gateway: GatewayID
    /// The gateway's incarnation that all sessions named in `events` belong to.
    public var incarnation: Incarnation
    /// The events, in order. An outcome precedes the `applied` that covers it, and a get's precedes its delivery.
    public var events: [LeaderEvent]

    /// Creates a message of events.
    public init(
        epoch: UInt64, number: UInt64, gateway: GatewayID, incarnation: Incarnation, events: [LeaderEvent]
    ) {
        self.epoch = epoch
        self.number = number
        self.gateway = gateway
        self.incarnation = incarnation
        self.events = events
    }
}

/// An event that the leader reports to a gateway. Events reflect only committed commands.
public enum LeaderEvent: Sendable {
    /// All commands up to this sequence number were applied.
    case applied(session: UInt64, through: UInt64)
    /// A command's result beyond plain success.
    case outcome(session: UInt64, sequence: UInt64, Outcome)
    /// The session does not exist and never will again.
    case refused(session: UInt64, SessionRefusal)
    /// A command arrived out of order. `expected` is the sequence number that the session must send next.
    case outOfSequence(session: UInt64, expected: UInt64)
    /// The leader closed the session because its gateway was unreachable for too long.
    case sessionClosed(session: UInt64)
    /// Messages for a consumer, numbered from `firstNumber`.
    case deliver(
        session: UInt64, consumer: UInt32, firstNumber: UInt64, MessageHistory, bodies: MessageBodies)
    /// The queue removed the consumer and requeued its messages, for example because another consumer replaced it.
    case consumerGone(session: UInt64, consumer: UInt32)
    /// The leader holds back the deliveries up to this number, because the consumer is paused.
    case held(session: UInt64, consumer: UInt32, through: UInt64)
    /// Precedes each `deliver` for a link's consumer: a message's position in the queue is its delivery number plus
    /// `offset`, modulo 2⁶⁴.
    case positions(session: UInt64, consumer: UInt32, offset: UInt64)
    /// Tells a consumer with credit whether it is the single active consumer. No more deliveries numbered up to
    /// `skippedThrough` will be sent (0 means no change). Messages requeued before they were sent still use up credit.
    case creditStatus(session: UInt64, consumer: UInt32, skippedThrough: UInt64, isActive: Bool)
}

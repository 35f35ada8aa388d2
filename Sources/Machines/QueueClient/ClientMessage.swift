public import Primitives
public import QuorumQueue

/// A message from a gateway's `QueueClient` to the queue's leader.
public enum ClientMessage: Sendable {
    /// A batch for the log.
    case commands(CommandMessage)
    /// Attaches the gateway to this leader under a new epoch. It precedes the epoch's command and flow messages.
    case resume(ResumeRequest)
    /// Asks for the queue's counts; needs no attachment.
    case status(gateway: GatewayID, requestID: UInt64)
    /// Like `status`, but the answer counts only the consumers that wait for a message, and the request does not count
    /// as a use of the queue. It is sent only when all nodes know the feature `links`.
    case demand(gateway: GatewayID, requestID: UInt64)
    /// Pauses or continues deliveries. It is sent only when all nodes know the feature `pausedDeliveries`.
    case flow(FlowMessage)
    /// Reads a stream, at its leader or another replica. It is sent only when all nodes know the feature `streams`.
    case stream(StreamReplicaRequest)

    /// The sender, which receives the answer. Decoding checks that it belongs to the peer link's node.
    public var gateway: GatewayID {
        switch self {
        case .commands(let message): message.gateway
        case .resume(let request): request.gateway
        case .status(let gateway, _), .demand(let gateway, _): gateway
        case .flow(let message): message.gateway
        case .stream(let request): request.gateway
        }
    }
}

/// A batch of commands, numbered within the gateway's attachment to one leader.
public struct CommandMessage: Sendable {
    /// The sender.
    public var gateway: GatewayID
    /// The epoch of the resume that attached the gateway; a leader drops commands of any other.
    public var epoch: UInt64
    /// The sequence number among the epoch's command and flow messages, from 1. A gap forces the gateway to resume.
    public var number: UInt64
    /// Identifies the batch across retransmissions, and increases in creation order. A leader ignores a batch that it
    /// has already appended in this term. A batch with id 0 is never deduplicated.
    public var batchID: UInt64
    /// The commands.
    public var batch: CommandBatch

    /// Creates a command message.
    public init(gateway: GatewayID, epoch: UInt64, number: UInt64, batchID: UInt64, batch: CommandBatch) {
        self.gateway = gateway
        self.epoch = epoch
        self.number = number
        self.batchID = batchID
        self.batch = batch
    }
}

/// The gateway's state, from which a leader continues after a leader change or a peer link reset.
public struct ResumeRequest: Sendable, Equatable {
    /// The sender.
    public var gateway: GatewayID
    /// The sender's incarnation. A leader that has seen a newer one ignores the request.
    public var incarnation: Incarnation
    /// Increases with each resume for this queue within the gateway's incarnation. The leader echoes it, so that the
    /// gateway can drop the messages of any older attachment.
    public var epoch: UInt64
    /// The gateway's open and closing sessions, by ascending number.
    public var sessions: [ResumedSession]

    /// Creates a resume request.
    public init(gateway: GatewayID, incarnation: Incarnation, epoch: UInt64, sessions: [ResumedSession]) {
        self.gateway = gateway
        self.incarnation = incarnation
        self.epoch = epoch
        self.sessions = sessions
    }
}

/// What the gateway knows of one session.
public struct ResumedSession: Sendable, Equatable {
    /// The session's number.
    public var number: UInt64
    /// The session's low-water mark: every answer up to this sequence number was received.
    public var answered: UInt64
    /// The highest sequence number given to a command so far, sent or not.
    public var lastSequence: UInt64
    /// The consumers whose deliveries the gateway tracks, by ascending number; 0 stands for `basic.get`.
    public var consumers: [ResumedConsumer]

    /// Creates a session's entry in a resume request.
    public init(number: UInt64, answered: UInt64, lastSequence: UInt64, consumers: [ResumedConsumer]) {
        self.number = number
        self.answered = answered
        self.lastSequence = lastSequence
        self.consumers = consumers
    }
}

/// How far the gateway received a consumer's deliveries.
public struct ResumedConsumer: Sendable, Equatable {
    /// The consumer's number in its session.
    public var number: UInt32
    /// All deliveries up to this number were received.
    public var received: UInt64

    /// Creates a consumer's entry in a resume request.
    public init(number: UInt32, received: UInt64) {
        self.number = number
        self.received = received
    }
}

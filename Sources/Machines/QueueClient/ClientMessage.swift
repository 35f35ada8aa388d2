public import Primitives
public import QuorumQueue

/// A message from a `QueueClient`, on the node that an application is connected to, to the queue's leader.
public enum ClientMessage: Sendable {
    case commands(CommandMessage)
    /// The handshake that a client sends to a leader before commands or flow control. Each has a new number, its epoch.
    case resume(ResumeRequest)
    /// Asks for the queue's message and consumer counts. It needs no prior handshake with the leader.
    case status(gateway: GatewayID, requestID: UInt64)
    /// Asks for the queue's message counts and the number of consumers that wait for a message. Unlike `status`, it
    /// does not reset the queue's expiry.
    case demand(gateway: GatewayID, requestID: UInt64)
    /// Pauses or resumes deliveries.
    case flow(FlowMessage)
    /// Reads a stream from any of its replicas.
    case stream(StreamReplicaRequest)

    /// The event loop that sent the message and gets the answer. Decoding checks that it is on the authenticated node.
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

/// A batch of queue commands from a queue client to the leader, numbered so that losses and duplicates are detected.
public struct CommandMessage: Sendable {
    public var gateway: GatewayID
    /// The number of the client's latest handshake with the leader. The leader drops commands with another number.
    public var epoch: UInt64
    /// The message's sequence number since the handshake, from 1. After a gap, the leader demands a new handshake.
    public var number: UInt64
    /// Identifies the batch across retransmissions, and increases in creation order. A leader ignores a batch that it
    /// has already appended in this term. A batch with id 0 is never deduplicated.
    public var batchID: UInt64
    public var batch: CommandBatch

    public init(gateway: GatewayID, epoch: UInt64, number: UInt64, batchID: UInt64, batch: CommandBatch) {
        self.gateway = gateway
        self.epoch = epoch
        self.number = number
        self.batchID = batchID
        self.batch = batch
    }
}

/// A client's handshake with a queue's leader. It continues the client's sessions after a failover or reconnect.
public struct ResumeRequest: Sendable, Equatable {
    public var gateway: GatewayID
    /// The start count of the sender's node. A leader that has seen a higher one ignores the request.
    public var incarnation: Incarnation
    /// The number of this handshake, which increases until the client's node restarts. The leader echoes it, so that
    /// the client can drop replies to earlier handshakes.
    public var epoch: UInt64
    /// The queue client's open and closing sessions, by ascending number.
    public var sessions: [ResumedSession]

    public init(gateway: GatewayID, incarnation: Incarnation, epoch: UInt64, sessions: [ResumedSession]) {
        self.gateway = gateway
        self.incarnation = incarnation
        self.epoch = epoch
        self.sessions = sessions
    }
}

/// One session's progress, which a client reports in its handshake with the queue's leader.
public struct ResumedSession: Sendable, Equatable {
    public var number: UInt64
    /// The session's low-water mark: the client has received the results of all commands up to this sequence number.
    public var answered: UInt64
    /// The highest sequence number given to a command so far, sent or not.
    public var lastSequence: UInt64
    /// The consumers whose deliveries the client tracks, by ascending number; 0 stands for `basic.get`.
    public var consumers: [ResumedConsumer]

    public init(number: UInt64, answered: UInt64, lastSequence: UInt64, consumers: [ResumedConsumer]) {
        self.number = number
        self.answered = answered
        self.lastSequence = lastSequence
        self.consumers = consumers
    }
}

/// The last delivery that a queue client received for a consumer, so that the leader can resend later ones.
public struct ResumedConsumer: Sendable, Equatable {
    public var number: UInt32
    /// All deliveries up to this number were received.
    public var received: UInt64

    public init(number: UInt32, received: UInt64) {
        self.number = number
        self.received = received
    }
}

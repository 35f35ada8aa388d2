public import Primitives
public import QuorumQueue

/// A message from a gateway's `QueueClient` to the queue's leader.
public enum ClientMessage: Sendable {
    /// A batch of commands for the leader to append to the queue's log.
    case commands(CommandMessage)
    /// Attaches the gateway to this leader before it sends commands or pauses. Attempts are numbered by their *epoch*.
    case resume(ResumeRequest)
    /// Asks for the queue's message and consumer counts. The sender need not be attached to the leader.
    case status(gateway: GatewayID, requestID: UInt64)
    /// Asks for the queue's message counts and the number of consumers that wait for a message. Unlike `status`, it
    /// does not count as a use of the queue. Requires the feature `links` on all nodes.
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

/// A batch of queue commands from a gateway to the leader, numbered so that losses and duplicates are detected.
public struct CommandMessage: Sendable {
    public var gateway: GatewayID
    /// The number of the gateway's current attachment to the leader. The leader drops commands from any other.
    public var epoch: UInt64
    /// The message's sequence number since the gateway attached, from 1. A gap forces the gateway to attach again.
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

/// A gateway's request to attach to a queue's leader and continue its sessions, as after a failover or peer link reset.
public struct ResumeRequest: Sendable, Equatable {
    public var gateway: GatewayID
    /// The start count of the sender's node. A leader that has seen a higher one ignores the request.
    public var incarnation: Incarnation
    /// The number of this attempt to attach, which increases until the gateway's node restarts. The leader echoes it,
    /// so that the gateway can drop replies to earlier attempts.
    public var epoch: UInt64
    /// The gateway's open and closing sessions, by ascending number.
    public var sessions: [ResumedSession]

    public init(gateway: GatewayID, incarnation: Incarnation, epoch: UInt64, sessions: [ResumedSession]) {
        self.gateway = gateway
        self.incarnation = incarnation
        self.epoch = epoch
        self.sessions = sessions
    }
}

/// One session's progress, which a gateway reports when it attaches to a leader.
public struct ResumedSession: Sendable, Equatable {
    public var number: UInt64
    /// The session's low-water mark: every answer up to this sequence number was received.
    public var answered: UInt64
    /// The highest sequence number given to a command so far, sent or not.
    public var lastSequence: UInt64
    /// The consumers whose deliveries the gateway tracks, by ascending number; 0 stands for `basic.get`.
    public var consumers: [ResumedConsumer]

    public init(number: UInt64, answered: UInt64, lastSequence: UInt64, consumers: [ResumedConsumer]) {
        self.number = number
        self.answered = answered
        self.lastSequence = lastSequence
        self.consumers = consumers
    }
}

/// The last delivery that a gateway received for a consumer, so that the leader can resend later ones.
public struct ResumedConsumer: Sendable, Equatable {
    /// The consumer's number in its session.
    public var number: UInt32
    /// All deliveries up to this number were received.
    public var received: UInt64

    public init(number: UInt32, received: UInt64) {
        self.number = number
        self.received = received
    }
}

public import Primitives
public import QuorumQueue

/// One event loop's queue client. It numbers the commands of many sessions, retains them until they are answered,
/// tracks the leader, retransmits after a leader change or a peer link reset, and reports each delivery exactly once.
///
/// There are no callbacks: commands return sequence numbers, `flush` returns messages and `receive` returns events. A
/// call on a closed session does nothing and returns 0, because the caller may not know of the closure yet.
public struct QueueClient: ~Copyable, Sendable {
    /// The number of unanswered commands at which publishers are blocked.
    public static let commandLimit = 16_384
    /// The maximum number of commands in flight. The queue keeps only a limited number of results per session. If it
    /// discarded a rejection that the client had not seen, the publish would look successful after a failover. Blocking
    /// publishers at `commandLimit` is not enough: one transaction or `basic.nack` can produce any number of commands.
    static let sendWindow = QueueSettings().outcomeLimit / 2
    /// The size of unanswered commands, including bodies, at which publishers are blocked.
    public static let byteLimit = 8 << 20
    /// The byte limit for batches sent before the leader has answered the handshake. They save a round trip
    /// during a failover, but may be duplicates. A batch larger than `EntryHeader.sizeLimit` always waits.
    public static let preHandshakeByteLimit = 256 << 10
    /// How long unanswered requests may make no progress before the client reattaches and retransmits.
    public static let answerTimeout = Interval.seconds(1)
    /// How long the client waits before it asks again, after a `notLeader` without a usable hint.
    public static let leaderRetryDelay = Interval.milliseconds(100)

    /// The number of buffered acknowledgement ranges at which a session encodes them without waiting for a flush.
    static let settlementLimit = 1_024

    public let group: GroupID
    /// The event loop that owns this client.
    public let gateway: GatewayID
    /// The start count of this node; part of every session's ID.
    public let incarnation: Incarnation

    /// The open and closing sessions, by ascending number.
    var sessions: [ClientSession] = []
    var cachedSessionIndex = 0
    var highestSession: UInt64 = 0

    var encoder = CommandEncoder()
    /// The session of the last command in the batch that is being built; 0 for none.
    var encodingSession: UInt64 = 0
    /// The sessions with commands in the batch that is being built, with their last sequence numbers.
    var encodingSpans: [BatchSpan] = []

    /// The sessions with buffered acknowledgements, oldest first.
    var settlingSessions: [UInt64] = []

    /// The batches with unanswered commands. Their ids are consecutive.
    var retainedBatches = Ring<RetainedBatch>()
    var nextBatchID: UInt64
    /// The ID of the next batch to send to the current leader. Invariant: at most `nextBatchID`.
    var nextToSend: UInt64
    /// The number of commands and bytes in the batches that are kept for retransmission.
    var retainedCommands = 0
    var retainedBytes = 0

    /// The presumed leader; nil if none is known.
    public internal(set) var leader: NodeID?
    /// The highest term that the client has seen.
    public internal(set) var term = Term.zero
    var phase = Phase.detached
    /// The number of the current or next handshake with a leader. Each handshake retransmits the unanswered commands.
    public internal(set) var epoch: UInt64
    /// The sequence number of the next command batch or flow-control message. It restarts with each handshake.
    var nextNumber: UInt64 = 1
    /// The sequence number that the leader's next `LeaderEvents` message must have.
    var expectedNumber: UInt64 = 1
    var preHandshakeBytes = 0
    /// The id of the last batch that the leader reported as appended to its log.
    var acceptedThrough: UInt64 = 0
    /// The unsent control messages for the leader, which pause consumers, or reopen or close sessions.
    var controlMessages = ControlMessages()

    var statusRequests: [PendingStatusRequest] = []
    /// The node that answered `notLeader` without a usable hint. The next member is asked after `leaderRetryDelay`.
    var notLeaderNode: NodeID?
    /// Whether a leader hint was followed in this term. Prevents a redirect loop between two nodes.
    var hintFollowed = false
    public internal(set) var isGone = false

    /// Counts the accepted answers from the leader, so that `tick` can detect a stall.
    var answerCount: UInt64 = 0
    /// When the stall timeout started, and how many answers had arrived by then; nil while nothing is outstanding.
    var stallTimer: StallTimer?

    enum Phase: Hashable {
        /// The client must send a `ResumeRequest` to the leader before any commands.
        case detached
        /// The client has sent its `ResumeRequest` and waits for the leader's answer.
        case resuming
        /// The leader has answered the client's `ResumeRequest`.
        case attached
    }

    struct PendingStatusRequest: Sendable {
        var requestID: UInt64
        var isSent: Bool
        var isDemand: Bool
    }

    struct StallTimer: Sendable {
        var since: Instant
        var answerCount: UInt64
    }

    /// Creates a client without sessions.
    /// - Parameter generation: needed only if the event loop replaces its client of a queue. Pass a higher value each
    ///   time, so that handshake numbers and batch IDs keep increasing until the node restarts.
    public init(group: GroupID, gateway: GatewayID, incarnation: Incarnation, generation: UInt32 = 0) {
        self.group = group
        self.gateway = gateway
        self.incarnation = incarnation
        let base = UInt64(generation & 0x3fff_ffff) << 32
        epoch = base
        nextBatchID = base + 1
        nextToSend = base + 1
    }
}

// MARK: Queries

extension QueueClient {
    /// The number of unanswered commands, sent or not. A partly answered batch counts in full.
    public var unansweredCommands: Int { retainedCommands + encoder.commandCount }

    /// The size of the unanswered commands, including bodies. A partly answered batch counts in full.
    public var unansweredBytes: Int { retainedBytes + encoder.byteCount }

    /// Whether the caller should stop reading from publishers' sockets. Settlements are not affected.
    public var isBlocked: Bool {
        unansweredCommands >= QueueClient.commandLimit || unansweredBytes >= QueueClient.byteLimit
    }

    /// Whether publishers can be unblocked: unanswered commands and bytes are at most half of their limits.
    public var canUnblock: Bool {
        unansweredCommands <= QueueClient.commandLimit / 2 && unansweredBytes <= QueueClient.byteLimit / 2
    }

    /// The number of a session's unanswered commands; 0 for a session that is gone.
    public func unanswered(_ session: SessionID) -> UInt64 {
        guard let index = sessionIndex(of: session) else { return 0 }
        return sessions[index].unanswered
    }

    /// Whether the command was answered; true for a session that is gone.
    public func isAnswered(_ sequence: UInt64, of session: SessionID) -> Bool {
        sessionIndex(of: session).map { sessions[$0].answered >= sequence } ?? true
    }

    /// Whether a publish of the session is unanswered; false for a session that is gone.
    public func hasUnansweredPublishes(_ session: SessionID) -> Bool {
        sessionIndex(of: session).map { sessions[$0].lastPublish > sessions[$0].answered } ?? false
    }

    /// Whether the session is open or closing.
    public func isKnown(_ session: SessionID) -> Bool { sessionIndex(of: session) != nil }

    /// Whether the client has no sessions or unanswered requests. Otherwise it must be kept, unless its queue is gone.
    public var isIdle: Bool { sessions.isEmpty && retainedBatches.isEmpty && encoder.isEmpty && statusRequests.isEmpty }

    /// Whether a command or a request is unanswered. A consumer that only waits for messages does not count.
    public var isAwaited: Bool { !retainedBatches.isEmpty || hasPending || !statusRequests.isEmpty }

    /// Whether `flush` has something to send right now.
    public var needsFlush: Bool {
        guard leader != nil, !isGone else { return false }
        if statusRequests.contains(where: { !$0.isSent }) { return true }
        switch phase {
        case .detached: return needsHandshake
        case .resuming:
            return !controlMessages.flows.isEmpty
                || preHandshakeBytes < QueueClient.preHandshakeByteLimit && !defersLargeBatch && hasSendableCommands
        case .attached: return hasSendableCommands || !controlMessages.isEmpty
        }
    }

    /// Whether there are unsent commands that the send window admits.
    private var hasSendableCommands: Bool { nextToSend < nextBatchID ? !isWindowFull : hasPending }

    /// Whether the client has sessions or commands, and therefore needs a handshake with the leader.
    var needsHandshake: Bool { !sessions.isEmpty || !retainedBatches.isEmpty || !encoder.isEmpty }

    /// The id of the batch under construction. It increases whenever a batch is closed.
    public var openBatch: UInt64 { nextBatchID }

    /// The id of the batch with the newest command.
    public var lastBatch: UInt64 { encoder.isEmpty ? nextBatchID - 1 : nextBatchID }

    public var isAttached: Bool { phase == .attached }

    /// Whether the client has sessions or commands, but no leader has answered its handshake.
    public var awaitsLeader: Bool { !isAttached && needsHandshake }

    /// Whether the batch was sent since the last handshake with a leader, or did not need retransmission.
    public func isSent(batch: UInt64) -> Bool { phase != .detached && batch < nextToSend }

    /// Whether all commands of a batch are answered.
    public func isAnswered(batch: UInt64) -> Bool { batch < retainedBatches.first?.id ?? nextBatchID }

    /// Whether there are commands or acknowledgements that are not yet in a finished batch.
    var hasPending: Bool { !encoder.isEmpty || !settlingSessions.isEmpty }

    /// The session's index in `sessions`, found by binary search without updating the lookup cache.
    func sessionIndex(of id: SessionID) -> Int? {
        guard id.gateway == gateway && id.incarnation == incarnation else { return nil }
        return sessionIndex(of: id.number)
    }

    func sessionIndex(of number: UInt64) -> Int? {
        let index = sessions.indices.partitioningIndex { sessions[$0].number >= number }
        return index < sessions.count && sessions[index].number == number ? index : nil
    }

    /// The session's index in `sessions`. Repeated lookups of one session take constant time.
    mutating func find(_ number: UInt64) -> Int? {
        if cachedSessionIndex < sessions.count && sessions[cachedSessionIndex].number == number {
            return cachedSessionIndex
        }
        guard let index = sessionIndex(of: number) else { return nil }
        cachedSessionIndex = index
        return index
    }

    func id(_ number: UInt64) -> SessionID { SessionID(gateway: gateway, incarnation: incarnation, number: number) }
}

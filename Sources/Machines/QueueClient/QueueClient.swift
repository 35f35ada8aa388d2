public import Primitives
public import QuorumQueue

/// The gateway's side of one queue. It numbers the commands of many sessions, retains them until they are answered,
/// tracks the leader, retransmits after a leader change or a peer link reset, and reports each delivery exactly once.
///
/// There are no callbacks: commands return sequence numbers, `flush` returns messages and `receive` returns events. A
/// call on a closed session does nothing and returns 0, because the session's owner may not have been notified yet.
public struct QueueClient: ~Copyable, Sendable {
    /// Unanswered commands at which the client is blocked.
    public static let commandLimit = 16_384
    /// The most commands that are sent and unanswered. A queue records a limited number of outcomes per session, and
    /// a refusal that it has forgotten would look like a success after a resume. `commandLimit` is not enough for
    /// that, because a transaction or one `basic.nack` can pass it by any amount.
    static let sendWindow = QueueSettings().outcomeLimit / 2
    /// Bytes of unanswered commands, headers and bodies, at which the client is blocked.
    public static let byteLimit = 8 << 20
    /// The byte limit for batches sent before a resume is answered. They save a round trip during a failover, but may
    /// be duplicates. A batch larger than `EntryHeader.sizeLimit` always waits for the answer.
    public static let eagerLimit = 256 << 10
    /// How long unanswered requests may make no progress before the client resumes.
    public static let answerTimeout = Interval.seconds(1)
    /// How long the client waits before it retries a node that answered `notLeader` without a usable hint.
    public static let leaderRetry = Interval.milliseconds(100)
    /// A batch with this many publishes is not deferred.
    static let enoughPublishes = 8
    /// The number of pending settlement ranges at which a session encodes them without waiting for a flush.
    static let settlementLimit = 1_024

    /// The queue's Raft group.
    public let group: GroupID
    /// The gateway that owns this client.
    public let gateway: GatewayID
    /// The incarnation of the gateway's node; part of every session's id.
    public let incarnation: Incarnation

    /// The open and closing sessions, by ascending number.
    var sessions: [ClientSession] = []
    /// The index in `sessions` of the last session that was looked up.
    var lastFound = 0
    /// The highest number given to a session.
    var highestSession: UInt64 = 0

    /// Commands that are not in a batch yet.
    var encoder = CommandEncoder()
    /// The session of the encoder's last header; 0 for none.
    var encodingSession: UInt64 = 0
    /// The spans of the encoder's commands.
    var encodingSpans: [BatchSpan] = []
    /// The number of publishes in the encoder.
    var encodedPublishes = 0
    /// The deferral state of the encoder's publishes.
    public var publishWait = PublishWait()
    /// The sessions with pending settlements, in the order of their first one.
    var settlingSessions: [UInt64] = []
    /// Whether too many settlements are pending to defer them.
    var areSettlementsDue = false

    /// The batches with unanswered commands. Their ids are consecutive.
    var retained = Ring<RetainedBatch>()
    var nextBatchID: UInt64
    /// The batch to send next in this epoch. Invariant: at most `nextBatchID`.
    var nextToSend: UInt64
    /// Commands and bytes in `retained`.
    var retainedCommands = 0
    var retainedBytes = 0

    /// The presumed leader; nil if none is known.
    public internal(set) var leader: NodeID?
    /// The highest term that the client has seen.
    public internal(set) var term = Term.zero
    var phase = Phase.detached
    /// The epoch of the current or upcoming resume. Each new epoch retransmits the unanswered commands.
    public internal(set) var epoch: UInt64
    /// The number of the next command or flow message in this epoch.
    var nextNumber: UInt64 = 1
    /// The number of the next `LeaderEvents` message expected in this epoch.
    var expectedNumber: UInt64 = 1
    /// Bytes of batches sent since the resume.
    var eagerBytes = 0
    /// The id of the last batch that the leader reported as appended to its log.
    var acceptedThrough: UInt64 = 0
    /// What is still to be sent in this epoch besides the retained batches.
    var notices = EpochNotices()

    var statuses: [PendingStatus] = []
    /// The node that answered `notLeader` without a usable hint. It is retried after `leaderRetry`.
    var refusingNode: NodeID?
    /// Whether a leader hint was followed in this term. Prevents a redirect loop between two nodes.
    var hintFollowed = false
    /// Whether the queue was deleted.
    public internal(set) var isGone = false

    /// Counts the accepted answers from the leader, so that `tick` can detect a stall.
    var progress: UInt64 = 0
    /// The value of `progress` when the current timeout started; nil while nothing is outstanding.
    var watch: Watch?

    /// The state of the client's attachment to the leader.
    enum Phase: Hashable {
        /// A resume has to be sent first.
        case detached
        /// The resume was sent.
        case resuming
        /// The resume was answered.
        case attached
    }

    struct PendingStatus: Sendable {
        var requestID: UInt64
        var isSent: Bool
        var isDemand: Bool
    }

    struct Watch: Sendable {
        var since: Instant
        var progress: UInt64
    }

    /// A client without sessions.
    /// - Parameter generation: must exceed that of any earlier client of this queue in this gateway's incarnation, so
    ///   that epochs and batch ids keep increasing. A gateway that never replaces a client can omit it.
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
    /// Commands without an answer, whether sent or not, counted by whole batches.
    public var unansweredCommands: Int { retainedCommands + encoder.commandCount }

    /// Bytes of commands and bodies without an answer, counted by whole batches.
    public var unansweredBytes: Int { retainedBytes + encoder.byteCount }

    /// Whether the gateway should stop reading from publishers' sockets. Settlements are not affected.
    public var isBlocked: Bool {
        unansweredCommands >= QueueClient.commandLimit || unansweredBytes >= QueueClient.byteLimit
    }

    /// Whether publishers can be unblocked: unanswered commands and bytes are at most half of their limits.
    public var canUnblock: Bool {
        unansweredCommands <= QueueClient.commandLimit / 2 && unansweredBytes <= QueueClient.byteLimit / 2
    }

    /// Commands of a session without an answer; 0 for a session that is gone.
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

    /// Whether nothing is open or unanswered. Only such a client may be dropped (or one whose queue is gone).
    public var isIdle: Bool { sessions.isEmpty && retained.isEmpty && encoder.isEmpty && statuses.isEmpty }

    /// Whether `flush` has something to send right now.
    public var needsFlush: Bool {
        guard leader != nil, !isGone else { return false }
        if statuses.contains(where: { !$0.isSent }) { return true }
        switch phase {
        case .detached: return hasReasonToResume
        case .resuming:
            return !notices.flows.isEmpty || eagerBytes < QueueClient.eagerLimit && !holdsLargeBatch && hasSendable
        case .attached: return hasSendable || !notices.isEmpty
        }
    }

    /// Whether there are unsent commands that the send window admits.
    private var hasSendable: Bool { nextToSend < nextBatchID ? !isWindowFull : hasPending }

    /// Whether the client has sessions or commands, and therefore must attach to the leader.
    var hasReasonToResume: Bool { !sessions.isEmpty || !retained.isEmpty || !encoder.isEmpty }

    /// The id of the batch under construction. It increases whenever a batch is closed.
    public var openBatch: UInt64 { nextBatchID }

    /// Whether the batch was sent in this epoch, or did not need retransmission.
    public func isSent(batch: UInt64) -> Bool { phase != .detached && batch < nextToSend }

    /// Whether all commands of a batch are answered.
    public func isAnswered(batch: UInt64) -> Bool { batch < retained.first?.id ?? nextBatchID }

    /// Whether there are commands that are not in a batch.
    var hasPending: Bool { !encoder.isEmpty || !settlingSessions.isEmpty }

    /// The session's index in `sessions`. Does not use `lastFound`.
    func sessionIndex(of id: SessionID) -> Int? {
        guard id.gateway == gateway && id.incarnation == incarnation else { return nil }
        return sessionIndex(of: id.number)
    }

    func sessionIndex(of number: UInt64) -> Int? {
        let found = sessions.indices.partitioningIndex { sessions[$0].number >= number }
        return found < sessions.count && sessions[found].number == number ? found : nil
    }

    /// The session's index in `sessions`. Repeated lookups of one session take constant time.
    mutating func find(_ number: UInt64) -> Int? {
        if lastFound < sessions.count && sessions[lastFound].number == number { return lastFound }
        guard let index = sessionIndex(of: number) else { return nil }
        lastFound = index
        return index
    }

    func id(_ number: UInt64) -> SessionID { SessionID(gateway: gateway, incarnation: incarnation, number: number) }
}

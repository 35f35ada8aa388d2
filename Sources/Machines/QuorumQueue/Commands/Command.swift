public import Primitives
package import StreamLog

/// The first byte of a command header.
enum CommandTag: UInt8 {
    case session = 1
    case open = 2
    case close = 3
    case enqueue = 4
    case attach = 5
    case detach = 6
    case prefetch = 7
    case settle = 8
    case `return` = 9
    case discard = 10
    case get = 11
    case purge = 12
    case purgeDeadLetters = 13
    case reviveDeadLetters = 14
    case seal = 15
    case serve = 16
    case peek = 17
    case stream = 18
    case link = 19
    case credit = 20
    case annotate = 21
    case postpone = 22
    case blocked = 23
    case reread = 24
    case markIdle = 50
    case readNextNumber = 51
    case closeGaps = 52
    case forgetGaps = 53
    case enqueueGrouped = 25
    case pause = 26
    case take = 27
    case job = 28
    case edit = 29
    case cancelJob = 30
    case transactionPart = 31
    case gatewayDown = 32
    case gatewayUp = 33
    case gatewayExpired = 34
    case detachUnknown = 35
    case tick = 36
    case configure = 37
    case upgrade = 38
    case sealUnused = 39
    case leaderStream = 40
    case forgetKeys = 41
    case lookAhead = 42
    case readFloor = 43
    case floor = 44
    case stageSettlements = 45
    case commit = 46
    case setClockLead = 55
    case gatewayOverdue = 56
    case holdsReclaimed = 57
    case takeMore = 58
}

/// The reason why a message is requeued.
public enum ReturnReason: UInt8, Hashable, Sendable {
    /// No consumer tried to process the message, so the return is not a failure.
    case unused = 0
    case failed = 1
    /// The consumer could not process the message and asked to requeue it (`basic.nack`).
    case refused = 2
    /// The consumer is gone, and the queue decides which of its deliveries count as failed. Requires `queue_rules_6`.
    case lost = 3

    /// Whether the requeue counts towards the delivery limit.
    public var isFailure: Bool { self != .unused }
}

/// A decoded command header. A session's commands follow its `session` header. The cases from `gatewayDown` on are
/// leader-only commands, and end the scope of the preceding `session` header.
public enum Command: Hashable, Sendable {
    /// Says that the following commands belong to this session and are numbered from `firstSequence`. The client has
    /// received the results of all commands up to the sequence number `lowWater`.
    case session(SessionID, firstSequence: UInt64, lowWater: UInt64)
    case open
    case close
    case enqueue(EnqueueRun)
    case attach(consumer: UInt32, ConsumerOptions)
    case detach(consumer: UInt32)
    case setPrefetch(consumer: UInt32, UInt32)
    case settle(consumer: UInt32, ClosedRange<UInt64>)
    case `return`(consumer: UInt32, ClosedRange<UInt64>, ReturnReason)
    case discard(consumer: UInt32, ClosedRange<UInt64>)
    case get(autoAck: Bool)
    case purge
    case purgeDeadLetters
    case reviveDeadLetters
    /// Makes the queue deliver ready messages and enforce TTLs and length limits now, not only at the end of the log
    /// entry. The commands `get`, `peek`, `purge` and `seal` do so implicitly.
    case serve
    /// Peeks at up to `count` ready messages after the first `skipped`, without removing them.
    case peek(skipped: UInt32, count: UInt32)
    /// Freezes the queue ahead of its deletion if the conditions, such as if-empty, hold. It then accepts nothing more.
    case seal(SealConditions)
    /// A stream command from a client session.
    case stream(EmbeddedStreamCommand)
    /// A shovel or federation link starts or restarts publishing in this session.
    case link(LinkRound)
    /// Grants AMQP 1.0 link credit up to the delivery number `limit`. With `drains`, the consumer is served at once and
    /// gives up its remaining credit.
    case credit(consumer: UInt32, limit: UInt64, drains: Bool)
    /// Adds annotations to messages that the consumer holds. Later deliveries include them.
    case annotate(consumer: UInt32, ClosedRange<UInt64>, [Annotation])
    /// Requeues messages and delays their redelivery until the given time, overriding the queue's retry delay.
    case postpone(consumer: UInt32, ClosedRange<UInt64>, ReturnReason, until: WallTime)
    /// The consumer that forwards dead letters reports those that it cannot publish at present.
    indirect case blocked(consumer: UInt32, BlockedDeadLetters)
    /// Resends unsettled dead letters to the internal consumer that publishes them to the dead-letter exchange. The
    /// copies arrive like `basic.get` deliveries, and need no acknowledgement.
    case reread(consumer: UInt32, ClosedRange<UInt64>, numberedFrom: UInt64)
    /// The forwarder has no copy of these blocked dead letters in transit, and sends none before it rereads them.
    /// `markIdle`, `readNextNumber` and `closeGaps` require `queue_rules_9`.
    case markIdle(consumer: UInt32, ClosedRange<UInt64>)
    /// Asks for the number that the next dead letter will get.
    case readNextNumber
    indirect case closeGaps(SettledDeadLetters)
    /// Delivers nothing until the given time; a past time resumes the queue. `pause` and `take` require `work_queues`.
    case pause(until: WallTime)
    /// An operator's `get`, which ignores the queue's pause, its delivery limits and the concurrency limit of groups.
    case take
    /// Like `take`, but takes nothing after a message whose body is longer. That bounds the bytes of a batch of them.
    case takeMore(afterAtMost: UInt32)
    /// Deletes, moves or releases selected messages.
    indirect case edit(MessageEdit)
    /// Removes the message that has this key and waits for its first delivery.
    case cancelJob(JobKey)
    case transactionPart(TransactionPart)
    /// Makes the session's following settlements wait for its `commit`. Both commands require `queue_rules_9`.
    case stageSettlements
    /// Applies the session's staged messages and settlements. The outcome is `rejected`, and nothing is stored or
    /// settled, if the messages do not fit or their number differs.
    case commit(messages: UInt32)
    /// Sets a consumer's `Lookahead`. Only gateways of releases 0.4.0 and 0.5.0 send it.
    case lookAhead(consumer: UInt32, UInt32)
    /// Says how many of the reclaimed deliveries up to a number the client has yet to settle. Requires `queue_rules_9`.
    case holdsReclaimed(consumer: UInt32, through: UInt64, count: UInt32)
    /// Asks for the queue's ``DeadLetterFloor``. Requires `queue_rules_8`.
    case readFloor
    case gatewayDown(NodeID)
    case gatewayUp(NodeID, Incarnation)
    case gatewayExpired(NodeID)
    /// Lets other consumers take the messages of a node's suspended sessions. Requires `queue_rules_9`.
    case gatewayOverdue(NodeID)
    case detachUnknown(ConsumerID)
    case tick
    /// Applies the queue's arguments and policies as of a metadata log index, unless the queue has newer ones.
    indirect case configure(QueueRules, asOf: LogIndex)
    /// Raises the state machine's version. A lower version than the current one is ignored.
    case upgrade(UInt32)
    /// Closes the queue for deletion after it has been unused for its expiry time, unless it has consumers.
    case sealUnused
    /// A command from the leader for a stream, or for the stream in which a queue archives acknowledged messages.
    case leaderStream(EmbeddedStreamCommand)
    /// Says by how many milliseconds the queue's time is ahead of the cluster's clock. Requires `queue_rules_9`.
    case setClockLead(UInt64)
    /// Evicts remembered job keys early, to free memory. Requires state machine version 7.
    case forgetKeys(keeping: UInt32)
    /// Forgets the lowest gaps in the numbers of incoming dead letters, to free memory. Requires `queue_rules_9`.
    case forgetGaps(keeping: UInt32)

    /// The number of commands that this header encodes: one per enqueued message, 0 for a session header, otherwise 1.
    public var count: Int {
        switch self {
        case .session: 0
        case .enqueue(let run): run.count
        default: 1
        }
    }

    /// Whether only the queue's leader may issue this command.
    public var isLeaderOnly: Bool {
        switch self {
        case .gatewayDown, .gatewayUp, .gatewayExpired, .detachUnknown, .tick, .configure, .upgrade, .sealUnused,
            .leaderStream, .setClockLead, .forgetKeys, .forgetGaps, .gatewayOverdue:
            true
        default: false
        }
    }
}

/// A command of the `StreamLog` module within a queue's log.
public struct EmbeddedStreamCommand: Hashable, Sendable {
    package let command: StreamCommand

    package init(command: StreamCommand) { self.command = command }
}

/// The conditions under which a queue may be deleted.
public struct SealConditions: OptionSet, Hashable, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The queue has no ready, delayed or unsettled messages, and no dead letters.
    public static let ifEmpty = SealConditions(rawValue: 1)
    /// The queue has no consumers (if-unused).
    public static let ifUnused = SealConditions(rawValue: 2)
    /// No dead letter awaits forwarding to the dead-letter exchange. Requires state machine version 4 on all nodes.
    public static let ifDeadLettersForwarded = SealConditions(rawValue: 4)
    /// Makes `ifEmpty` ignore messages that consumers hold. Requires state machine version 5 on all nodes.
    public static let ignoringHeld = SealConditions(rawValue: 8)
    /// Makes `ifDeadLettersForwarded` hold if no dead letter has a route. Requires `queue_rules_9`.
    public static let ignoringUnroutable = SealConditions(rawValue: 16)
}

/// An action on all ready messages or all dead letters. `Outcome.purged` reports the number affected.
public enum BulkAction: Sendable {
    case purge
    /// Drops the dead letters that are not currently being forwarded.
    case purgeDeadLetters
    /// Moves the queue's dead letters back to its ready messages, and resets their delivery counts.
    case reviveDeadLetters

    var tag: CommandTag {
        switch self {
        case .purge: .purge
        case .purgeDeadLetters: .purgeDeadLetters
        case .reviveDeadLetters: .reviveDeadLetters
        }
    }
}

/// Consecutive published messages that share one command header, because they have the same length and options. A
/// message with a deduplication ID or a key always has its own header.
public struct EnqueueRun: Hashable, Sendable {
    /// The number of messages, from 1 to 4,096.
    public var count: Int
    /// Length of each body in bytes.
    public var length: Int
    /// The publish options that all messages of this enqueue command share. `group` is that of the first message.
    public var options: PublishOptions
    /// The offset of the message's `JobHeader` within the command headers; 0 if it has none.
    var jobOffset: UInt32 = 0
    /// The offset of the message's `DeadLetterFloor` within the command headers; 0 if it has none.
    var floorOffset: UInt32 = 0
    /// The offset of the bodies' checksums within the command headers. Each is a little-endian CRC32C (u32), which in
    /// a grouped command is followed by the message's group (u32).
    public var checksumsOffset: Int

    /// Whether each message has a group.
    @inlinable public var isGrouped: Bool { options.group != 0 }
    /// The distance between two checksums, in bytes.
    @inlinable public var checksumStride: Int { isGrouped ? 8 : 4 }

    /// Returns the group of the message with this number within the command, or 0 if the command has no groups.
    public func group(of message: Int, in headers: UnsafeRawBufferPointer) -> UInt32 {
        guard isGrouped else { return 0 }
        return UInt32(
            littleEndian: headers.loadUnaligned(fromByteOffset: checksumsOffset + message * 8 + 4, as: UInt32.self))
    }

    /// Returns the key of the command's only message, if it has one.
    public func job(in headers: UnsafeRawBufferPointer) -> JobHeader? {
        guard jobOffset != 0 else { return nil }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: headers[Int(jobOffset)...]))
        return try? JobHeader(decoding: &reader)
    }

    /// Returns the `DeadLetterFloor` that the source queue attached to the command's only message, if any.
    public func floor(in headers: UnsafeRawBufferPointer) -> DeadLetterFloor? {
        guard floorOffset != 0 else { return nil }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: headers[Int(floorOffset)...]))
        return try? DeadLetterFloor(decoding: &reader)
    }

    /// Returns the attached floor, or nil before state machine version 8, whose predecessors cannot snapshot floors.
    func floor(in entry: Entry, version: UInt32) -> DeadLetterFloor? {
        floorOffset == 0 || !QueueBehaviour(version).usesDeadLetterFloors
            ? nil : entry.headers.withUnsafeBytes { floor(in: $0) }
    }

    /// Length of all bodies in bytes; cannot overflow, as `count` and `length` are bounded.
    @inlinable public var bodiesLength: Int { count * length }

    public init(count: Int, length: Int, options: PublishOptions = PublishOptions(), checksumsOffset: Int) {
        self.count = count
        self.length = length
        self.options = options
        self.checksumsOffset = checksumsOffset
    }
}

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
    case look = 17
    case stream = 18
    case link = 19
    case credit = 20
    case annotate = 21
    case postpone = 22
    case blocked = 23
    case reread = 24
    case gatewayDown = 32
    case gatewayUp = 33
    case gatewayExpired = 34
    case detachUnknown = 35
    case tick = 36
    case configure = 37
    case upgrade = 38
    case sealUnused = 39
    case leaderStream = 40
}

/// Why a message comes back to its queue.
public enum ReturnReason: UInt8, Hashable, Sendable {
    /// Nobody tried to handle it, and so it is not a failure.
    case unused = 0
    /// Its delivery failed.
    case failed = 1
    /// Its consumer could not handle it and wants it again (`basic.nack`).
    case refused = 2
    /// Its consumer has ended, and the queue decides which of the messages have failed. It needs the feature
    /// `queue_rules_6`.
    case lost = 3

    /// Whether it counts towards the delivery limit.
    public var isFailure: Bool { self != .unused }
}

/// A command header, read. The commands of a session stand behind its `session` header; those from `gatewayDown` on
/// are the leader's own, and end the session's turn.
public enum Command: Hashable, Sendable {
    /// The following session commands are this session's and numbered from `firstSequence`; the client has received all
    /// outcomes up to `lowWater`.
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
    /// Dead letters wait for consumers again, as if they had never failed.
    case reviveDeadLetters
    /// What came before is given to consumers, expires or is dropped first. A get, a purge and a seal do that anyway.
    case serve
    /// Shows messages that are ready, and leaves them where they are: `count` of them, behind the first `skipped`.
    case look(skipped: UInt32, count: UInt32)
    /// The queue takes nothing any more and is to be deleted, if it is as the conditions say.
    case seal(SealConditions)
    /// A session's command for the stream. All nodes have to know the feature `streams`.
    case stream(EmbeddedStreamCommand)
    /// The session publishes for a link from here on. All nodes have to know the feature `links`.
    case link(LinkRound)
    /// The consumer may get deliveries up to the number `limit`. With `drains`, it is served at once and then gives up
    /// its remaining credit (``Outcome/drained(through:ready:)``). This and the next two commands need the feature
    /// `amqp_1_0`.
    case credit(consumer: UInt32, limit: UInt64, drains: Bool)
    /// Messages that the consumer holds have these annotations in their later deliveries.
    case annotate(consumer: UInt32, ClosedRange<UInt64>, [Annotation])
    /// As `return`, but the messages are ready again at a given time, whatever the queue's delayed retry says.
    case postpone(consumer: UInt32, ClosedRange<UInt64>, ReturnReason, until: WallTime)
    /// The dead-letter consumer reports the letters that it cannot publish at present. This and the next command need
    /// the feature `queue_rules_6`.
    indirect case blocked(consumer: UInt32, BlockedLetters)
    /// Sends copies of letters that the dead-letter consumer holds, as deliveries of consumer 0 that need no answer.
    case reread(consumer: UInt32, ClosedRange<UInt64>, numberedFrom: UInt64)
    case gatewayDown(NodeID)
    case gatewayUp(NodeID, Incarnation)
    case gatewayExpired(NodeID)
    case detachUnknown(ConsumerID)
    case tick
    /// What arguments and policies ask for, by the metadata of an index; nothing where newer ones were heard of.
    case configure(QueueRules, asOf: LogIndex)
    /// The machine behaves as this version does from here on; a lower one than it has changes nothing.
    case upgrade(UInt32)
    /// The queue takes nothing any more and is to be deleted, unless it has consumers: nobody used it for as long as it
    /// stays then.
    case sealUnused
    /// The leader's command for the stream, or for the queue's history.
    case leaderStream(EmbeddedStreamCommand)

    /// How many sequence numbers the command takes, which is also how many commands it counts as; 0 for a session
    /// header.
    public var count: Int {
        switch self {
        case .session: 0
        case .enqueue(let run): run.count
        default: 1
        }
    }

    /// Whether only the leader of the queue may say this.
    public var isLeaders: Bool {
        switch self {
        case .gatewayDown, .gatewayUp, .gatewayExpired, .detachUnknown, .tick, .configure, .upgrade, .sealUnused,
            .leaderStream:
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

/// What has to hold for a queue to be deleted.
public struct SealConditions: OptionSet, Hashable, Sendable {
    /// As it stands in the command.
    public let rawValue: UInt8
    /// Conditions of a command.
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// No message waits for anything, and no consumer works on one.
    public static let ifEmpty = SealConditions(rawValue: 1)
    /// It has no consumers.
    public static let ifUnused = SealConditions(rawValue: 2)
    /// Its dead letters are where they belong. All nodes have to know version 4 of the machine.
    public static let ifDeadLettersForwarded = SealConditions(rawValue: 4)
    /// With `ifEmpty`: messages that consumers hold do not count. All nodes have to know version 5 of the machine.
    public static let ignoringHeld = SealConditions(rawValue: 8)
}

/// What is done with all messages of a kind at once; the outcome says with how many (`Outcome.purged`).
public enum BulkAction: Sendable {
    /// Ready messages are dropped.
    case purge
    /// Dead letters that nobody is publishing elsewhere are dropped.
    case purgeDeadLetters
    /// They wait for consumers again, as if they had never failed.
    case reviveDeadLetters

    var tag: CommandTag {
        switch self {
        case .purge: .purge
        case .purgeDeadLetters: .purgeDeadLetters
        case .reviveDeadLetters: .reviveDeadLetters
        }
    }
}

/// Messages of equal length and with the same options that were enqueued in a row; one with a publishing id stands
/// alone.
public struct EnqueueRun: Hashable, Sendable {
    /// 1 to 4,096.
    public var count: Int
    /// Length of each body in bytes.
    public var length: Int
    /// What the publisher asks for.
    public var options: PublishOptions
    /// Where in the headers the checksums start: a little-endian u32 (CRC32C) per body.
    public var checksumsOffset: Int

    /// Length of all bodies in bytes; cannot overflow, as `count` and `length` are bounded.
    @inlinable public var bodiesLength: Int { count * length }

    /// A run with all its fields.
    public init(count: Int, length: Int, options: PublishOptions = PublishOptions(), checksumsOffset: Int) {
        self.count = count
        self.length = length
        self.options = options
        self.checksumsOffset = checksumsOffset
    }
}

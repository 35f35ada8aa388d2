public import Primitives
import StreamLog

/// Reads the command headers of a batch or an entry, one by one and in place. The bytes are not trusted.
public struct CommandReader {
    private var reader: ByteReader

    /// The reader does not copy `headers`, so that memory must outlive it.
    public init(_ headers: UnsafeRawBufferPointer) { reader = ByteReader(headers) }

    /// Starts reading at `offset`, which must be the start of a command.
    init(_ headers: UnsafeRawBufferPointer, from offset: Int) {
        self.init(headers)
        try? reader.skip(offset)
    }

    public var offset: Int { reader.offset }

    /// The next command; nil at the end.
    /// - Throws: at the first header that is not well-formed. The reader must not be used afterwards.
    public mutating func next() throws(DecodingFailure) -> Command? {
        if reader.isAtEnd { return nil }
        guard let tag = CommandTag(rawValue: try reader.read()) else { throw .invalid("command") }
        switch tag {
        case .session: return try readSession()
        case .open: return .open
        case .close: return .close
        case .enqueue, .enqueueGrouped: return .enqueue(try readEnqueue(isGrouped: tag == .enqueueGrouped))
        case .attach:
            let consumer = try readConsumer()
            return .attach(consumer: consumer, try ConsumerOptions(decoding: &reader))
        case .detach: return .detach(consumer: try readConsumer())
        case .prefetch:
            let consumer = try readConsumer()
            return .setPrefetch(consumer: consumer, try reader.readVarint32("prefetch"))
        case .lookAhead: return .lookAhead(consumer: try readConsumer(), try reader.readVarint32("lookahead"))
        case .holdsReclaimed:
            return .holdsReclaimed(
                consumer: try readConsumer(), through: try reader.readVarint(), count: try reader.readVarint32("count"))
        case .settle:
            let consumer = try reader.readVarint32("consumer number")
            return .settle(consumer: consumer, try readDeliveryNumbers())
        case .return, .postpone: return try readReturn(tag)
        case .credit:
            let consumer = try readConsumer()
            let limit = try reader.readVarint()
            guard limit <= CommandLimits.number else { throw .invalid("credit") }
            return .credit(consumer: consumer, limit: limit, drains: try readFlag())
        case .annotate:
            return .annotate(
                consumer: try readConsumer(), try readDeliveryNumbers(), try [Annotation](decoding: &reader))
        case .discard:
            let consumer = try reader.readVarint32("consumer number")
            return .discard(consumer: consumer, try readDeliveryNumbers())
        case .blocked, .reread, .markIdle, .closeGaps, .forgetGaps: return try readDeadLetterCommand(tag)
        case .readNextNumber: return .readNextNumber
        case .get: return .get(autoAck: try readFlag())
        case .take: return .take
        case .takeMore: return .takeMore(afterAtMost: try reader.readVarint32("length"))
        case .transactionPart: return .transactionPart(try TransactionPart(decoding: &reader))
        case .stageSettlements: return .stageSettlements
        case .commit: return .commit(messages: try reader.readVarint32("messages"))
        case .readFloor: return .readFloor
        case .floor, .job, .edit, .cancelJob: return try readSingleMessageCommand(tag)
        case .pause: return .pause(until: WallTime(milliseconds: try reader.readVarint()))
        case .purge: return .purge
        case .gatewayDown: return .gatewayDown(NodeID(try reader.read()))
        case .gatewayUp:
            let node = NodeID(try reader.read())
            return .gatewayUp(node, Incarnation(try reader.read()))
        case .gatewayOverdue: return .gatewayOverdue(NodeID(try reader.read()))
        case .gatewayExpired: return .gatewayExpired(NodeID(try reader.read()))
        case .detachUnknown: return .detachUnknown(try ConsumerID(decoding: &reader))
        case .tick: return .tick
        case .configure:
            let rules = try QueueRules(decoding: &reader)
            return .configure(rules, asOf: LogIndex(try reader.readVarint()))
        case .upgrade: return .upgrade(try reader.readVarint32("machine version"))
        case .sealUnused: return .sealUnused
        case .setClockLead: return .setClockLead(try reader.readVarint())
        case .forgetKeys: return .forgetKeys(keeping: try reader.readVarint32("number of keys"))
        case .serve: return .serve
        case .peek:
            let skipped = try reader.readVarint32("messages")
            return .peek(skipped: skipped, count: try reader.readVarint32("messages"))
        case .seal:
            let conditions = try reader.read(UInt8.self)
            guard conditions < 32 else { throw .invalid("conditions") }
            return .seal(SealConditions(rawValue: conditions))
        case .reviveDeadLetters: return .reviveDeadLetters
        case .purgeDeadLetters: return .purgeDeadLetters
        case .link: return .link(try LinkRound(decoding: &reader))
        case .stream, .leaderStream:
            let streamCommand = EmbeddedStreamCommand(command: try StreamCommand(decoding: &reader))
            return tag == .stream ? .stream(streamCommand) : .leaderStream(streamCommand)
        }
    }

    private mutating func readSession() throws(DecodingFailure) -> Command {
        let id = try SessionID(decoding: &reader)
        let first = try reader.readVarint()
        let lowWater = try reader.readVarint()
        guard first >= 1 && max(first, lowWater) <= CommandLimits.number else { throw .invalid("sequence") }
        return .session(id, firstSequence: first, lowWater: lowWater)
    }

    private mutating func readReturn(_ tag: CommandTag) throws(DecodingFailure) -> Command {
        guard let reason = ReturnReason(rawValue: try reader.read()) else { throw .invalid("reason of a return") }
        let consumer = try reader.readVarint32("consumer number")
        let numbers = try readDeliveryNumbers()
        guard tag == .postpone else { return .return(consumer: consumer, numbers, reason) }
        return .postpone(consumer: consumer, numbers, reason, until: WallTime(milliseconds: try reader.readVarint()))
    }

    @inline(never)
    private mutating func readDeadLetterCommand(_ tag: CommandTag) throws(DecodingFailure) -> Command {
        if tag == .closeGaps { return .closeGaps(try SettledDeadLetters(decoding: &reader)) }
        if tag == .forgetGaps { return .forgetGaps(keeping: try reader.readVarint32("number of gaps")) }
        let consumer = try readConsumer()
        if tag == .blocked { return .blocked(consumer: consumer, try BlockedDeadLetters(decoding: &reader)) }
        let numbers = try readDeliveryNumbers()
        if tag == .markIdle { return .markIdle(consumer: consumer, numbers) }
        let first = try reader.readVarint()
        guard first >= 1 && first <= CommandLimits.number else { throw .invalid("delivery numbers") }
        return .reread(consumer: consumer, numbers, numberedFrom: first)
    }

    @inline(never)
    private mutating func readSingleMessageCommand(_ tag: CommandTag) throws(DecodingFailure) -> Command {
        if tag == .edit { return .edit(try MessageEdit(decoding: &reader)) }
        if tag == .cancelJob { return .cancelJob(try JobKey(decoding: &reader)) }
        var (next, floorOffset, jobOffset): (CommandTag?, Int, Int) = (tag, 0, 0)
        if next == .floor {
            floorOffset = reader.offset
            _ = try DeadLetterFloor(decoding: &reader)
            next = CommandTag(rawValue: try reader.read())
        }
        if next == .job {
            jobOffset = reader.offset
            _ = try JobHeader(decoding: &reader)
            next = CommandTag(rawValue: try reader.read())
        }
        guard next == .enqueue || next == .enqueueGrouped else { throw .invalid("job's message") }
        var run = try readEnqueue(isGrouped: next == .enqueueGrouped)
        guard run.count == 1 else { throw .invalid("enqueue count") }
        (run.floorOffset, run.jobOffset) = (UInt32(clamping: floorOffset), UInt32(clamping: jobOffset))
        return .enqueue(run)
    }

    private mutating func readEnqueue(isGrouped: Bool) throws(DecodingFailure) -> EnqueueRun {
        let flags = try reader.read(UInt8.self)
        // Flag 128 (shovel or federation) requires 16 (deduplication ID) and 32 (sender keeps a rejected message).
        guard flags < 128 || flags & 48 == 48 else { throw .invalid("enqueue flags") }
        let count = Int(try reader.read(UInt16.self))
        guard (1...EntryHeader.commandLimit).contains(count) else { throw .invalid("enqueue count") }
        let length = Int(try reader.read(UInt32.self))
        var options = PublishOptions()
        if flags & 1 != 0 { options.priority = try reader.read() }
        if flags & 2 != 0 { options.expiration = try reader.readVarint() }
        if flags & 4 != 0 { options.delay = try reader.readVarint() }
        if flags & 8 != 0 { options.encodedHeadLengthAndFlags = try reader.readVarint32("head's length") }
        if flags & 16 != 0 {
            guard count == 1 else { throw .invalid("enqueue count") }
            let id = PublishingID(publisher: try reader.read(), number: try reader.readVarint())
            options.publishingID = id
            if flags >= 128 { options.setLink(id.publisher, fingerprint: id.number, mayRepeat: try readFlag()) }
        }
        if flags & 32 != 0 { options.isKept = true }
        if flags & 64 != 0 { options.isDeadLetter = true }
        let offset = reader.offset
        if isGrouped { options.group = try readGroups(count) } else { try reader.skip(count * 4) }
        return EnqueueRun(count: count, length: length, options: options, checksumsOffset: offset)
    }

    /// Skips the checksums and groups of `count` messages, and returns the first group.
    @inline(never)
    private mutating func readGroups(_ count: Int) throws(DecodingFailure) -> UInt32 {
        var first: UInt32 = 0
        for _ in 0..<count {
            let group = UInt32(try reader.read(UInt64.self) >> 32)
            guard group >= 1 && group <= MessageGroup.last else { throw .invalid("message's group") }
            if first == 0 { first = group }
        }
        return first
    }

    private mutating func readConsumer() throws(DecodingFailure) -> UInt32 {
        let number = try reader.readVarint32("consumer number")
        guard number != 0 else { throw .invalid("consumer number") }
        return number
    }

    private mutating func readDeliveryNumbers() throws(DecodingFailure) -> ClosedRange<UInt64> {
        let first = try reader.readVarint()
        let additionalCount = try reader.readVarint()
        guard first >= 1 && first <= CommandLimits.number && additionalCount <= CommandLimits.number - first else {
            throw .invalid("delivery numbers")
        }
        return first...first + additionalCount
    }

    private mutating func readFlag() throws(DecodingFailure) -> Bool {
        let flags = try reader.read(UInt8.self)
        guard flags < 2 else { throw .invalid("flags") }
        return flags == 1
    }
}

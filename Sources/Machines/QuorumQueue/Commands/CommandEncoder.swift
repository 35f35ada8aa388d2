public import Primitives
package import StreamLog

/// Builds the command headers and bodies of a batch, in the format that the module's documentation describes.
///
/// The caller closes a batch when `isFull`. Session commands must follow a `session` header in the same batch.
public struct CommandEncoder: ~Copyable, Sendable {
    /// The number of commands so far. Each message counts as one, and session headers do not count.
    public private(set) var commandCount = 0
    /// The number of commands up to and including the last ``TransactionPart``; 0 if there is none.
    public private(set) var countThroughTransactionPart = 0
    private var headers = ByteWriter()
    private var bodies = ByteWriter()
    /// Whether the last header was a session header or a session command.
    private var inSession = false
    /// The last header, if it is an enqueue. A message with the same length and options extends it.
    private var run: OpenRun?
    /// The sizes of the previous batch. The next batch reserves as much, to avoid copying as it grows.
    private var headersSizeHint = 0
    private var bodiesSizeHint = 0

    private struct OpenRun {
        var countOffset: Int
        var count: UInt16
        var length: Int
        var options: PublishOptions
    }

    public init() {}

    /// The size of the batch so far, including command headers and message bodies.
    public var byteCount: Int { headers.count + bodies.count }
    public var isEmpty: Bool { headers.isEmpty }
    /// Whether the batch has reached the command or size limit of a log entry.
    public var isFull: Bool {
        commandCount >= EntryHeader.commandLimit || byteCount >= EntryHeader.sizeLimit - 2 * CommandLimits.tag
    }

    /// Writes a session header: the following commands belong to `id` and are numbered from `firstSequence` (at least
    /// 1). The client has received the results of all commands up to the sequence number `lowWater`; 0 for none.
    public mutating func session(_ id: SessionID, firstSequence: UInt64, lowWater: UInt64) {
        precondition(firstSequence >= 1 && max(firstSequence, lowWater, id.number) <= CommandLimits.number)
        beginCommand(.session)
        id.encode(into: &headers)
        headers.writeVarint(firstSequence)
        headers.writeVarint(lowWater)
        inSession = true
    }

    /// Opens the session. This must be the session's first command, with sequence number 1.
    public mutating func open() { beginSessionCommand(.open) }

    /// Closes the session, which removes its consumers and requeues their unsettled messages.
    public mutating func close() { beginSessionCommand(.close) }

    /// Adds a message of `length` bytes that `fill` writes in place.
    @inline(__always)
    public mutating func enqueue(
        _ options: PublishOptions = PublishOptions(), length: Int, fill: (UnsafeMutableRawBufferPointer) -> Void
    ) {
        precondition(inSession && length >= 0 && length <= Int(UInt32.max))
        if bodies.isEmpty { bodies.reserve(max(bodiesSizeHint, length)) }
        var checksum: UInt32 = 0
        bodies.append(maximum: length) { base in
            let body = UnsafeMutableRawBufferPointer(start: base, count: length)
            fill(body)
            checksum = CRC32C.checksum(UnsafeRawBufferPointer(body))
            return length
        }
        append(checksum: checksum, length: length, options)
    }

    /// Adds a message with a job key, its source queue's ``DeadLetterFloor``, or both.
    public mutating func enqueue(
        _ options: PublishOptions, job: JobHeader?, floor: DeadLetterFloor? = nil, length: Int,
        fill: (UnsafeMutableRawBufferPointer) -> Void
    ) {
        if let floor {
            beginCommand(.floor)
            floor.encode(into: &headers)
        }
        if let job {
            beginCommand(.job)
            job.encode(into: &headers)
        }
        enqueue(options, length: length, fill: fill)
        run = nil
    }

    @inline(__always)
    private mutating func append(checksum: UInt32, length: Int, _ options: PublishOptions) {
        if let openRun = run, openRun.length == length, openRun.options.sharesHeader(with: options),
            openRun.count < UInt16(EntryHeader.commandLimit)
        {
            run?.count = openRun.count + 1
            headers.overwrite(at: openRun.countOffset, with: openRun.count + 1)
        } else {
            beginEnqueue(length: length, options)
        }
        headers.write(checksum)
        if options.group != 0 { headers.write(options.group) }
        commandCount += 1
    }

    @inline(never)
    private mutating func beginEnqueue(length: Int, _ options: PublishOptions) {
        beginCommand(options.group == 0 ? .enqueue : .enqueueGrouped)
        headers.write(options.flags)
        run = OpenRun(countOffset: headers.count, count: 1, length: length, options: options)
        headers.write(UInt16(1))
        headers.write(UInt32(length))
        if let priority = options.priority { headers.write(priority) }
        if let expiration = options.expiration { headers.writeVarint(expiration) }
        if let delay = options.delay { headers.writeVarint(delay) }
        if options.encodedHeadLengthAndFlags != 0 { headers.writeVarint(UInt64(options.encodedHeadLengthAndFlags)) }
        if let id = options.publishingID {
            headers.write(id.publisher)
            headers.writeVarint(id.number)
            if options.isLinked { headers.write((options.mayRepeat ? 1 : 0) as UInt8) }
        }
    }

    /// Attaches a consumer. Its number must be nonzero and new in the session. The tag is truncated to 1,024 bytes.
    public mutating func attach(consumer: UInt32, options: ConsumerOptions) {
        precondition(consumer != 0)
        var options = options
        while options.tag.utf8.count > CommandLimits.tag { options.tag.removeLast() }
        beginSessionCommand(.attach)
        headers.writeVarint(UInt64(consumer))
        options.encode(into: &headers)
    }

    /// Detaches a consumer. Its messages stay assigned to it until they are settled or returned.
    public mutating func detach(consumer: UInt32) {
        precondition(consumer != 0)
        beginSessionCommand(.detach)
        headers.writeVarint(UInt64(consumer))
    }

    /// Sets a consumer's maximum number of unsettled messages; 0 selects the queue's default.
    public mutating func setPrefetch(consumer: UInt32, _ prefetch: UInt32) {
        precondition(consumer != 0)
        beginSessionCommand(.prefetch)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(UInt64(prefetch))
    }

    /// See ``Command/holdsReclaimed(consumer:through:count:)``.
    public mutating func holdsReclaimed(consumer: UInt32, through number: UInt64, count: UInt32) {
        precondition(consumer != 0)
        beginSessionCommand(.holdsReclaimed)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(number)
        headers.writeVarint(UInt64(count))
    }

    /// Sets a consumer's `Lookahead`, as a gateway of release 0.5.0 does. Only tests call it.
    package mutating func lookAhead(consumer: UInt32, _ limit: UInt32) {
        precondition(consumer != 0)
        beginSessionCommand(.lookAhead)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(UInt64(limit))
    }

    /// Acknowledges the messages with these delivery numbers. Those that the consumer no longer holds are ignored.
    public mutating func settle(consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        beginSessionCommand(.settle)
        write(consumer, numbers)
    }

    /// Requeues the messages with these delivery numbers.
    public mutating func `return`(consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason) {
        beginSessionCommand(.return)
        headers.write(reason.rawValue)
        write(consumer, numbers)
    }

    public mutating func postpone(
        consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason, until time: WallTime
    ) {
        beginSessionCommand(.postpone)
        headers.write(reason.rawValue)
        write(consumer, numbers)
        headers.writeVarint(time.milliseconds)
    }

    /// Adds annotations, at least one and within ``Annotation/sizeLimit``, to messages that the consumer holds.
    public mutating func annotate(consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ annotations: [Annotation]) {
        precondition(consumer != 0 && !annotations.isEmpty && annotations.size <= Annotation.sizeLimit)
        beginSessionCommand(.annotate)
        write(consumer, numbers)
        annotations.encode(into: &headers)
    }

    /// Grants AMQP 1.0 link credit: the consumer may receive deliveries up to the number `limit`.
    public mutating func credit(consumer: UInt32, limit: UInt64, drains: Bool) {
        precondition(consumer != 0 && limit <= CommandLimits.number)
        beginSessionCommand(.credit)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(limit)
        headers.write((drains ? 1 : 0) as UInt8)
    }

    /// Rejects the messages with these delivery numbers without requeueing them.
    public mutating func discard(consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        beginSessionCommand(.discard)
        write(consumer, numbers)
    }

    /// Reports dead letters that cannot be forwarded. The queue name and routing key may have 1,024 bytes each.
    public mutating func blocked(consumer: UInt32, _ deadLetters: BlockedDeadLetters) {
        precondition(consumer != 0)
        beginSessionCommand(.blocked)
        headers.writeVarint(UInt64(consumer))
        deadLetters.encode(into: &headers)
    }

    /// Asks the queue to resend unsettled dead letters to the consumer that forwards them.
    public mutating func reread(consumer: UInt32, _ numbers: ClosedRange<UInt64>, numberedFrom first: UInt64) {
        precondition(consumer != 0 && first >= 1 && first <= CommandLimits.number)
        beginSessionCommand(.reread)
        write(consumer, numbers)
        headers.writeVarint(first)
    }

    public mutating func markIdle(consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        precondition(consumer != 0)
        beginSessionCommand(.markIdle)
        write(consumer, numbers)
    }

    public mutating func readFloor() { beginSessionCommand(.readFloor) }

    public mutating func readNextNumber() { beginSessionCommand(.readNextNumber) }

    public mutating func closeGaps(_ settled: SettledDeadLetters) {
        beginSessionCommand(.closeGaps)
        settled.encode(into: &headers)
    }

    public mutating func forgetGaps(keeping count: UInt32) {
        beginLeaderCommand(.forgetGaps)
        headers.writeVarint(UInt64(count))
    }

    /// Fetches one message, as for `basic.get`. It is delivered under the reserved consumer number 0.
    public mutating func get(autoAck: Bool) {
        beginSessionCommand(.get)
        headers.write((autoAck ? 1 : 0) as UInt8)
    }

    /// Fetches one message for an operator, ignoring the queue's pause and delivery limits.
    public mutating func takeMessage(afterAtMost length: UInt32? = nil) {
        beginSessionCommand(length == nil ? .take : .takeMore)
        if let length { headers.writeVarint(UInt64(length)) }
    }

    public mutating func pause(until time: WallTime) {
        beginSessionCommand(.pause)
        headers.writeVarint(time.milliseconds)
    }

    public mutating func perform(_ action: BulkAction) { beginSessionCommand(action.tag) }

    public mutating func edit(_ edit: MessageEdit) {
        beginSessionCommand(.edit)
        edit.encode(into: &headers)
    }

    public mutating func cancelJob(_ key: JobKey) {
        beginSessionCommand(.cancelJob)
        key.encode(into: &headers)
    }

    /// Announces a transaction's messages for this queue, which must follow in the same batch.
    public mutating func transactionPart(_ part: TransactionPart) {
        beginSessionCommand(.transactionPart)
        part.encode(into: &headers)
        countThroughTransactionPart = commandCount
    }

    public mutating func stageSettlements() { beginSessionCommand(.stageSettlements) }

    /// Applies the session's staged transaction, which must have this many messages.
    public mutating func commit(messages: UInt32) {
        beginSessionCommand(.commit)
        headers.writeVarint(UInt64(messages))
    }

    public mutating func peek(skipped: UInt32, count: UInt32) {
        beginSessionCommand(.peek)
        headers.writeVarint(UInt64(skipped))
        headers.writeVarint(UInt64(count))
    }

    /// Makes the queue deliver its ready messages before the next command, not only at the end of the log entry.
    public mutating func serve() { beginSessionCommand(.serve) }

    /// Closes the queue to new commands ahead of its deletion, if the conditions (such as if-empty) hold.
    public mutating func seal(_ conditions: SealConditions) {
        beginSessionCommand(.seal)
        headers.write(conditions.rawValue)
    }

    public mutating func link(_ round: LinkRound) {
        beginSessionCommand(.link)
        round.encode(into: &headers)
    }

    /// Leader only: suspends deliveries to the sessions of an unreachable node.
    public mutating func gatewayDown(_ node: NodeID) {
        beginLeaderCommand(.gatewayDown)
        headers.write(node.rawValue)
    }

    /// Leader only: reactivates the sessions of a node that is reachable again, and closes those from before a restart.
    public mutating func gatewayUp(_ node: NodeID, _ incarnation: Incarnation) {
        beginLeaderCommand(.gatewayUp)
        headers.write(node.rawValue)
        headers.write(incarnation.rawValue)
    }

    /// Leader only: lets other consumers take the messages of a node's suspended sessions.
    public mutating func gatewayOverdue(_ node: NodeID) {
        beginLeaderCommand(.gatewayOverdue)
        headers.write(node.rawValue)
    }

    /// Leader only: closes the suspended sessions of a node that has been unreachable for too long.
    public mutating func gatewayExpired(_ node: NodeID) {
        beginLeaderCommand(.gatewayExpired)
        headers.write(node.rawValue)
    }

    /// Leader only: detaches a consumer that the queue still has but the client's node no longer knows.
    public mutating func detachUnknown(_ consumer: ConsumerID) {
        beginLeaderCommand(.detachUnknown)
        consumer.encode(into: &headers)
    }

    /// Leader only: advances the state machine's clock to the entry's timestamp.
    public mutating func tick() { beginLeaderCommand(.tick) }

    /// Leader only: applies the queue's arguments and policies as of a metadata log index.
    public mutating func configure(_ rules: QueueRules, asOf index: LogIndex) {
        beginLeaderCommand(.configure)
        rules.encode(into: &headers)
        headers.writeVarint(index.rawValue)
    }

    /// Leader only: raises the state machine's version. All nodes must support that version.
    public mutating func upgrade(to version: UInt32) {
        beginLeaderCommand(.upgrade)
        headers.writeVarint(UInt64(version))
    }

    /// Leader only: closes the queue for deletion unless it has consumers. Requires state machine version 3 everywhere.
    public mutating func sealUnused() { beginLeaderCommand(.sealUnused) }

    /// Leader only: says how far the queue's time is ahead of the cluster's clock. Requires state machine version 9.
    public mutating func setClockLead(_ milliseconds: UInt64) {
        beginLeaderCommand(.setClockLead)
        headers.writeVarint(milliseconds)
    }

    public mutating func forgetKeys(keeping count: UInt32) {
        beginLeaderCommand(.forgetKeys)
        headers.writeVarint(UInt64(count))
    }

    /// Adds a stream command, issued by the leader if `isLeaderOnly` and otherwise by the current session.
    package mutating func stream(_ command: StreamCommand, isLeaderOnly: Bool) {
        if isLeaderOnly { beginLeaderCommand(.leaderStream) } else { beginSessionCommand(.stream) }
        command.encode(into: &headers)
    }

    /// Returns the batch and empties the encoder. The next batch needs its own session header.
    public mutating func take() -> CommandBatch {
        headersSizeHint = min(headers.count, EntryHeader.sizeLimit)
        bodiesSizeHint = min(bodies.count, EntryHeader.sizeLimit)
        let batch = CommandBatch(headers: headers.take(), bodies: bodies.take(), commandCount: commandCount)
        (commandCount, countThroughTransactionPart) = (0, 0)
        inSession = false
        run = nil
        return batch
    }

    private mutating func beginCommand(_ tag: CommandTag) {
        if headers.isEmpty { headers.reserve(headersSizeHint) }
        run = nil
        headers.write(tag.rawValue)
    }

    private mutating func beginSessionCommand(_ tag: CommandTag) {
        precondition(inSession)
        beginCommand(tag)
        commandCount += 1
    }

    private mutating func beginLeaderCommand(_ tag: CommandTag) {
        inSession = false
        beginCommand(tag)
        commandCount += 1
    }

    private mutating func write(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        precondition(numbers.lowerBound >= 1 && numbers.upperBound <= CommandLimits.number)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(numbers.lowerBound)
        headers.writeVarint(numbers.upperBound - numbers.lowerBound)
    }
}

public import Primitives
package import StreamLog

/// Builds the command headers and the bodies of a batch. The format is that of the module's page.
///
/// The caller closes a batch when `isFull`; session commands need a `session` header of the same batch before them.
public struct CommandEncoder: ~Copyable, Sendable {
    /// Commands so far, each message counted, session headers not.
    public private(set) var commandCount = 0
    private var headers = ByteWriter()
    private var bodies = ByteWriter()
    /// Whether the last header was a session's, or a command of one.
    private var inSession = false
    /// The enqueue header that ends the headers, to which an equal message can be added.
    private var run: OpenRun?
    /// What the last batch needed, reserved at once for the next one, so that growing does not copy bodies.
    private var headersHint = 0
    private var bodiesHint = 0

    private struct OpenRun {
        var countOffset: Int
        var count: UInt16
        var length: Int
        var options: PublishOptions
    }

    /// An empty batch.
    public init() {}

    /// Bytes of headers and bodies so far.
    public var byteCount: Int { headers.count + bodies.count }
    /// Whether nothing was added; a session header alone counts as something.
    public var isEmpty: Bool { headers.isEmpty }
    /// Whether the batch has reached what one entry may hold.
    public var isFull: Bool {
        commandCount >= EntryHeader.commandLimit || byteCount >= EntryHeader.sizeLimit - 2 * CommandLimits.tag
    }

    /// The following session commands are those of `id` and carry consecutive sequence numbers from `firstSequence` (at
    /// least 1). `lowWater`: the client received every outcome up to it; 0 for none.
    public mutating func session(_ id: SessionID, firstSequence: UInt64, lowWater: UInt64) {
        precondition(firstSequence >= 1 && max(firstSequence, lowWater, id.number) <= CommandLimits.number)
        begin(.session)
        id.encode(into: &headers)
        headers.writeVarint(firstSequence)
        headers.writeVarint(lowWater)
        inSession = true
    }

    /// Opens the session; must be its command number 1.
    public mutating func open() { sessionCommand(.open) }

    /// Ends the session: its consumers go, what they hold is returned.
    public mutating func close() { sessionCommand(.close) }

    /// Adds a message of `length` bytes that `fill` writes in place.
    @inline(__always)
    public mutating func enqueue(
        _ options: PublishOptions = PublishOptions(), length: Int, fill: (UnsafeMutableRawBufferPointer) -> Void
    ) {
        precondition(inSession && length >= 0 && length <= Int(UInt32.max))
        if bodies.isEmpty { bodies.reserve(max(bodiesHint, length)) }
        var checksum: UInt32 = 0
        bodies.append(maximum: length) { base in
            let body = UnsafeMutableRawBufferPointer(start: base, count: length)
            fill(body)
            checksum = CRC32C.checksum(UnsafeRawBufferPointer(body))
            return length
        }
        append(checksum: checksum, length: length, options)
    }

    @inline(__always)
    private mutating func append(checksum: UInt32, length: Int, _ options: PublishOptions) {
        if let open = run, open.length == length, open.options == options, options.publishingID == nil,
            open.count < UInt16(EntryHeader.commandLimit)
        {
            run?.count = open.count + 1
            headers.overwrite(at: open.countOffset, with: open.count + 1)
        } else {
            begin(.enqueue)
            headers.write(options.flags)
            run = OpenRun(countOffset: headers.count, count: 1, length: length, options: options)
            headers.write(UInt16(1))
            headers.write(UInt32(length))
            if let priority = options.priority { headers.write(priority) }
            if let expiration = options.expiration { headers.writeVarint(expiration) }
            if let delay = options.delay { headers.writeVarint(delay) }
            if options.encodedHead != 0 { headers.writeVarint(UInt64(options.encodedHead)) }
            if let id = options.publishingID {
                headers.write(id.publisher)
                headers.writeVarint(id.number)
                if options.isLinked { headers.write((options.mayRepeat ? 1 : 0) as UInt8) }
            }
        }
        headers.write(checksum)
        commandCount += 1
    }

    /// Attaches a consumer whose `consumer` number, not 0, is new in the session. A tag beyond 1,024 bytes is cut.
    public mutating func attach(consumer: UInt32, options: ConsumerOptions) {
        precondition(consumer != 0)
        var options = options
        while options.tag.utf8.count > CommandLimits.tag { options.tag.removeLast() }
        sessionCommand(.attach)
        headers.writeVarint(UInt64(consumer))
        options.encode(into: &headers)
    }

    /// Ends a consumer; what it holds it keeps until settled or returned.
    public mutating func detach(consumer: UInt32) {
        precondition(consumer != 0)
        sessionCommand(.detach)
        headers.writeVarint(UInt64(consumer))
    }

    /// Sets the most unsettled messages of a consumer; 0 leaves it to the queue's settings.
    public mutating func setPrefetch(consumer: UInt32, _ prefetch: UInt32) {
        precondition(consumer != 0)
        sessionCommand(.prefetch)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(UInt64(prefetch))
    }

    /// The messages with these delivery numbers are done; those already gone are passed over.
    public mutating func settle(consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        sessionCommand(.settle)
        write(consumer, numbers)
    }

    /// The messages with these delivery numbers go back to the queue.
    public mutating func `return`(consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason) {
        sessionCommand(.return)
        headers.write(reason.rawValue)
        write(consumer, numbers)
    }

    /// As `return`, but the messages are ready again at the given time.
    public mutating func postpone(
        consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason, until time: WallTime
    ) {
        sessionCommand(.postpone)
        headers.write(reason.rawValue)
        write(consumer, numbers)
        headers.writeVarint(time.milliseconds)
    }

    /// Adds annotations, at least one and within ``Annotation/sizeLimit``, to messages that the consumer holds.
    public mutating func annotate(consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ annotations: [Annotation]) {
        precondition(consumer != 0 && !annotations.isEmpty && annotations.size <= Annotation.sizeLimit)
        sessionCommand(.annotate)
        write(consumer, numbers)
        annotations.encode(into: &headers)
    }

    /// Sets the highest delivery number of a consumer with credit.
    public mutating func credit(consumer: UInt32, limit: UInt64, drains: Bool) {
        precondition(consumer != 0 && limit <= CommandLimits.number)
        sessionCommand(.credit)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(limit)
        headers.write((drains ? 1 : 0) as UInt8)
    }

    /// The messages with these delivery numbers are rejected for good.
    public mutating func discard(consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        sessionCommand(.discard)
        write(consumer, numbers)
    }

    /// Reports the blocked letters of the dead-letter consumer. Each name must have at most 1,024 bytes.
    public mutating func blocked(consumer: UInt32, _ letters: BlockedLetters) {
        precondition(consumer != 0)
        sessionCommand(.blocked)
        headers.writeVarint(UInt64(consumer))
        letters.encode(into: &headers)
    }

    /// Asks for copies of letters that the dead-letter consumer holds.
    public mutating func reread(consumer: UInt32, _ numbers: ClosedRange<UInt64>, numberedFrom first: UInt64) {
        precondition(consumer != 0 && first >= 1 && first <= CommandLimits.number)
        sessionCommand(.reread)
        write(consumer, numbers)
        headers.writeVarint(first)
    }

    /// Takes one message for the session's consumer 0.
    public mutating func get(autoAck: Bool) {
        sessionCommand(.get)
        headers.write((autoAck ? 1 : 0) as UInt8)
    }

    /// Does something with all messages of a kind.
    public mutating func perform(_ action: BulkAction) { sessionCommand(action.tag) }

    /// Shows messages that are ready and leaves them there.
    public mutating func look(skipped: UInt32, count: UInt32) {
        sessionCommand(.look)
        headers.writeVarint(UInt64(skipped))
        headers.writeVarint(UInt64(count))
    }

    /// Has the queue give consumers what came before, before it goes on.
    public mutating func serve() { sessionCommand(.serve) }

    /// Has the queue take nothing any more, if the conditions hold.
    public mutating func seal(_ conditions: SealConditions) {
        sessionCommand(.seal)
        headers.write(conditions.rawValue)
    }

    /// Begins a round of a link that publishes through the session.
    public mutating func link(_ round: LinkRound) {
        sessionCommand(.link)
        round.encode(into: &headers)
    }

    /// Leader: nothing is heard of a node; its sessions get no deliveries for now.
    public mutating func gatewayDown(_ node: NodeID) {
        leaderCommand(.gatewayDown)
        headers.write(node.rawValue)
    }

    /// Leader: a node is here; its sessions of older incarnations are closed, the others go on.
    public mutating func gatewayUp(_ node: NodeID, _ incarnation: Incarnation) {
        leaderCommand(.gatewayUp)
        headers.write(node.rawValue)
        headers.write(incarnation.rawValue)
    }

    /// Leader: a node stayed away too long; its suspended sessions are closed.
    public mutating func gatewayExpired(_ node: NodeID) {
        leaderCommand(.gatewayExpired)
        headers.write(node.rawValue)
    }

    /// Leader: the consumer's gateway does not know it.
    public mutating func detachUnknown(_ consumer: ConsumerID) {
        leaderCommand(.detachUnknown)
        consumer.encode(into: &headers)
    }

    /// Leader: lets the entry's timestamp pass into the machine.
    public mutating func tick() { leaderCommand(.tick) }

    /// Leader: the queue's arguments and policies ask for this, by the metadata of an index.
    public mutating func configure(_ rules: QueueRules, asOf index: LogIndex) {
        leaderCommand(.configure)
        rules.encode(into: &headers)
        headers.writeVarint(index.rawValue)
    }

    /// Leader: every node knows this version of the machine.
    public mutating func upgrade(to version: UInt32) {
        leaderCommand(.upgrade)
        headers.writeVarint(UInt64(version))
    }

    /// Leader: the queue ends, unless it has consumers. All nodes have to know version 3 of the machine.
    public mutating func sealUnused() { leaderCommand(.sealUnused) }

    /// Adds a command for the stream, as a command of the session or of the leader.
    package mutating func stream(_ command: StreamCommand, isLeaders: Bool) {
        if isLeaders { leaderCommand(.leaderStream) } else { sessionCommand(.stream) }
        command.encode(into: &headers)
    }

    /// The batch; the encoder is empty afterwards, and the next batch starts with a session header of its own.
    public mutating func take() -> CommandBatch {
        headersHint = min(headers.count, EntryHeader.sizeLimit)
        bodiesHint = min(bodies.count, EntryHeader.sizeLimit)
        let batch = CommandBatch(headers: headers.take(), bodies: bodies.take(), commandCount: commandCount)
        commandCount = 0
        inSession = false
        run = nil
        return batch
    }

    private mutating func begin(_ tag: CommandTag) {
        if headers.isEmpty { headers.reserve(headersHint) }
        run = nil
        headers.write(tag.rawValue)
    }

    private mutating func sessionCommand(_ tag: CommandTag) {
        precondition(inSession)
        begin(tag)
        commandCount += 1
    }

    private mutating func leaderCommand(_ tag: CommandTag) {
        inSession = false
        begin(tag)
        commandCount += 1
    }

    private mutating func write(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        precondition(numbers.lowerBound >= 1 && numbers.upperBound <= CommandLimits.number)
        headers.writeVarint(UInt64(consumer))
        headers.writeVarint(numbers.lowerBound)
        headers.writeVarint(numbers.upperBound - numbers.lowerBound)
    }
}

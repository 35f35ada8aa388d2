public import Primitives
public import QuorumQueue

// `open(_:)` finds an open session's index, `begin` numbers its next command, and `seal()` finishes the open batch.
extension QueueClient {
    /// Opens a session.
    /// - Parameter number: higher than any earlier one of this event loop since its node started; at most 2⁶² - 1.
    public mutating func openSession(number: UInt64) -> SessionID {
        precondition(number > highestSession && number <= CommandLimits.number)
        highestSession = number
        guard !isGone else { return id(number) }
        sessions.append(ClientSession(number: number))
        cachedSessionIndex = sessions.count - 1
        _ = begin(cachedSessionIndex, size: 0)
        encoder.open()
        return id(number)
    }

    /// Closes a session, which removes its consumers and requeues their unsettled messages. Later calls on the session
    /// are ignored. Its outstanding commands, including `close`, produce `applied` events but no results.
    @discardableResult
    public mutating func closeSession(_ session: SessionID) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        sessions[index].closeSequence = sequence
        encoder.close()
        return sequence
    }

    /// Closes a session whose application has gone. Its consumers' messages are requeued without counting as failures.
    public mutating func leaveSession(_ session: SessionID) {
        guard let index = open(session) else { return }
        // Use one log entry, or another consumer could get newer messages before the older ones are requeued.
        beginGroup(session, commands: 2 * sessions[index].consumers.count + 1, bytes: 0)
        for consumer in sessions[index].consumers where consumer.number != 0 {
            if consumer.detachSequence == 0 { _ = detach(session, consumer: consumer.number) }
            `return`(session, consumer: consumer.number, 1...CommandLimits.number, .unused)
        }
        closeSession(session)
    }

    /// Enqueues a message of `length` bytes that `fill` writes in place.
    /// - Returns: the sequence number; 0 when the session is gone.
    @inline(__always)
    public mutating func publish(
        _ session: SessionID, _ options: PublishOptions = PublishOptions(), length: Int,
        fill: (UnsafeMutableRawBufferPointer) -> Void
    ) -> UInt64 {
        guard let index = open(session) else { return 0 }
        let sequence = beginPublish(index, length: length)
        encoder.enqueue(options, length: length, fill: fill)
        return sequence
    }

    /// Enqueues a message with a job key, its source queue's `DeadLetterFloor`, or both.
    /// - Returns: the sequence number; 0 when the session is gone.
    public mutating func publish(
        _ session: SessionID, _ options: PublishOptions, job: JobHeader?, floor: DeadLetterFloor? = nil, length: Int,
        fill: (UnsafeMutableRawBufferPointer) -> Void
    ) -> UInt64 {
        guard let index = open(session) else { return 0 }
        let sequence = beginPublish(index, length: length)
        encoder.enqueue(options, job: job, floor: floor, length: length, fill: fill)
        return sequence
    }

    @inline(__always)
    private mutating func beginPublish(_ index: Int, length: Int) -> UInt64 {
        let sequence = begin(index, size: length)
        sessions[index].lastPublish = sequence
        return sequence
    }

    /// Attaches a consumer.
    /// - Parameter consumer: not 0, and new in the session.
    /// - Returns: the sequence number; 0 when the session is gone. An `outcome` event reports a refusal.
    @discardableResult
    public mutating func attach(_ session: SessionID, consumer: UInt32, options: ConsumerOptions) -> UInt64 {
        guard let index = open(session) else { return 0 }
        precondition(consumer != 0 && sessions[index].consumer(consumer) == nil)
        encodeSettlements(index)
        let sequence = begin(index, size: options.tag.utf8.count)
        sessions[index].insert(ClientConsumer(number: consumer, attachSequence: sequence))
        encoder.attach(consumer: consumer, options: options)
        return sequence
    }

    /// Cancels a consumer. Deliveries may arrive until the command with the returned sequence number is confirmed. The
    /// consumer's messages can still be acknowledged or requeued after that.
    /// - Parameter deliversPublishesFirst: whether the queue first delivers the session's published messages, so that
    ///   the consumer can still receive them.
    @discardableResult
    public mutating func detach(_ session: SessionID, consumer: UInt32, deliversPublishesFirst: Bool = false) -> UInt64
    {
        guard let index = open(session), let slot = sessions[index].consumer(consumer), consumer != 0,
            sessions[index].consumers[slot].detachSequence == 0
        else { return 0 }
        encodeSettlements(index)
        if deliversPublishesFirst && sessions[index].lastPublish > sessions[index].answered {
            _ = begin(index, size: 0)
            encoder.serve()
        }
        let sequence = begin(index, size: 0)
        sessions[index].consumers[slot].detachSequence = sequence
        sessions[index].hasDetachingConsumer = true
        encoder.detach(consumer: consumer)
        return sequence
    }

    /// Issues a command that changes nothing. Its answer follows every event that the queue had for the session.
    public mutating func probe(_ session: SessionID) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.serve()
        return sequence
    }

    /// Sets a consumer's maximum number of unsettled messages; 0 selects the queue's default.
    @discardableResult
    public mutating func setPrefetch(_ session: SessionID, consumer: UInt32, _ prefetch: UInt32) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.setPrefetch(consumer: consumer, prefetch)
        return sequence
    }

    /// Says how many of a consumer's reclaimed deliveries the client has yet to settle.
    public mutating func holdsReclaimed(_ session: SessionID, consumer: UInt32, through number: UInt64, count: UInt32) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
        _ = begin(index, size: 0)
        encoder.holdsReclaimed(consumer: consumer, through: number, count: count)
    }

    /// Acknowledges deliveries. Acknowledgements are buffered and merged into ranges, until a flush sends them or the
    /// session issues another command. Publishes, `annotate`, `reread` and stream commands leave the buffer alone,
    /// and may therefore reach the queue first.
    public mutating func settle(_ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        guard let index = open(session) else { return }
        invariant(
            sessions[index].bufferedSettlements.count < QueueClient.settlementLimit, "buffered settlements are bounded")
        if sessions[index].bufferedSettlements.isEmpty { settlingSessions.append(session.number) }
        sessions[index].bufferedSettlements.add(consumer, numbers)
        if sessions[index].bufferedSettlements.count >= QueueClient.settlementLimit { encodeSettlements(index) }
    }

    /// Requeues the messages with these delivery numbers.
    @discardableResult
    public mutating func `return`(
        _ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason
    ) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.return(consumer: consumer, numbers, reason)
        return sequence
    }

    /// Requeues messages, and delays their redelivery until the given time.
    public mutating func postpone(
        _ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason,
        until time: WallTime
    ) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
        _ = begin(index, size: 0)
        encoder.postpone(consumer: consumer, numbers, reason, until: time)
    }

    /// Adds annotations to messages that a consumer holds.
    public mutating func annotate(
        _ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ annotations: [Annotation]
    ) {
        guard let index = open(session) else { return }
        _ = begin(index, size: annotations.size)
        encoder.annotate(consumer: consumer, numbers, annotations)
    }

    /// Grants AMQP 1.0 link credit up to the delivery number `limit`. With `drains`, the queue answers `drained`.
    @discardableResult
    public mutating func setCredit(_ session: SessionID, consumer: UInt32, limit: UInt64, drains: Bool) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.credit(consumer: consumer, limit: limit, drains: drains)
        return sequence
    }

    /// Rejects the messages with these delivery numbers without requeueing them.
    @discardableResult
    public mutating func discard(_ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.discard(consumer: consumer, numbers)
        return sequence
    }

    /// Tells the queue which dead letters its forwarding consumer cannot publish at present.
    public mutating func report(_ deadLetters: BlockedDeadLetters, of session: SessionID, consumer: UInt32) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
        _ = begin(index, size: 2 * CommandLimits.tag)
        encoder.blocked(consumer: consumer, deadLetters)
    }

    /// Asks the queue to resend unsettled dead letters to the consumer that forwards them. The copies arrive like
    /// `basic.get` deliveries, before this command is confirmed. They are not resent after a leader change.
    /// - Parameter first: the delivery number of the first copy; above those of all earlier copies.
    public mutating func reread(
        _ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>, numberedFrom first: UInt64
    ) -> UInt64 {
        guard let index = open(session) else { return 0 }
        let sequence = begin(index, size: 0)
        encoder.reread(consumer: consumer, numbers, numberedFrom: first)
        return sequence
    }

    /// See `Command.markIdle`.
    public mutating func markIdle(_ session: SessionID, consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        guard let index = open(session) else { return }
        _ = begin(index, size: 0)
        encoder.markIdle(consumer: consumer, numbers)
    }

    /// Asks for the number that the queue's next dead letter will get. The result is `nextNumber`.
    public mutating func readNextNumber(_ session: SessionID) {
        guard let index = open(session) else { return }
        _ = begin(index, size: 0)
        encoder.readNextNumber()
    }

    /// Tells a target queue which dead letters of a source will not come any more.
    public mutating func closeGaps(_ session: SessionID, _ settled: SettledDeadLetters) {
        guard let index = open(session) else { return }
        _ = begin(index, size: 20 * SettledDeadLetters.rangeLimit)
        encoder.closeGaps(settled)
    }

    /// Asks for the queue's `DeadLetterFloor`. The result is `floor`.
    @discardableResult
    public mutating func readFloor(_ session: SessionID) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.readFloor()
        return sequence
    }

    /// Fetches one message for `basic.get`. The result is `got` or `getEmpty`, and the message is delivered under the
    /// reserved consumer number 0. The caller must settle it, at once if `autoAck` is set.
    @discardableResult
    public mutating func get(_ session: SessionID, autoAck: Bool) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.get(autoAck: autoAck)
        return sequence
    }

    /// Like `get`, but for an operator: the queue's pause and limits do not apply.
    @discardableResult
    public mutating func takeMessage(_ session: SessionID, afterAtMost length: UInt32? = nil) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.takeMessage(afterAtMost: length)
        return sequence
    }

    /// Pauses the queue's deliveries until `time`, or resumes them if that has passed.
    @discardableResult
    public mutating func pause(_ session: SessionID, until time: WallTime) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.pause(until: time)
        return sequence
    }

    /// Deletes, moves or releases selected messages. The result is `edited`.
    @discardableResult
    public mutating func edit(_ session: SessionID, _ edit: MessageEdit) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.edit(edit)
        return sequence
    }

    /// Removes the waiting message that has this key. The result is `edited`.
    @discardableResult
    public mutating func cancelJob(_ session: SessionID, _ key: JobKey) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.cancelJob(key)
        return sequence
    }

    /// Purges ready messages, or purges or requeues dead letters. The result is the number of messages affected.
    @discardableResult
    public mutating func perform(_ session: SessionID, _ action: BulkAction) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.perform(action)
        return sequence
    }

    /// Announces that a shovel or federation link starts or restarts publishing through the session.
    public mutating func begin(_ round: LinkRound, in session: SessionID) {
        guard let index = open(session) else { return }
        encodeSettlements(index)
        _ = begin(index, size: 0)
        encoder.link(round)
    }

    /// Peeks at ready messages without removing them. The result is their number. They arrive like `basic.get`
    /// deliveries, but need no settlement and are not retransmitted after a leader change.
    @discardableResult
    public mutating func peek(_ session: SessionID, skipped: UInt32, count: UInt32) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.peek(skipped: skipped, count: count)
        return sequence
    }

    /// Closes the queue to new commands ahead of deletion, if the conditions hold. The result is `sealed` or `inUse`.
    @discardableResult
    public mutating func seal(_ session: SessionID, _ conditions: SealConditions) -> UInt64 {
        guard let index = open(session) else { return 0 }
        encodeSettlements(index)
        let sequence = begin(index, size: 0)
        encoder.seal(conditions)
        return sequence
    }

    /// Replaces an unanswered command, other than a publish, with a no-op. A copy already sent may still be applied.
    public mutating func withdraw(_ sequence: UInt64, of session: SessionID) {
        seal()
        guard let first = retainedBatches.first?.id else { return }
        for index in 0..<retainedBatches.count {
            let batch = retainedBatches[index]
            guard batch.spans.contains(where: { $0.session == session.number && $0.lastSequence >= sequence }) else {
                continue
            }
            guard let rewrittenBatch = batch.batch.replacingWithNoOp(sequence, of: session) else { return }
            retainedBytes += rewrittenBatch.byteCount - batch.batch.byteCount
            retainedBatches[Int(batch.id - first)].batch = rewrittenBatch
            return
        }
    }

    /// Finishes the open batch, and returns the unanswered batches from the ID `first` on.
    public mutating func unansweredBatches(from first: UInt64) -> [CommandBatch] {
        seal()
        guard let oldestID = retainedBatches.first?.id else { return [] }
        return (Int(max(first, oldestID) - oldestID)..<retainedBatches.count).map { retainedBatches[$0].batch }
    }

    /// Requests the queue's message and consumer counts. A `status` event answers once there is a leader.
    /// - Parameters:
    ///   - requestID: not in use by another request of this client.
    ///   - isDemand: whether to count only the consumers that are waiting for a message.
    public mutating func status(requestID: UInt64, isDemand: Bool = false) {
        guard !isGone else { return }
        statusRequests.append(PendingStatusRequest(requestID: requestID, isSent: false, isDemand: isDemand))
    }

    /// Cancels a status request, so that it produces no event.
    public mutating func cancelStatus(requestID: UInt64) { statusRequests.removeAll { $0.requestID == requestID } }
}

extension QueueClient {
    /// The session's index in `sessions`; nil if it is unknown or closing.
    @inline(__always)
    mutating func open(_ id: SessionID) -> Int? {
        guard id.gateway == gateway && id.incarnation == incarnation, let index = find(id.number),
            !sessions[index].isClosing
        else { return nil }
        return index
    }

    /// Numbers the next command of a session and makes the encoder ready for it.
    /// - Parameter size: the size of the command's payload in bytes, excluding its small fixed header.
    mutating func begin(_ index: Int, size: Int) -> UInt64 {
        invariant(!sessions[index].isClosing, "no command follows a session's close")
        invariant(sessions[index].hasOrderedSequences, "answered commands are applied, and applied ones were issued")
        // Do not start a new batch right after a `TransactionPart`: its first message must follow in the same batch.
        let mayFinishBatch = encoder.commandCount > encoder.countThroughTransactionPart
        if encoder.isFull || (encoder.byteCount + size > EntryHeader.sizeLimit && mayFinishBatch) { seal() }
        let number = sessions[index].number
        let sequence = sessions[index].lastSequence + 1
        sessions[index].lastSequence = sequence
        if encodingSession == number {
            invariant(
                encodingSpans.last?.session == number && encodingSpans.last?.lastSequence == sequence - 1,
                "the commands after a session header are numbered consecutively")
            encodingSpans[encodingSpans.count - 1].lastSequence = sequence
        } else {
            encoder.session(id(number), firstSequence: sequence, lowWater: sessions[index].answered)
            encodingSession = number
            encodingSpans.append(BatchSpan(session: number, lastSequence: sequence))
        }
        return sequence
    }

    mutating func encodeSettlements(_ index: Int) {
        guard !sessions[index].bufferedSettlements.isEmpty else { return }
        var bufferedSettlements: [SettlementRange] = []
        swap(&bufferedSettlements, &sessions[index].bufferedSettlements)
        bufferedSettlements.coalesce()
        for settlement in bufferedSettlements {
            let sequence = begin(index, size: 0)
            sessions[index].lastSettlement = sequence
            encoder.settle(consumer: settlement.consumer, settlement.lower...settlement.upper)
        }
        bufferedSettlements.removeAll(keepingCapacity: true)
        swap(&bufferedSettlements, &sessions[index].bufferedSettlements)
        if settlingSessions.last == sessions[index].number {
            settlingSessions.removeLast()
        } else {
            let number = sessions[index].number
            settlingSessions.removeAll { $0 == number }
        }
    }

    /// Finishes the current batch of commands, and keeps it for sending until it is answered.
    mutating func seal() {
        guard !encoder.isEmpty else { return }
        let batch = encoder.take()
        invariant(
            !encodingSpans.isEmpty && batch.commandCount <= EntryHeader.commandLimit,
            "a batch belongs to sessions and fits into a log entry")
        invariant(
            retainedBatches.last.map { $0.id + 1 == nextBatchID } ?? true, "retained batches have consecutive IDs")
        retainedCommands += batch.commandCount
        retainedBytes += batch.byteCount
        let start = retainedBatches.isEmpty ? 0 : retainedBatches[retainedBatches.count - 1].commands.upperBound
        retainedBatches.append(
            RetainedBatch(
                id: nextBatchID, batch: batch, commands: start..<start + batch.commandCount, spans: encodingSpans))
        nextBatchID += 1
        encodingSpans.removeAll(keepingCapacity: true)
        encodingSession = 0
    }
}

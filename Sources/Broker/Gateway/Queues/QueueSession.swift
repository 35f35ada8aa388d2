import Logging
import Messages
import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
import Topology

protocol QueueConsumer: AnyObject {
    /// Delivers envelopes with consecutive delivery numbers, starting at `firstNumber`.
    func deliver(firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies)
    /// For a shovel or federation link: the delivery number plus this, modulo 2⁶⁴, is the position in the queue.
    var positionOffset: UInt64? { get set }
    /// See `LeaderEvent.creditStatus`.
    func creditStatus(skippedThrough: UInt64, isActive: Bool)
    /// The queue was deleted, or has removed the consumer.
    func endedByQueue()
}

final class QueueSession: QueueSessionDelegate {
    /// The result of a sequenced command other than a publish.
    enum Result {
        case done
        case outcome(Outcome)
        case queueGone
    }

    enum GetResult {
        case message(number: UInt64, DeliveryRecord, Bytes, remaining: UInt64)
        case empty
        case queueGone
    }

    private struct PendingCallback {
        var sequence: UInt64
        var isForCommit: Bool
        var issuedAt: Instant
        var answer: (Result) -> Void
    }

    let handle: QueueHandle
    let channel: GatewayChannel
    let id: SessionID
    /// The publishes that the queue has not confirmed yet.
    private var publishes = PublishRuns()
    /// The routing state of those publishes. Each mark applies from sequence number `first` on.
    private var routingMarks = Ring<(first: UInt64, mark: RoutingMark)>()
    /// Consumers by number, starting at 1. Number 0 is reserved for gets.
    private var consumers: [UInt32: any QueueConsumer] = [:]
    private var hasIssuedGet = false
    /// The gets for which the queue has reported a message whose body has not arrived yet.
    private var pendingGets = Ring<
        (number: UInt64, remaining: UInt64, autoAck: Bool, length: UInt32?, answer: (GetResult) -> Void)
    >()
    private var nextConsumer: UInt32 = 1
    /// Log messages about undeliverable messages are suppressed until this time.
    private var logSuppressedUntil = Instant.zero
    /// Commands with a pending callback, in sequence order.
    private var pendingCallbacks = Ring<PendingCallback>()
    /// The `LinkRound` that was last sent to the queue.
    private var round: LinkRound?
    /// The sequence number of the last requeue command.
    private var lastRequeue: UInt64 = 0
    /// Whether the queue has refused any message of the current transaction.
    private var hasRefusedTransaction = false
    /// The sequence number of the commit that staged publishes wait for: `.max` until it is sent, and 0 if there is
    /// none. The queue answers those publishes earlier, but has not stored them then.
    private var awaitedCommit: UInt64 = 0
    /// When the last answered command with a callback was issued. The queue has heard this node since.
    private var heardAt = Instant.zero

    init(handle: QueueHandle, channel: GatewayChannel, id: SessionID) {
        self.handle = handle
        self.channel = channel
        self.id = id
    }

    /// What a close must wait for so that other connections see this session's effects; nil if it need not wait.
    var closeGoal: PendingCloses.Goal? {
        if nextConsumer > 1 && channel.access.topology.autoDeletesExchange(withQueue: handle.group) {
            return .deletedIfUnused
        }
        if !consumers.isEmpty || !handle.client.isAnswered(lastRequeue, of: id) { return .committed }
        // The connections of one loop share the queue client, which keeps their commands in order.
        return channel.gateway.configuration.eventLoops > 1 && handle.client.lastUnanswered(id) != nil ? .sent : nil
    }

    func close() {
        invariant(channel.hasEnded, "callbacks are dropped only when their channel has ended")
        // Messages that a get took but the client never saw are requeued without counting as delivered.
        if hasIssuedGet { handle.client.return(id, consumer: 0, 1...CommandLimits.number, .unused) }
        consumers.removeAll()
        pendingGets.removeAll()
        pendingCallbacks.removeAll()
        handle.leave(id)
    }

    private var publisher: Publisher { channel.publisher }

    var hasLeader: Bool { handle.client.leader != nil && channel.gateway.queues.hasLiveMajority(handle.group) }

    // MARK: Commands

    /// Sends the publisher's current message to the queue. `tag` is its publish number, or 0 if it needs no confirm.
    @inline(__always)
    func publish(_ publisher: Publisher, _ body: UnsafeRawBufferPointer, tag: UInt64) {
        invariant((tag == 0) == (publisher.mode == .unconfirmed), "a publish has a number exactly if it is confirmed")
        if let watch = handle.ownerMonitor, watch.isOwnerUnreachable {
            return publishToUnreachableNode(body, tag: tag, watch)
        }
        send(publisher, body, tag: tag)
        if handle.client.isBlocked { publisher.congestion.block(on: handle, size: body.count) }
    }

    @inline(__always)
    private func send(_ publisher: Publisher, _ body: UnsafeRawBufferPointer, tag: UInt64) {
        if publisher.message.state.options.isLinked && round != publisher.message.linkRound {
            beginRound(publisher.message.linkRound)
        }
        let sequence =
            if let copy = publisher.message.state.delayedCopy, copy.queue == handle.group {
                copy.publish(publisher.message.head, body, publisher.message.state.options, in: id, of: handle)
            } else {
                handle.publish(id, publisher.message.state.options, publisher.message.head, body, checksKey: true)
            }
        handle.markDirty()
        if tag != 0 {
            let mark = RoutingMark(
                routeGeneration: publisher.message.state.routeGeneration, isMandatory: publisher.message.state.mandatory
            )
            if sequence != 0 {
                publishes.append(sequence: sequence, tag: tag)
                if routingMarks.last?.mark != mark { routingMarks.append((sequence, mark)) }
            } else {
                publisher.confirms.answerForDeletedQueue([tag...tag], mark)
            }
        }
        if body.count >= LargeBodies.minSize { handle.updateUnansweredBytes() }
    }

    /// For a node-local queue on an unreachable node: buffers the message while there is room, and confirms it from a
    /// spool (a copy in the cluster metadata).
    @inline(never)
    private func publishToUnreachableNode(_ body: UnsafeRawBufferPointer, tag: UInt64, _ watch: QueueOwnerMonitor) {
        let hasRoom = watch.hasRoom
        guard hasRoom || !mayDropMessages else {
            watch.noteMissedMessage()
            // A client that opens a channel per message still adds commands to open and close sessions.
            if handle.isOverfull { publisher.congestion.block(on: handle, size: 0) }
            return tag == 0 ? () : publisher.confirms.confirm(tag...tag, isStored: false)
        }
        send(publisher, body, tag: tag)
        watch.updateBufferedBytes()
        if hasRoom && tag != 0 { ownerBecameUnreachable() }
        if !hasRoom && handle.client.isBlocked { publisher.congestion.block(on: handle, size: body.count) }
    }

    /// Whether messages may be dropped because the queue's node is unreachable and the buffer is full. A publisher that
    /// expects confirms, or that credit can stop, waits instead.
    var mayDropMessages: Bool {
        handle.ownerMonitor?.isOwnerUnreachable == true && publisher.message.linkRound == nil
            && !publisher.confirms.isAnswered
            && !channel.connection.limitsPublishersByCredit
    }

    private func beginRound(_ next: LinkRound?) {
        round = next
        if let next { handle.client.begin(next, in: id) }
    }

    func beginGroup(commands: Int, bytes: Int) { handle.client.beginGroup(id, commands: commands, bytes: bytes) }

    /// Announces a transaction's first batch, with the size of the later messages that are sure to need room.
    func beginTransactionPart(laterMessages: Int, laterBytes: Int) {
        hasRefusedTransaction = false
        let part = TransactionPart(
            .first, laterMessages: UInt32(clamping: laterMessages), laterBytes: UInt32(clamping: laterBytes))
        handle.client.announce(part, in: id)
    }

    func continueTransactionPart() {
        handle.client.announce(TransactionPart(hasRefusedTransaction ? .refused : .next), in: id)
    }

    func beginStaging() { awaitedCommit = .max }

    func stageSettlements() { handle.client.stageSettlements(id) }

    func commitStaged(messages: Int) {
        awaitedCommit = handle.client.commit(id, messages: messages)
        handle.markDirty()
    }

    func endGroup() { handle.client.endGroup(id) }

    func attach(_ queueConsumer: any QueueConsumer, _ options: ConsumerOptions, _ answer: @escaping (Result) -> Void)
        -> UInt32
    {
        let consumer = nextConsumer
        nextConsumer += 1
        consumers[consumer] = queueConsumer
        wait(for: handle.client.attach(id, consumer: consumer, options: options), answer)
        return consumer
    }

    /// Cancels a consumer. Deliveries may arrive until the queue applies the command. A second call does nothing.
    func detach(_ consumer: UInt32, _ done: @escaping () -> Void) {
        invariant(consumer > 0 && consumer < nextConsumer, "only a consumer that was attached is detached")
        let sequence = handle.client.detach(id, consumer: consumer, deliversPublishesFirst: true)
        guard sequence != 0 else { return }
        wait(for: sequence) { [self] _ in
            consumers[consumer] = nil
            done()
        }
    }

    /// - Parameter done: called when the queue has applied the change. All earlier deliveries have arrived by then.
    func setPrefetch(_ consumer: UInt32, _ prefetch: UInt32, _ done: @escaping () -> Void) {
        wait(for: handle.client.setPrefetch(id, consumer: consumer, prefetch)) { _ in done() }
    }

    func name(of consumer: UInt32) -> ConsumerID { ConsumerID(session: id, number: consumer) }

    func setPaused(_ consumer: UInt32, _ isPaused: Bool) {
        handle.client.setPaused(id, consumer: consumer, isPaused)
        handle.markDirty()
    }

    /// Requeues the messages that the queue's leader has assigned to a paused consumer and not sent.
    ///
    /// - Returns: the last of their delivery numbers; nil if there are none.
    func returnHeld(_ consumer: UInt32) -> UInt64? {
        defer { handle.markDirty() }
        return handle.client.returnHeld(id, consumer: consumer)
    }

    /// Sets the highest delivery number that the queue may assign to a consumer with credit.
    func setCredit(_ consumer: UInt32, limit: UInt64) {
        handle.client.setCredit(id, consumer: consumer, limit: limit, drains: false)
        handle.markDirty()
    }

    /// As `setCredit`, but the queue withdraws the credit that it cannot use at once.
    ///
    /// - Parameter done: gets the consumer's last delivery number and the ready messages, unless the consumer is gone.
    func drain(_ consumer: UInt32, limit: UInt64, _ done: @escaping (_ through: UInt64, _ ready: UInt64) -> Void) {
        wait(for: handle.client.setCredit(id, consumer: consumer, limit: limit, drains: true)) {
            if case .outcome(.drained(let through, let ready)) = $0 { done(through, ready) }
        }
    }

    /// Calls `done` when all of the session's commands so far are committed, or the queue is deleted. If the session is
    /// lost instead, its channel is closed and `done` is not called.
    func whenCommitted(_ done: @escaping () -> Void) {
        if !handle.isTransient { handle.client.expedite(id) }
        guard let sequence = handle.client.lastUnanswered(id) else { return done() }
        wait(for: sequence, isForCommit: true) { _ in done() }
        if let watch = handle.ownerMonitor, watch.isOwnerUnreachable, watch.hasRoom { ownerBecameUnreachable() }
    }

    static func whenCommitted(_ sessions: [QueueSession], _ done: @escaping () -> Void) {
        let commits = Countdown()
        for session in sessions {
            commits.beginStep()
            session.whenCommitted(commits.endStep)
        }
        commits.whenDone(done)
    }

    /// Whether the queue may reclaim deliveries without this node knowing yet. Only an answer rules that out, because
    /// the leader may have given this node up for a reason that is invisible here, such as a stalled disk.
    var mayHaveMissedReclaim: Bool {
        let gateway = channel.gateway
        return (!gateway.queues.isInContact(handle) || gateway.node.instant + .seconds(1) >= heardAt + Takeover.delay)
            && gateway.node.topology.isEnabled(.reclaimedMessages)
    }

    /// Makes `whenCommitted` wait until this node knows of all reclaimed deliveries.
    func probe() {
        _ = handle.client.probe(id)
        handle.markDirty()
    }

    /// - Parameter length: for an operator's further gets in one batch; see `Command.takeMore`.
    func get(autoAck: Bool, afterAtMost length: UInt32? = nil, _ answer: @escaping (GetResult) -> Void) {
        hasIssuedGet = true
        // Pauses, delivery limits and the per-group limits of message groups do not apply to an operator.
        let isExempt = !autoAck && channel.connection.isManagementRequest
        let sequence =
            isExempt ? handle.client.takeMessage(id, afterAtMost: length) : handle.client.get(id, autoAck: autoAck)
        wait(for: sequence) { [self] result in
            invariant(isExempt || pendingGets.isEmpty, "only an operator's session has several gets at a time")
            switch result {
            case .outcome(.got(let number, let remaining)):
                pendingGets.append((number, remaining, autoAck, length, answer))
            case .outcome(.getEmpty): answer(.empty)
            case .done, .outcome, .queueGone: answer(.queueGone)
            }
        }
    }

    /// - Parameter answer: gets nil when the queue is gone.
    func perform(_ action: BulkAction, while isAwaited: @escaping () -> Bool, _ answer: @escaping (Outcome?) -> Void) {
        let sequence = handle.client.perform(id, action)
        handle.withdrawIfUnawaited(sequence, of: id, while: isAwaited)
        wait(for: sequence) { if case .outcome(let outcome) = $0 { answer(outcome) } else { answer(nil) } }
    }

    func settle(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        handle.client.settle(id, consumer: consumer, numbers)
        handle.markDirty()
    }

    func holdsReclaimed(_ consumer: UInt32, through number: UInt64, count: UInt32) {
        handle.client.holdsReclaimed(id, consumer: consumer, through: number, count: count)
        handle.markDirty()
    }

    func requeue(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason) {
        lastRequeue = handle.client.return(id, consumer: consumer, numbers, reason)
        handle.markDirty()
    }

    func postpone(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ reason: ReturnReason, until time: WallTime) {
        handle.client.postpone(id, consumer: consumer, numbers, reason, until: time)
        handle.markDirty()
    }

    func annotate(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>, _ annotations: [Annotation]) {
        handle.client.annotate(id, consumer: consumer, numbers, annotations)
        handle.markDirty()
    }

    func discard(_ consumer: UInt32, _ numbers: ClosedRange<UInt64>) {
        handle.client.discard(id, consumer: consumer, numbers)
        handle.markDirty()
    }

    private func wait(for sequence: UInt64, isForCommit: Bool = false, _ answer: @escaping (Result) -> Void) {
        guard sequence != 0 else { return answer(.queueGone) }
        precondition(sequence >= pendingCallbacks.last?.sequence ?? 0, "waiters are answered in order")
        pendingCallbacks.append(
            PendingCallback(sequence: sequence, isForCommit: isForCommit, issuedAt: channel.gateway.now, answer: answer)
        )
        handle.markDirty()
    }

    // MARK: Events

    func applied(through: UInt64) {
        invariant(publishes.isEmpty || !routingMarks.isEmpty, "every unconfirmed publish has a routing mark")
        if through >= awaitedCommit { awaitedCommit = 0 }
        if publisher.mode != .transactional {
            publishes.applied(through: through) { tags in publisher.confirms.confirm(tags) }
        } else if awaitedCommit == 0 {
            // Completing one commit may start the next, which appends to `publishes`.
            for tags in takePublishes(through: through) { publisher.confirms.confirm(tags) }
        }
        while routingMarks.count > 1, routingMarks[1].first <= through, awaitedCommit == 0 { routingMarks.popFirst() }
        while let first = pendingCallbacks.first, first.sequence <= through {
            pendingCallbacks.popFirst()
            heardAt = first.issuedAt
            first.answer(.done)
        }
    }

    private func takePublishes(through: UInt64) -> [ClosedRange<UInt64>] {
        var appliedTags: [ClosedRange<UInt64>] = []
        publishes.applied(through: through) { appliedTags.append($0) }
        return appliedTags
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        if case .rejected = outcome {
            hasRefusedTransaction = true
            if sequence == awaitedCommit {
                for tags in takePublishes(through: sequence) { publisher.confirms.refuse(tags, .queueFull) }
            }
            if let tag = publishes.tag(of: sequence), !channel.gateway.planted(.refusalForgotten) {
                publisher.confirms.markRefused(tag, .queueFull)
            }
            return
        }
        if case .reclaimed = outcome {
            if !channel.gateway.planted(.reclaimedMessageCommitted) {
                channel.subscriptions.revoked.lateSettlements += 1
            }
            return
        }
        var others = Ring<PendingCallback>()
        var match: PendingCallback?
        while let first = pendingCallbacks.popFirst() {
            // Later waiters for the same command only wait for its commit.
            if match == nil && first.sequence == sequence { match = first } else { others.append(first) }
        }
        pendingCallbacks = others
        match?.answer(.outcome(outcome))
    }

    func delivered(consumer: UInt32, firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies) {
        var unused = firstNumber..<firstNumber + UInt64(bodies.count)
        if let queueConsumer = consumers[consumer] {
            #if TEST_HOOKS
                if let sabotage = channel.gateway.sabotage {
                    for (number, body) in zip(unused, bodies) {
                        sabotage.deliver(body, number, deliveryRecord, to: queueConsumer, consumer, at: self)
                    }
                    return
                }
            #endif
            return queueConsumer.deliver(firstNumber: firstNumber, deliveryRecord, bodies)
        }
        for body in bodies where consumer == 0 {
            guard let get = pendingGets.popFirst() else { break }
            get.answer(.message(number: unused.removeFirst(), deliveryRecord, body, remaining: get.remaining))
        }
        if !unused.isEmpty { requeue(consumer, ClosedRange(unused), .unused) }
    }

    func setPositionOffset(_ consumer: UInt32, offset: UInt64) {
        // The group ID distinguishes the queue from an earlier one with the same name.
        consumers[consumer]?.positionOffset = offset &+ handle.group.rawValue &* 0x9E37_79B9_7F4A_7C15
    }

    func creditStatus(of consumer: UInt32, skippedThrough: UInt64, isActive: Bool) {
        consumers[consumer]?.creditStatus(skippedThrough: skippedThrough, isActive: isActive)
    }

    func consumerGone(_ consumer: UInt32) { consumers.removeValue(forKey: consumer)?.endedByQueue() }

    func reclaimed(from consumer: UInt32, through number: UInt64) {
        guard !channel.gateway.planted(.reclaimedMessageCommitted) else { return }
        channel.subscriptions.noteReclaimed(through: number) { $0.session === self && $0.consumer == consumer }
        // The messages of these gets went to another consumer before they arrived here.
        while consumer == 0, let lost = pendingGets.first, lost.number <= number {
            pendingGets.popFirst()
            get(autoAck: lost.autoAck, afterAtMost: lost.length, lost.answer)
        }
    }

    /// Confirms publishes from the spool. A shovel or federation link keeps waiting, because its source still has the
    /// messages. A commit that includes settlements or is staged keeps waiting too.
    func ownerBecameUnreachable() {
        guard publisher.message.linkRound == nil, !publishes.isEmpty || pendingCallbacks.first?.isForCommit == true
        else {
            return
        }
        handle.ownerMonitor?.whenSpooled(id) { [self] last in
            guard !channel.hasEnded, awaitedCommit == 0 else { return }
            for tags in takePublishes(through: last) { publisher.confirms.confirm(tags) }
            while nextConsumer == 1, !hasIssuedGet, let first = pendingCallbacks.first, first.isForCommit,
                first.sequence <= last
            {
                pendingCallbacks.popFirst()
                first.answer(.done)
            }
        }
    }

    func ended(_ end: SessionEnd) {
        invariant(!handle.isOpen(id), "a session gets no events after its end")
        invariant(
            channel.hasEnded || channel.sessions[handle.group] === self,
            "an ending session does not remove its successor from the channel")
        switch end {
        case .lost(let loss): handleSessionLoss(loss)
        case .queueGone: queueGone()
        }
    }

    /// Handles a session that the queue no longer knows. The outcome of its publishes is unknown, so the channel fails.
    /// If the session was idle, the channel instead opens a new one when needed.
    private func handleSessionLoss(_ loss: SessionLoss) {
        channel.sessions[handle.group] = nil
        let isIdle =
            publishes.isEmpty && pendingCallbacks.isEmpty && pendingGets.isEmpty && publisher.mode != .transactional
            && !channel.holdsMessages(of: self)
        consumers.removeAll()
        pendingGets.removeAll()
        pendingCallbacks.removeAll()
        guard !isIdle else { return publisher.router.forgetRoutes() }
        let reason =
            loss == .refused(.limit)
            ? "a queue that this channel uses has reached its maximum number of channels"
            : "a queue lost contact with this node for too long, and requeued this channel's unacknowledged messages"
        channel.commit?.end()
        channel.adapter?.fail(.unavailable(reason))
    }

    /// Answers everything that waited for the deleted queue. A node-local queue may have been lost with its node, so
    /// its unconfirmed publishes are refused if `refusesForDeletedTransientQueues` is set.
    private func queueGone() {
        let unconfirmedTags = takePublishes(through: .max)
        if handle.isTransient && publisher.confirms.refusesForDeletedTransientQueues {
            for tags in unconfirmedTags { publisher.confirms.refuse(tags, .queueDeleted) }
        } else if handle.isTemporary && !publisher.confirms.refusesForDeletedTransientQueues {
            for tags in unconfirmedTags { publisher.confirms.confirm(tags, isStored: false) }
        } else {
            publisher.confirms.answerForDeletedQueue(
                unconfirmedTags, routingMarks.count == 1 ? routingMarks.first?.mark : nil)
        }
        channel.sessions[handle.group] = nil
        while let first = pendingCallbacks.popFirst() { first.answer(.queueGone) }
        while let get = pendingGets.popFirst() { get.answer(.queueGone) }
        let ended = consumers.sorted { $0.key < $1.key }
        consumers.removeAll()
        for (_, queueConsumer) in ended { queueConsumer.endedByQueue() }
    }

    /// Logs that a message stays in its queue, at most once a minute.
    func logUndeliverable(_ reason: UndeliverableReason, in queue: String) {
        guard channel.gateway.now >= logSuppressedUntil else { return }
        logSuppressedUntil = channel.gateway.now + .seconds(60)
        let (connection, logger) = (channel.connection, channel.gateway.logger)
        var metadata: Logger.Metadata = [
            "queue": "\(queue)", "vhost": "\(connection.vhost)", "connection": "\(connection.endpoints.name)",
        ]
        switch reason {
        case .tooLarge(let size):
            metadata["properties"] = "\(size) bytes"
            metadata["frame_max"] = "\(connection.snapshot.frameMax)"
            logger.warning(
                "a message stays in its queue: its headers exceed this client's frame_max", metadata: metadata)
        case .exceedsSizeLimit(let size):
            metadata["size"] = "\(size) bytes"
            logger.warning("a message stays in its queue: it exceeds a link's max-message-size", metadata: metadata)
        case .unreadable(let failure):
            logger.error("a message stays in its queue: it cannot be read: \(failure)", metadata: metadata)
        }
    }
}

import AMQP
import Gateway
import Logging
import Primitives

/// A running shovel or federation link: it consumes from a source queue, publishes to a target, and acknowledges each
/// message once the target has confirmed it.
///
/// The two ends fail and reconnect independently. While the target is unavailable or full, the link keeps its messages
/// instead of requeueing them, because a source may count a requeue as a failed delivery and eventually drop the
/// message.
package final class Link {
    private enum Consumer { case none, changing, active }

    private enum Phase: Equatable {
        case running
        /// The link takes and sends nothing more, and waits for the target's answers until the deadline.
        case draining(until: Instant)
        case closing(until: Instant)
        case stopped
    }

    /// How long the source must be silent before the link checks whether it is finished.
    private static let idleTime = Interval.milliseconds(200)
    private static let confirmTimeout = Interval.seconds(60)
    private static let stopTimeout = Interval.seconds(2)

    let role: any LinkRole
    private let options: LinkOptions
    private let context: LinkContext
    private let token: UInt64
    private let epoch: UInt64
    private var reporter: LinkReporter
    private var source: LinkEnd
    private var target: LinkEnd
    private var queue: SourceQueue?
    private var consumer = Consumer.none
    private var stream: StreamProgress?
    private let flowControl: LinkFlowControl
    private let keepAlive: SourceKeepAlive
    private var window = TransferWindow()
    private var limit: TransferLimit
    private var phase = Phase.running
    private var needsRound = true
    /// The last fingerprint that was generated for a message without a source identity.
    private var lastFingerprint: UInt64
    private var retries = RetrySchedule()
    private var recovery = SourceRecovery()
    private var loopGuard: LoopGuard?
    private var isQueryingLength = false
    private var startedAt: Instant
    private var lastDelivery: Instant
    /// When the target last answered, or was sent a message while none was in flight.
    private var lastTargetActivity: Instant
    private var onStopped: [() -> Void] = []
    /// Called once, when a shovel has reached its `src-delete-after` limit and has stopped.
    var onFinished: (() -> Void)?

    init(_ id: LinkID, token: UInt64, epoch: UInt64, role: any LinkRole, _ context: LinkContext) {
        self.token = max(token, 1)
        self.epoch = epoch
        self.role = role
        self.context = context
        options = role.options
        flowControl = LinkFlowControl(context.budget, maximum: options.prefetch)
        reporter = LinkReporter(id, context)
        keepAlive = SourceKeepAlive(name: reporter.name, context)
        let random = context.gateway.randomNumber()
        let delay = options.reconnectDelay
        source = LinkEnd(options.sourceURIs, address: options.amqp10Source?.name, longestDelay: delay, random: random)
        target = LinkEnd(options.targetURIs, address: options.amqp10Target, longestDelay: delay, random: random >> 32)
        limit = TransferLimit(options.deleteAfter)
        lastFingerprint = context.gateway.randomNumber() >> 1
        startedAt = context.now
        lastDelivery = context.now
        lastTargetActivity = context.now
        flowControl.onPermitGranted = { [weak self] in self?.advance(after: .zero) }
        stream = StreamProgress(id, options, token: token, epoch: epoch, context) { [weak self] in self?.advance() }
    }

    var status: LinkStatus {
        var status = reporter.status
        status.sourceURI = source.uri.redacted
        status.targetURI = target.uri.redacted
        status.forwarded = window.forwarded
        status.pending = window.pending
        status.remaining = limit.remaining
        return status
    }

    // MARK: Moving messages

    /// Makes all progress that is possible now. A role calls this when `wantsMessages` has changed.
    package func advance() {
        if phase == .running {
            source.connectIfDue(name: reporter.name, context, owner: self)
            target.connectIfDue(name: reporter.name, context, owner: self)
            retryRefused()
            loopGuard?.admitLoopFreeMessages(&window)
            send()
        }
        if let connection = source.prepared {
            if let (tag, count, firstDeliveries) = window.takeAcknowledgement() {
                connection.acknowledge(through: tag)
                limit.acknowledged(count, firstDeliveries: firstDeliveries)
                stream?.acknowledged(through: tag)
            }
        }
        adjustIntake()
        if consumer == .active && isReading { keepAlive.stop() }
        if let connection = source.prepared { adjustConsumer(connection) }
        if case .draining = phase { drain() }
        guard phase == .running else { return }
        let state = state
        let waitReason = state == .refused ? target.connection?.refusalReason : blockedReason ?? memoryShortage
        let keptMessagesReason =
            window.hasKeptMessages ? "the source has taken its messages back while the target was stalled" : nil
        let cause = source.failure ?? target.failure ?? loopGuard?.problem ?? waitReason
        let reasons = [cause, keepAlive.problem, keptMessagesReason].compactMap { $0 }
        reporter.report(state, reason: reasons.isEmpty ? nil : reasons.joined(separator: "; "))
    }

    private func advance(after delay: Interval) {
        context.gateway.node.schedule(after: delay) { [weak self] in self?.advance() }
    }

    /// This node's alarm, which blocks only a link with a local target. A link to another broker may help to clear it.
    private var alarm: String? { target.uri.host == nil ? context.gateway.alarms.reason : nil }
    private var blockedReason: String? { target.connection?.blockedReason ?? alarm }
    private var memoryShortage: String? {
        flowControl.isStarved(at: context.now)
            ? "the large messages of other links fill the node's memory for links" : nil
    }
    private var isTargetReady: Bool { target.prepared != nil && blockedReason == nil }

    private func adjustIntake() {
        let connection = source.prepared
        let load = LinkFlowControl.Load(
            count: window.count, bytes: window.bytes, partial: connection?.partialBytes ?? 0)
        let isOpen =
            connection != nil && !window.hasKeptMessages && (options.amqp10Source == nil ? alarm == nil : isTargetReady)
        flowControl.update(load, isOpen: isOpen, mayBorrow: !context.gateway.isShortOfMemory, at: context.now)
        if phase == .running { connection?.setPrefetch(recovery.limit(prefetch: flowControl.prefetch)) }
        connection?.setReading(isReading)
    }

    /// Always true without a consumer, when only replies arrive, and while stopping, when deliveries are dropped.
    private var isReading: Bool { flowControl.isReading || consumer == .none || phase != .running }

    /// Keeps the source queue alive while the link has no consumer, or does not read and could miss a cancellation.
    private func keepSourceAlive() {
        guard phase == .running, role.needsSource, consumer != .active || !isReading, let connection = source.amqp091,
            let queue
        else { return keepAlive.stop() }
        keepAlive.keep(queue.name, at: connection, isReading: isReading)
    }

    private var state: LinkStatus.State {
        if source.failure != nil || target.failure != nil { return .failed }
        if keepAlive.problem != nil || loopGuard?.problem != nil { return .failed }
        guard source.prepared != nil, target.prepared != nil else { return .starting }
        if blockedReason != nil || memoryShortage != nil { return .blocked }
        if stream?.isStarting == true { return .starting }
        if retries.isBackingOff && window.pending > 0 { return .refused }
        if (consumer == .changing || stream?.isUndecided == true) && reporter.status.state != .running {
            return reporter.status.state == .standby ? .standby : .starting
        }
        return role.wantsMessages ? .running : .standby
    }

    private func send() {
        guard stream?.blocksPublishing != true else { return }
        guard let connection = target.prepared, connection.blockedReason == nil, window.findNext() else { return }
        if window.inFlight == 0 { lastTargetActivity = context.now }
        if needsRound {
            let round = LinkRound(
                link: token, epoch: epoch, number: context.nextNumber(),
                window: stream?.repeatLimit ?? options.prefetch,
                matchesContent: false)
            target.amqp091?.begin(round)
            needsRound = false
        }
        if let problem = connection.publish(from: &window, mandatory: options.hasSingleTarget) {
            connection.fail(problem)
        }
    }

    private func retryRefused() {
        guard window.isRefused, window.inFlight == 0, let connection = target.prepared else { return }
        guard let due = retries.due else {
            let mayDuplicate = window.firstUnconfirmed.map(connection.mayHaveStored) ?? false
            return advance(after: retries.plan(mayDuplicate: mayDuplicate, at: context.now))
        }
        guard context.now >= due else { return }
        retries.cancel()
        window.retry()
        needsRound = true
    }

    private func adjustConsumer(_ connection: any EndConnection) {
        let wantsMessages = phase == .running && !limit.isReached && role.wantsMessages
        if consumer == .active && !wantsMessages {
            consumer = .changing
            connection.cancelConsumer { [self] in
                consumer = .none
                advance()
            }
        }
        guard wantsMessages, let queue else { return }
        if consumer == .active && recovery.isConsumerOutdated { return consume(queue, on: connection) }
        guard consumer == .none else { return }
        // Attach to an AMQP 1.0 source at once, without credit, to keep its queue from expiring. Otherwise wait for an
        // empty window, because a Warren source would requeue the messages of the previous consumer.
        guard options.amqp10Source != nil || (window.isEmpty && isTargetReady && flowControl.prefetch > 0) else {
            return
        }
        consume(queue, on: connection)
    }

    private func consume(_ queue: SourceQueue, on connection: any EndConnection) {
        var queue = queue
        consumer = .changing
        // A temporary consumer gets a generated tag, so that its replacement can use the configured one.
        if recovery.beginConsumer(connection.control) { queue.consumerTag = "" }
        stream?.resume(&queue.consumerArguments)
        queue.consumerArguments[LinkFrame.consumerArgument] = .int64(Int64(bitPattern: token))
        connection.consume(from: queue) { [self] in
            consumer = .active
            lastDelivery = context.now
            stream?.consumerStarted(on: connection)
            stream?.detect(queue.name, on: connection) { [weak self] in self?.advance() }
            updateGuarantee()
            advance()
        }
    }

    private func handle(_ messages: inout [LinkMessage], from connection: any EndConnection) {
        lastDelivery = context.now
        flowControl.received(count: messages.count, bytes: messages.reduce(0) { $0 + $1.size }, at: lastDelivery)
        guard stream?.handle(&messages, from: connection) != false else { return }
        if limit.remaining != nil { messages = messages.filter { limit.admit(isRedelivered: $0.isRedelivered) } }
        guard window.count + messages.count <= 2 * Int(options.prefetch) else {
            return connection.fail("the broker delivers more messages than the prefetch count allows")
        }
        recovery.received(messages)
        for index in messages.indices {
            messages[index].fingerprint = fingerprint(of: messages[index])
            messages[index].receivedAt = lastDelivery
        }
        role.rewrite(&messages, from: connection.uri, to: target.uri)
        if context.planted(.shovelAnchorAcknowledged) && !connection.supportsLinks {
            for index in messages.indices where messages[index].isRedelivered { messages[index].isDropped = true }
        }
        for message in messages { window.append(message) }
    }

    private func fingerprint(of message: LinkMessage) -> UInt64 {
        if let identity = message.identity { return Fingerprint.of(identity: identity, message) }
        // Without an identity, the target deduplicates only resends from the link's window. A redelivery cannot be
        // distinguished from another message with the same content, so it is stored again.
        reporter.status.guarantee = .atLeastOnce
        lastFingerprint += 1
        return lastFingerprint
    }

    // MARK: Time

    func tick(topologyChanged: Bool) {
        source.connection?.tick()
        target.connection?.tick()
        let now = context.now
        switch phase {
        case .stopped: return
        case .closing(let deadline): return now >= deadline ? abort() : ()
        case .draining(let deadline): return now >= deadline ? close() : drain()
        case .running: role.update(self, topologyChanged: topologyChanged)
        }
        if let connection = target.prepared {
            if connection.blockedReason != nil { lastTargetActivity = now }
            if window.inFlight > 0 && now - lastTargetActivity > Link.confirmTimeout {
                connection.fail("the broker has confirmed nothing for a minute")
            }
        }
        keepSourceAlive()
        stream?.tick(source.connection, takesMessages: flowControl.isReading && flowControl.prefetch > 0)
        checkLimit(now: now)
        advance()
    }

    private func checkLimit(now: Instant) {
        if let duration = options.deleteAfterDuration, now - startedAt >= duration { return finish() }
        guard window.isEmpty, source.prepared != nil, let queue else { return }
        guard !limit.isReached else { return finish() }
        guard limit.isQueueLengthLimit, consumer == .active, now - lastDelivery >= Link.idleTime, !isQueryingLength,
            let connection = source.amqp091, flowControl.isReading, connection.partialBytes == 0
        else { return }
        // Ask for the length again, because other consumers or expiry may have removed some of the messages.
        isQueryingLength = true
        let deliveryTimeAtQuery = lastDelivery
        connection.ensureQueue(queue.name, declaring: nil) { [self] length in
            isQueryingLength = false
            guard lastDelivery == deliveryTimeAtQuery else { return }
            if length == 0 { finish() } else { lastDelivery = context.now }
        }
    }

    // MARK: Stopping

    private func finish() {
        guard phase == .running else { return }
        stop { [self] in onFinished.take()?() }
    }

    /// Waits briefly for the confirms that are due, acknowledges their messages, and closes both connections.
    func stop(then done: @escaping () -> Void) {
        guard phase != .stopped else { return done() }
        onStopped.append(done)
        guard phase == .running else { return }
        phase = .draining(until: context.now + Link.stopTimeout)
        advance()
    }

    private func drain() {
        stream?.save(isStopping: true)
        if window.inFlight == 0 && consumer != .changing && stream?.isSaved != false { close() }
    }

    private func close() {
        phase = .closing(until: context.now + Link.stopTimeout)
        var openCount = 2
        let onClosed = { [self] in
            openCount -= 1
            if openCount == 0 { abort() }
        }
        if let connection = target.connection { connection.close(then: onClosed) } else { onClosed() }
        if let connection = source.prepared { connection.closeSource(then: onClosed) } else { onClosed() }
    }

    /// Closes both sockets at once.
    func abort() {
        guard phase != .stopped else { return }
        phase = .stopped
        for connection in [source.connection, target.connection] { connection?.abort() }
        window.resetSource()
        flowControl.close()
        stream?.endReading()
        keepAlive.stop()
        let stopCallbacks = onStopped
        onStopped = []
        for done in stopCallbacks { done() }
    }
}

extension Link: LinkConnectionOwner {
    func opened(_ connection: any EndConnection) {
        guard phase == .running else { return }
        guard connection === source.connection else {
            return connection.prepareTarget(for: role) { [self] in
                target.notePrepared(at: context.now)
                endsChanged()
            }
        }
        connection.prepareSource(for: role) { [self] queue in
            self.queue = queue
            source.notePrepared(at: context.now)
            limit.sourceOpened(length: queue.length)
            flowControl.sourceOpened(connection.control, isEmpty: queue.length == 0)
            endsChanged()
        }
    }

    private func endsChanged() {
        loopGuard = queue.flatMap { LoopGuard(from: source.uri, queue: $0, to: target.uri, options, context) }
        window.admitAll()
        needsRound = true
        updateGuarantee()
        advance()
    }

    private func updateGuarantee() {
        guard let source = source.prepared, let target = target.prepared else { return }
        let hasMessageIdentities =
            stream?.isStream == true ? stream?.hasMessageIdentities == true : source.supportsLinks
        reporter.status.guarantee = hasMessageIdentities && target.supportsLinks ? .exactlyOnce : .atLeastOnce
    }

    func received(from connection: any EndConnection) {
        var deliveries: [LinkMessage] = []
        swap(&deliveries, &connection.deliveries)
        if connection === source.prepared, !deliveries.isEmpty, phase == .running {
            handle(&deliveries, from: connection)
        }
        if connection === target.prepared, !connection.confirms.isEmpty {
            let before = window.forwarded
            for (tags, isAck) in connection.confirms {
                window.answer(tags: tags, isAck: isAck || context.planted(.shovelIgnoresRefusal))
            }
            lastTargetActivity = context.now
            if window.forwarded > before {
                retries.noteProgress()
                source.noteProgress()
                target.noteProgress()
                reporter.status.lastProgress = context.gateway.node.wallTime.milliseconds
            }
        }
        connection.confirms.removeAll(keepingCapacity: true)
        advance()
    }

    private func resetWindow(afterFailureOf source: any EndConnection) {
        // Neither a stream nor a Warren queue that knows the link counts failed deliveries.
        let mayCountFailures = stream?.isStream != true && !source.supportsLinks
        guard mayCountFailures || window.hasKeptMessages else { return window.resetSource() }
        let unread =
            flowControl.isReading ? 0 : max(0, Int(recovery.limit(prefetch: flowControl.prefetch)) - window.count)
        let isStalled = !isTargetReady || window.isRefused || retries.isBackingOff || loopGuard?.problem != nil
        recovery.sourceFailed(
            &window, isTargetStalled: isStalled, unread: unread, prefetch: options.prefetch, at: context.now)
    }

    func failed(_ connection: any EndConnection, _ reason: String) {
        let delay: Interval?
        if connection === source.connection {
            delay = source.noteFailure(reason, at: context.now)
            flowControl.sourceFailed(whileConsuming: consumer != .none, at: context.now)
            stream?.sourceFailed(reason)
            resetWindow(afterFailureOf: connection)
            consumer = .none
        } else {
            delay = target.noteFailure(reason, at: context.now)
            window.resetTarget()
            retries.cancel()
        }
        needsRound = true
        isQueryingLength = false
        if case .closing = phase { return abort() }
        guard let delay else {
            reporter.report(.failed, reason: source.failure ?? target.failure)
            return stop {}
        }
        // The failure may be reported from within `advance`.
        advance(after: .zero)
        if delay > .zero { advance(after: delay) }
    }
}

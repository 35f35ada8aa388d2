import AMQP
package import Gateway
import Logging
import Messages
import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
package import Topology

/// Publishes the dead letters of the queues that this node leads. It receives them as a special consumer, and settles
/// each once all target queues have stored it. A dead letter that is resent after a failover has the same number, so
/// its targets drop the duplicate. If only some targets have stored it, it is retried for the others.
package final class DeadLetterPublisher: GatewayFeature {
    private static let sweepInterval = Interval.seconds(1)
    /// The number of dead letters that are routed before yielding the event loop for `routingPause`.
    private static let routingBatchSize = 1_024
    private static let routingPause = Interval.milliseconds(1)
    /// When all sources together hold this many bytes, every source that holds a dead letter is paused.
    private static let byteLimit = 32 << 20
    /// The minimum interval between warnings about cycles, and between errors about unreadable dead letters.
    private static let warningInterval = Interval.seconds(10)
    /// A queue that requests a consumer this long after its last delivery has dropped the existing one.
    private static let staleTimeout = Interval.milliseconds(500)

    /// A placeholder for the topic bridge among a dead letter's target queues.
    static let bridge = GroupID.topology

    unowned let gateway: GatewayLoop
    let targets = PublishTargets()
    let fetcher = BacklogFetcher()
    private var sources: [GroupID: DeadLetterSource] = [:]
    private var outboxes: [GroupID: DeadLetterOutbox] = [:]
    var bytes = 0
    var stalledBytes = 0
    private var bridgedBytes = 0
    /// The last topology generation whose changes were passed to the backlogs.
    private var announcedGeneration: UInt64 = 0
    /// The sources with dead letters to route, in round-robin order.
    private var sourcesToRoute = Ring<DeadLetterSource>()
    /// The number of dead letters that may be routed before the next break; 0 during a break.
    private var routingAllowance = DeadLetterPublisher.routingBatchSize
    private var isRouting = false
    private var lastDeath: DeadLetterDeath?
    private var lastSweep = Instant.zero
    private var nextCycleWarning = Instant.zero
    private var nextUnreadableWarning = Instant.zero

    package init(_ gateway: GatewayLoop) { self.gateway = gateway }

    package func handle(_ event: GatewayEvent) {
        if case .deadLettersWait(let group) = event {
            serve(group)
        } else if case .tick(let now) = event {
            tick(now: now)
        }
    }

    private func serve(_ group: GroupID) {
        if let existing = sources[group] {
            // The queue requests a consumer although this node has one. Replace that consumer if it is stale.
            guard gateway.now - existing.lastUse >= DeadLetterPublisher.staleTimeout else { return }
            end(existing)
        }
        let handle = gateway.queues.handle(for: group)
        let source = handle.open { DeadLetterSource(of: self, handle: handle, session: $0, now: gateway.now) }
        // Read the floor first, so that it arrives before the first dead letter.
        source.floor.readIfDue(from: handle, in: source.session)
        if gateway.node.topology.isEnabled(.idleDeadLetters) { handle.client.readNextNumber(source.session) }
        let options = ConsumerOptions(
            prefetch: DeadLetterSource.minPrefetch, tag: "dead letters", takesDeadLetters: true)
        handle.client.attach(source.session, consumer: DeadLetterSource.consumer, options: options)
        sources[group] = source
    }

    func receive(
        _ bodies: MessageBodies, from first: UInt64, _ deliveryRecord: DeliveryRecord, of source: DeadLetterSource
    ) {
        guard isCurrent(source) else { return }
        source.lastUse = gateway.now
        source.adaptPrefetch(to: bodies.map(\.count).max() ?? 0)
        for (offset, body) in bodies.enumerated() { source.add(body, number: first + UInt64(offset), deliveryRecord) }
        updatePause(source)
        scheduleRouting(source)
    }

    private func isCurrent(_ source: DeadLetterSource) -> Bool { sources[source.handle.group] === source }

    func updatePause(_ source: DeadLetterSource) {
        source.updatePause(isNodeFull: bytes >= DeadLetterPublisher.byteLimit)
    }

    // MARK: Routing

    /// Routes a source's queued dead letters, immediately or after the current `routingPause`.
    func scheduleRouting(_ source: DeadLetterSource) {
        guard !source.isQueuedForRouting, !source.unrouted.isEmpty || !source.metadataChecked.isEmpty else { return }
        source.isQueuedForRouting = true
        sourcesToRoute.append(source)
        routeBatch()
    }

    private func routeBatch() {
        guard !isRouting, routingAllowance > 0 else { return }
        isRouting = true
        var hasEndedFetch = false
        while routingAllowance > 0, let source = sourcesToRoute.first {
            let isSynced = !source.metadataChecked.isEmpty
            guard let number = isSynced ? source.metadataChecked.popFirst() : source.unrouted.popFirst() else {
                source.isQueuedForRouting = false
                source.reportBacklog()
                sourcesToRoute.popFirst()
                continue
            }
            routingAllowance -= 1
            let deadLetter = DeadLetterID(source: source, number: number)
            let wasFetching = source.fetch != nil
            publish(deadLetter, isSynced: isSynced)
            recordAnswer(deadLetter)
            if wasFetching && source.fetch == nil { hasEndedFetch = true }
        }
        isRouting = false
        if routingAllowance == 0 { pauseRouting() }
        if hasEndedFetch { fetcher.run(for: self) }
    }

    private func pauseRouting() {
        if let source = sourcesToRoute.popFirst() { sourcesToRoute.append(source) }
        gateway.node.schedule(after: DeadLetterPublisher.routingPause) { [weak self] in
            self?.routingAllowance = DeadLetterPublisher.routingBatchSize
            self?.routeBatch()
        }
    }

    /// Publishes a dead letter to the target queues that have not stored it yet.
    ///
    /// - Parameter isSynced: whether a metadata check has succeeded since the dead letter arrived.
    private func publish(_ id: DeadLetterID, isSynced: Bool) {
        let source = id.source
        guard let existing = id.unsettled else { return }
        // The local metadata may not contain the queue yet.
        guard let record = gateway.node.topology.queue(group: source.handle.group) else { return noteUnknownRoute(id) }
        let deadLetter: OutgoingDeadLetter
        do throws(OutgoingDeadLetter.Failure) {
            deadLetter = try OutgoingDeadLetter(existing, of: record, after: lastDeath, on: gateway)
            lastDeath = deadLetter.death
        } catch {
            switch error {
            case .noExchange: return endAfterAnswers(id)
            case .unreadable: return keepUnreadable(id, in: record)
            case .nameTooLong: return noteIncomplete(id)
            }
        }
        let (routing, keys) = (deadLetter.routing.targets, deadLetter.routing.keys)
        let isUnsent = existing.storedIn.isEmpty && existing.pending.isEmpty
        let isFetched = source.backlog.numbers.contains(id.number)
        if isFetched && bridgedBytes >= DeadLetterPublisher.byteLimit
            && routing.queues.last == DeadLetterPublisher.bridge
        {
            return noteUnknownRoute(id)
        }
        let needsTarget = deadLetter.routing.needsTarget(mayHaveLackedExchange: source.mayHaveLackedExchange(existing))
        if isFetched && routing.queues.last != DeadLetterPublisher.bridge { source.backlog.sessions.remove(id.number) }
        if isUnsent {
            let usesDefaultExchange = deadLetter.routing.usesDefaultExchange
            let foundAllNamedQueues = !usesDefaultExchange || keys.count == 1 || routing.queues.count >= Set(keys).count
            let areRoutesCurrent =
                record.isTransient || foundAllNamedQueues && (usesDefaultExchange || gateway.lease.isHeld)
            guard isSynced || areRoutesCurrent && routing.hasKnownTarget && source.awaitingSync.isEmpty else {
                return publishAfterSync(id)
            }
            if routing.queues.isEmpty && needsTarget {
                noteIncomplete(id)
                if deadLetter.routing.lacksExchange { source.noteLackOfExchange(for: existing) }
                source.backlog.noteUnroutable(id.number, keys: keys)
                return
            }
        }
        let isFirstRoute = isUnsent && !source.backlog.isWaiting(id.number)
        source.noteRouted(id.number, awaitsTopologyChange: false)
        if routing.countsAsRouted { source.deadLetters[id.number]?.countsAsRouted = true }
        if let cycleQueue = routing.cycleQueue, isFirstRoute {
            gateway.statistics.deadLetters.droppedInCycle += 1
            logCycle(from: record.name, to: cycleQueue, vhost: record.vhost)
        }
        let trace = deadLetter.trace.flatMap { isFirstRoute && source.isNew($0, id.number) ? $0 : nil }
        if let trace {
            recordTrace(.deadLettered, of: trace, at: record)
            if routing.queues.isEmpty { recordTrace(.unrouted, of: trace, at: record) }
        }
        source.deadLetters[id.number]?.routed = deadLetter.routed
        for queue in routing.queues where !existing.pending.contains(queue) {
            if queue == DeadLetterPublisher.bridge {
                publishToBridge(id, deadLetter, in: record.vhost, isFetched: isFetched, needsTarget: needsTarget)
                continue
            }
            guard !existing.storedIn.contains(queue) else { continue }
            if gateway.planted(.buriedEarly) {
                deadLetter.routed.withParts(of: existing.message) { _ = targets.target(queue, gateway).publish($0, $1) }
                continue
            }
            source.deadLetters[id.number]?.expectAnswer(of: queue)
            if isNext(id.number, of: source, for: queue) {
                outbox(for: queue).add(id, size: existing.message.count, isFetched: isFetched, trace: trace)
            } else {
                postpone(id, for: queue)
            }
        }
    }

    /// Publishes a dead letter to its MQTT subscribers once, and after that only to a session that has refused it.
    private func publishToBridge(
        _ id: DeadLetterID, _ outgoing: OutgoingDeadLetter, in vhost: String, isFetched: Bool, needsTarget: Bool
    ) {
        let source = id.source
        guard let existing = id.unsettled else { return }
        let offer: BridgeOffer
        if let session = source.retriedSession, source.backlog.sessions.contains(id.number, for: session) {
            offer = BridgeOffer(existing, of: source, retrying: session)
        } else if existing.storedIn.contains(DeadLetterPublisher.bridge) || source.backlog.sessions.contains(id.number)
        {
            return
        } else {
            offer = BridgeOffer(existing, of: source, retrying: nil)
        }
        let (keys, isAtMostOnce) = (outgoing.routing.keys, outgoing.routing.isAtMostOnce)
        let message = outgoing.routed.withParts(of: existing.message) { $0.message(body: $1) }
        let generation = gateway.node.topology.generation
        let size = isFetched ? message.count : 0
        source.deadLetters[id.number]?.expectAnswer(of: DeadLetterPublisher.bridge)
        source.bridgedBytes += size
        bridgedBytes += size
        gateway.publishToBridge(message, in: vhost, from: nil, offer: offer) { [self] outcome in
            source.bridgedBytes -= size
            bridgedBytes -= size
            guard let deadLetter = id.unsettled else { return }
            if isAtMostOnce { offer.refusers = [] }
            if outcome != .refused(.unavailable) || !offer.refusers.isEmpty {
                source.backlog.sessions.note(offer, of: id.number, now: gateway.now)
            }
            switch outcome {
            case _ where !offer.refusers.isEmpty:
                source.backlog.insert(id.number, deadLetter)
                fetcher.add(source)
                if offer.isTaken { return stored(id, by: DeadLetterPublisher.bridge) }
            case .refused(.unavailable): publishAfterSync(id)
            case .stored, .refused: return stored(id, by: DeadLetterPublisher.bridge)
            case .unroutable:
                // The dead letter's target queues may have been deleted since it was routed.
                guard needsTarget, deadLetter.storedIn.isEmpty, deadLetter.pending.count == 1,
                    !deadLetter.awaitsTopologyChange, !source.backlog.isWaiting(id.number)
                else { break }
                if generation == gateway.node.topology.generation {
                    source.deadLetters[id.number]?.awaitsTopologyChange = true
                    source.backlog.noteUnroutable(id.number, keys: keys)
                } else {
                    publishAfterSync(id)
                }
            }
            recordAnswer(id, by: DeadLetterPublisher.bridge)
        }
    }

    /// Whether a dead letter can go to a queue without overtaking a blocked one.
    func isNext(_ number: UInt64, of source: DeadLetterSource, for queue: GroupID) -> Bool {
        // The topology may change shortly before the changes are announced.
        source.backlog.isEmpty
            || announcedGeneration == gateway.node.topology.generation && source.backlog.isNext(number, for: queue)
    }

    package func topologyChanged(_ changes: [TopologyChange]) {
        let topology = gateway.node.topology
        announcedGeneration = topology.generation
        for source in fetcher.sources { source.routes?.note(changes, in: topology, backlog: &source.backlog) }
    }

    var drainingOutboxCount: Int { outboxes.values.count { $0.isDraining } }

    func outbox(for queue: GroupID) -> DeadLetterOutbox {
        if let existing = outboxes[queue] { return existing }
        let outbox = DeadLetterOutbox(queue, publisher: self)
        outboxes[queue] = outbox
        return outbox
    }

    /// Routes a dead letter again after a metadata check, because the local metadata may lack a route.
    private func publishAfterSync(_ deadLetter: DeadLetterID) {
        let source = deadLetter.source
        source.deadLetters[deadLetter.number]?.open += 1
        source.awaitingSync.append(deadLetter.number)
        if source.awaitingSync.count == 1 { syncMetadata(of: source) }
    }

    /// Runs a metadata check for the waiting dead letters. Only one runs at a time, because answers can be reordered.
    private func syncMetadata(of source: DeadLetterSource) {
        let checkedNumbers = source.awaitingSync
        gateway.confirmMetadata { [self] isMetadataConfirmed in
            guard isCurrent(source) else { return }
            for number in checkedNumbers {
                if isMetadataConfirmed {
                    source.metadataChecked.append(number)
                } else {
                    let deadLetter = DeadLetterID(source: source, number: number)
                    noteUnknownRoute(deadLetter)
                    recordAnswer(deadLetter)
                }
            }
            source.awaitingSync.removeFirst(checkedNumbers.count)
            if !source.awaitingSync.isEmpty { syncMetadata(of: source) }
            scheduleRouting(source)
        }
    }

    /// Leaves an unreadable dead letter in its queue, because a node with a newer release may be able to read it.
    private func keepUnreadable(_ deadLetter: DeadLetterID, in queue: QueueRecord) {
        noteIncomplete(deadLetter)
        guard gateway.now >= nextUnreadableWarning else { return }
        nextUnreadableWarning = gateway.now + DeadLetterPublisher.warningInterval
        gateway.logger.error(
            "cannot read dead-lettered messages; they stay in their queue",
            metadata: ["queue": "\(queue.name)", "vhost": "\(queue.vhost)"])
    }

    private func logCycle(from queue: String, to target: String, vhost: String) {
        guard gateway.now >= nextCycleWarning else { return }
        nextCycleWarning = gateway.now + DeadLetterPublisher.warningInterval
        gateway.logger.warning(
            "dropping messages in a dead-letter cycle that has no consumer",
            metadata: ["queue": "\(queue)", "back_to": "\(target)", "vhost": "\(vhost)"])
    }

    private func recordTrace(_ step: TraceStep, of trace: String, at queue: QueueRecord) {
        gateway.tracing.journal.note(
            TraceRecord(
                trace: trace, at: gateway.node.instant, step: step, vhost: queue.vhost, queue: queue.name))
    }

    // MARK: Answers

    /// Records a target's answer, or the end of routing. After the last answer, the dead letter is settled or blocked.
    private func recordAnswer(_ deadLetter: DeadLetterID, by queue: GroupID? = nil) {
        let source = deadLetter.source
        guard var existing = deadLetter.unsettled else { return }
        precondition(existing.open > 0, "a letter gets one answer from each of its queues")
        invariant(
            queue.map { existing.pending.contains($0) } ?? true, "only a target that was sent the dead letter answers")
        invariant(
            existing.open >= existing.pending.count, "a dead letter is not settled while a target has yet to answer")
        existing.open -= 1
        existing.pending.removeAll { $0 == queue }
        source.deadLetters[deadLetter.number] = existing
        guard existing.open == 0 else { return }
        guard !existing.awaitsTopologyChange, !source.backlog.isWaiting(deadLetter.number) else {
            return source.block(deadLetter.number)
        }
        if !existing.storedIn.isEmpty {
            if existing.routed?.isDeadLetter ?? true { gateway.statistics.deadLetters.deadLettered += 1 }
        } else if !existing.countsAsRouted {
            gateway.statistics.deadLetters.unroutableDeadLetters += 1
        }
        existing.routed?.storeInHistoryQueues(existing.message, gateway.internalPublisher)
        source.settled(deadLetter.number)
        updatePause(source)
        source.handle.client.settle(
            source.session, consumer: DeadLetterSource.consumer, deadLetter.number...deadLetter.number)
        source.handle.markDirty()
    }

    func stored(_ deadLetter: DeadLetterID, by queue: GroupID) {
        deadLetter.source.deadLetters[deadLetter.number]?.storedIn.append(queue)
        if deadLetter.source.backlog.lastBlockingQueue == queue { deadLetter.source.backlog.lastBlockingQueue = nil }
        recordAnswer(deadLetter, by: queue)
    }

    /// Blocks a dead letter that `queue` cannot take now. It is fetched again when that queue's outbox has room.
    func postpone(_ deadLetter: DeadLetterID, for queue: GroupID) {
        guard let existing = deadLetter.unsettled else { return }
        // Its bytes stay counted until its other targets have answered, or their outboxes would be unbounded.
        deadLetter.source.backlog.wait(deadLetter.number, for: queue, existing)
        fetcher.add(deadLetter.source)
        recordAnswer(deadLetter, by: queue)
    }

    /// Blocks a dead letter that `queue` cannot take until the topology changes.
    func rejected(_ deadLetter: DeadLetterID, by queue: GroupID) {
        deadLetter.source.deadLetters[deadLetter.number]?.awaitsTopologyChange = true
        deadLetter.source.backlog.lastBlockingQueue = queue
        deadLetter.source.backlog.hasOversizedDeadLetter = true
        recordAnswer(deadLetter, by: queue)
    }

    private func noteIncomplete(_ deadLetter: DeadLetterID) {
        deadLetter.source.noteRouted(deadLetter.number, awaitsTopologyChange: true)
    }

    /// The dead letter may match any queue, so later dead letters wait until the next scan has routed it.
    private func noteUnknownRoute(_ deadLetter: DeadLetterID) {
        noteIncomplete(deadLetter)
        deadLetter.source.deadLetters[deadLetter.number]?.hasUnknownRoute = true
        deadLetter.source.backlog.scan.note(.anyQueue)
    }

    // MARK: Time

    /// Retries blocked dead letters, and releases idle sources, outboxes and targets.
    func tick(now: Instant) {
        guard !sources.isEmpty || !outboxes.isEmpty || !targets.isEmpty || !fetcher.sources.isEmpty else { return }
        announcedGeneration = gateway.node.topology.generation
        if now - lastSweep >= DeadLetterPublisher.sweepInterval { sweep(now: now) }
        for (_, outbox) in outboxes.sorted(by: { $0.key < $1.key }) { outbox.tick() }
        fetcher.run(for: self)
    }

    private func sweep(now: Instant) {
        lastSweep = now
        outboxes = outboxes.filter { !$0.value.isIdle(now) }
        for source in sources.values.sorted(by: { $0.handle.group < $1.handle.group }) where isCurrent(source) {
            updatePause(source)
            source.floor.readIfDue(from: source.handle, in: source.session)
            let isEmpty = source.deadLetters.isEmpty && source.backlog.isEmpty
            if isEmpty && now - source.lastUse >= PublishTargets.idleLimit { end(source) }
        }
        targets.endIdle(now: now)
    }

    /// Handles a dead letter whose queue no longer has a dead-letter exchange. The queue parks what the forwarder
    /// returns, and lets an operator edit it, so the forwarder first waits for the answers to its copies.
    private func endAfterAnswers(_ deadLetter: DeadLetterID) {
        let source = deadLetter.source
        guard source.deadLetters.values.contains(where: { !$0.pending.isEmpty }) else { return end(source) }
        guard deadLetter.unsettled?.pending.isEmpty == false else { return noteUnknownRoute(deadLetter) }
        source.noteRouted(deadLetter.number, awaitsTopologyChange: source.backlog.isWaiting(deadLetter.number))
    }

    /// Stops consuming the dead letters of a queue. Unsettled dead letters stay in that queue.
    func end(_ source: DeadLetterSource) {
        if isCurrent(source) { sources[source.handle.group] = nil }
        source.removeAll()
        precondition(bytes >= 0 && (bytes == 0 || !sources.isEmpty), "the bytes are those of the sources")
        source.handle.close(source.session)
    }
}

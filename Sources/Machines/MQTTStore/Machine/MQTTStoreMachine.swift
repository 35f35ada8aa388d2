import MQTT
package import Primitives

/// The replicated state of one virtual host's MQTT clients: sessions, shared subscriptions, wills and retained
/// messages. Message bodies stay in their log entries.
/// A connection's *stamp* is a timestamp that orders the connections of one client identifier; the highest wins.
package struct MQTTStoreMachine: Sendable {
    /// The most wills and session expiries that one entry handles, so that a lost node does not stall the others.
    private static let deadlinesPerEntry = 1_000

    package internal(set) var appliedIndex = LogIndex.zero
    package internal(set) var limits = MQTTStoreLimits()
    package internal(set) var gateways = GatewayTable()
    package internal(set) var queues = SessionQueues()
    package internal(set) var retained = RetainedMessages()
    /// The highest stamp of any connection.
    package internal(set) var lastStamp: UInt64 = 0
    /// The number of malformed batches and misdirected commands.
    package internal(set) var faults: UInt64 = 0
    var restoration = RestoreProgress()
    var sweep = ExpirySweep()
    var pendingWills = PendingWills()
    package var planted = BugSwitch()

    package init() {}

    package var time: WallTime { queues.time }
    package var rules: MQTTStoreRules { queues.rules }
    /// The work of the last entry in ``MQTTStoreWork`` units, without work that is bounded by the entry's size.
    package var work: Int { queues.work }

    package var nextTimeout: WallTime? {
        guard !queues.needsCleanUp, sweep.position == nil else { return time }
        func earlier(_ a: WallTime?, _ b: WallTime?) -> WallTime? { a.map { min($0, b ?? $0) } ?? b }
        return earlier(earlier(queues.sessions.nextDeadline, sweep.nextStart), nextEndOfAbandoned)
    }

    package var approximateSnapshotSize: Int {
        256 + queues.sessions.size + queues.subscriptionSize + 8 * (queues.rows + queues.abandoned.count)
            + StoredMessage.snapshotSize * queues.messages.count + retained.topicBytes + 8 * retained.count
            + PendingWills.snapshotSize * pendingWills.count
    }

    /// The bytes that may still be added before messages are refused; negative while the reserves are in use. Topic
    /// tree nodes are counted separately, because they take far more space in memory than in a snapshot.
    package var freeBytes: Int {
        rules.capacity - approximateSnapshotSize - 128 * (queues.index.nodeCount + retained.nodeCount)
            + min(queues.sessions.connectionSize, rules.connectionQuota)
    }

    // MARK: Entries

    /// Applies a committed entry. After a malformed part, every replica ignores the rest of the entry.
    package mutating func apply(_ entry: Entry, into effects: inout [MQTTStoreEffect]) {
        swap(&effects, &queues.effects)
        defer { swap(&effects, &queues.effects) }
        appliedIndex = entry.index
        queues.work = 0
        queues.time = max(time, WallTime(milliseconds: min(entry.header.timestamp.milliseconds, 1 << 60)))
        if entry.header.kind == .commands {
            do { try applyBatches(of: entry) } catch { faults += 1 }
        }
        let start = work
        for _ in 0..<MQTTStoreMachine.deadlinesPerEntry {
            guard work < start + MQTTStoreWork.limit, let session = queues.sessions.popDueSession(at: time) else {
                break
            }
            handleDeadline(of: session)
        }
        endAbandonedSessionsIfDue()
        // Sweep last, so that no message expires before `cleanUp` has returned it to its shared subscription.
        let limit = rules.splitsLongJobs ? start + rules.workPerStep : .max
        queues.cleanUp(until: limit)
        sweep.run(&queues, &retained, until: limit)
    }

    private mutating func applyBatches(of entry: Entry) throws(DecodingFailure) {
        let bodies = entry.bodies
        var offset = 0
        try entry.headers.decode { headers throws(DecodingFailure) in
            while !headers.isAtEnd {
                let batch = try MQTTStoreBatch(header: &headers, bodies: bodies, at: offset)
                let start = MessagePosition(index: entry.index, entrySize: entry.bytes.count, end: offset)
                offset += batch.commands.count
                if let sender = batch.sender {
                    recordIncarnation(sender.incarnation, of: sender.gateway.node)
                    guard gateways.admit(batch, from: sender) else { continue }
                    queues.effects.append(.applied(sender.gateway))
                }
                try apply(batch, from: start)
            }
        }
    }

    private mutating func apply(_ batch: MQTTStoreBatch, from start: MessagePosition) throws(DecodingFailure) {
        // A leader may split a batch, so the first commands of a retransmitted batch may already be applied.
        var duplicateCount = batch.sender.map { gateways[$0].applied + 1 - batch.firstSequence } ?? 0
        try batch.commands.decode { reader throws(DecodingFailure) in
            while !reader.isAtEnd {
                let command = try MQTTStoreCommand(decoding: &reader, in: batch.commands)
                guard duplicateCount == 0 else {
                    duplicateCount -= 1
                    continue
                }
                var position = start
                position.end += reader.offset
                if let gateway = batch.sender?.gateway {
                    gateways.record(apply(command, from: gateway, at: position), for: gateway)
                } else {
                    applyLeaderCommand(command, at: position)
                }
            }
        }
    }

    private mutating func applyLeaderCommand(_ command: MQTTStoreCommand, at position: MessagePosition) {
        switch command {
        case .nodeLost(let node): disconnectClients(of: node)
        case .nodeRestarted(let node, let incarnation): recordIncarnation(incarnation, of: node)
        case .relocate(let id, let message): queues.messages.relocate(id, length: message.bytes.count, to: position)
        case .upgrade(let new):
            guard rules.mayBeReplaced(by: new) else { break }
            if !rules.endsAbandonedSessions && new.endsAbandonedSessions && new.expiryLimit == nil {
                liftFormerDefaultLimit()
            }
            queues.rules = new
        case .diskAlarm: endAbandonedSessions(.diskAlarm)
        default: faults += 1
        }
    }

    private mutating func apply(
        _ command: MQTTStoreCommand, from gateway: GatewayID, at position: MessagePosition
    ) -> MQTTStoreOutcome {
        switch command {
        case .configure(let new): limits = new
        case .connect(let number, let request):
            guard let incarnation = gateways.incarnations[gateway.node] else { return .gone }
            return connect(
                ConnectionID(gateway: gateway, incarnation: incarnation, number: number), request, at: position)
        case .disconnect(let connection, let expiry, let publishesWill, let sentThrough):
            guard let session = session(of: connection, on: gateway) else { break }
            if let expiry { queues.sessions.update(session) { $0.expiry = expiry } }
            disconnect(session, publishesWill: publishesWill, sentThrough: sentThrough, reason: nil)
            if queues.sessions.read(session, { $0.expiry == 0 }) == true { endSession(session) }
        case .subscribe(let connection, let subscriptions):
            return session(of: connection, on: gateway).map { subscribe(subscriptions, for: $0) } ?? .gone
        case .unsubscribe(let connection, let filters):
            guard let session = session(of: connection, on: gateway) else { return .gone }
            for filter in filters { queues.unsubscribe(filter, for: session) }
        case .publish(let connection, let packetID, let checksum, let message):
            let session = session(of: connection, on: gateway)
            guard packetID == 0 else {
                return session.map { publishOnce(message, packetID, checksum, $0, position) } ?? .gone
            }
            if let message { return publish(message, from: session, at: position, isAtomic: false) }
        case .offer(let offer, let message):
            // A store that drops its overflow refuses nothing, so no earlier message can be overtaken.
            guard !limits.dropsOverflow || offer.recipient != MQTTOffer.everyone else {
                return publish(message, from: nil, at: position, isAtomic: false)
            }
            queues.offer = OfferRouting(offer, queues.openOffers)
            let outcome = publish(message, from: nil, at: position, isAtomic: false)
            let routing = queues.offer.take()
            // The first version's snapshot has no place for open offers.
            defer { if !rules.hasExtendedSnapshot { queues.openOffers = OpenOffers() } }
            return routing?.finish(&queues.openOffers) ?? outcome
        case .release(let connection, let packetID):
            guard let session = session(of: connection, on: gateway) else { return .gone }
            queues.sessions.update(session) { $0.incoming[packetID] = nil }
        case .received(let connection, let number):
            guard let session = session(of: connection, on: gateway) else { return .gone }
            queues.advance(number, of: session, to: .released)
        case .acknowledge(let connection, let number):
            let isWill = connection == MQTTStoreCommand.noConnection
            guard let session = isWill ? StoredSession.wills : session(of: connection, on: gateway) else { break }
            queues.advance(number, of: session, to: .done)
            if isWill { pendingWills.remove(number) }
        case .discard(let clientID, let stamp): return discard(clientID, stamp: stamp)
        case .clearRetained(let filter): return clearRetained(filter, below: nil, limit: .max)
        case .clearRetainedPart(let filter, let bound):
            return clearRetained(filter, below: bound, limit: rules.workPerStep)
        case .restore(let command): return restore(command, at: position)
        case .nodeLost, .nodeRestarted, .relocate, .upgrade, .diskAlarm: faults += 1
        }
        return .done
    }

    func session(of connection: UInt64, on gateway: GatewayID) -> UInt64? {
        gateways.records[gateway]?.sessions[connection]
    }

    // MARK: Connections

    private mutating func connect(
        _ connection: ConnectionID, _ request: SessionRequest, at position: MessagePosition
    ) -> MQTTStoreOutcome {
        guard session(of: connection.number, on: connection.gateway) == nil else { return .gone }
        var existingSession = queues.sessions.clients[request.clientID]
        if let stamp = existingSession.flatMap({ queues.sessions.read($0) { $0.stamp } }), stamp > request.stamp {
            return .superseded(stamp: stamp)
        }
        guard hasCapacity(for: request, isReturning: existingSession != nil) else { return .quotaExceeded }
        queues.charge(MQTTStoreWork.connection)
        if let number = existingSession {
            disconnect(number, publishesWill: true, sentThrough: nil, reason: .takenOver)
            queues.returnSharedMessages(of: number)
            handleDeadline(of: number)
            if request.cleanStart { endSession(number) }
            existingSession = queues.sessions.clients[request.clientID]
        }
        let number = existingSession ?? queues.sessions.add(StoredSession(clientID: request.clientID))
        invariant(queues.sessions[number]?.connection == nil, "a takeover closes the previous connection first")
        cancelWill(of: number)
        let will = request.will.map { will in
            StoredWill(
                message: queues.messages.add(will.message, at: position, time: time).id,
                topic: will.message.topic.compacted(), delay: will.delay, isEmpty: will.message.payload.isEmpty)
        }
        let now = time
        let forgetsPacketIDs = planted(.packetIdsForgotten)
        queues.sessions.update(number) { session in
            session.user = request.user
            session.expiry = request.expiry
            session.stamp = request.stamp
            session.connection = connection
            session.since = now
            session.will = will
            session.receiveMaximum = request.receiveMaximum
            if forgetsPacketIDs { session.incoming = [:] }
        }
        lastStamp = max(lastStamp, request.stamp)
        gateways.records[connection.gateway]?.sessions[connection.number] = number
        queues.effects.append(.opened(connection, session: number))
        queues.resumeShared(of: number)
        return .connected(connection: connection.number, isPresent: existingSession != nil)
    }

    private func hasCapacity(for request: SessionRequest, isReturning: Bool) -> Bool {
        // Always admit a returning client, because only consumers can drain a full store.
        if isReturning && request.will == nil { return true }
        if (isReturning || request.expiry == 0) && queues.sessions.connectionSize < rules.connectionQuota {
            // A published will leaves `connectionQuota`, but stays in the store while its queue is unavailable.
            let pendingWillBytes = pendingWills.count * (8 + StoredMessage.snapshotSize + PendingWills.snapshotSize)
            if pendingWillBytes < rules.willReserve { return true }
        }
        return freeBytes > -(isReturning ? rules.reserve : rules.sessionReserve)
    }

    /// Takes a session offline, if it has a connection.
    ///
    /// - Parameters:
    ///   - sentThrough: nil if the gateway has not reported which deliveries it sent.
    ///   - suspendsShared: false if the caller suspends its shared subscriptions.
    private mutating func disconnect(
        _ number: UInt64, publishesWill: Bool, sentThrough: UInt64?, reason: CloseReason?, suspendsShared: Bool = true
    ) {
        guard let connection = queues.sessions.read(number, { $0.connection }) ?? nil else { return }
        queues.charge(MQTTStoreWork.connection)
        let now = time
        queues.sessions.update(number) { session in
            let lastSentNumber = min(
                sentThrough ?? session.queue.first + DeliveryQueue.window - 1, session.queue.next - 1)
            session.queue.sentThrough = max(session.queue.sentThrough, lastSentNumber)
            session.connection = nil
            session.since = now
        }
        queues.sessions.noteOffline(number)
        if !publishesWill { cancelWill(of: number) }
        gateways.records[connection.gateway]?.sessions[connection.number] = nil
        queues.effects.append(.closed(connection, session: number, reason: reason))
        if suspendsShared { queues.suspendShared(of: number) }
        if queues.messages.expiringCount > 0 { sweep.schedule(for: time) }
    }

    private mutating func discard(_ clientID: Bytes, stamp: UInt64?) -> MQTTStoreOutcome {
        guard let number = queues.sessions.clients[clientID] else { return .notFound }
        if let sessionStamp = queues.sessions.read(number, { $0.stamp }), let stamp, sessionStamp > stamp {
            return .superseded(stamp: sessionStamp)
        }
        disconnect(number, publishesWill: true, sentThrough: nil, reason: stamp == nil ? .deleted : .takenOver)
        endSession(number)
        return .done
    }

    private mutating func disconnectClients(of node: NodeID) {
        let numbers = gateways.sessions(on: node)
        for number in numbers {
            disconnect(
                number, publishesWill: !planted(.willsLostWithNode), sentThrough: nil, reason: .nodeLost,
                suspendsShared: !rules.splitsLongJobs)
        }
        if rules.splitsLongJobs { queues.suspendShared(ofLost: numbers) }
    }

    /// Disconnects the clients of a node's earlier incarnations when a newer incarnation appears.
    private mutating func recordIncarnation(_ incarnation: Incarnation, of node: NodeID) {
        if let knownIncarnation = gateways.incarnations[node], knownIncarnation >= incarnation { return }
        disconnectClients(of: node)
        gateways.records = gateways.records.filter { $0.key.node != node }
        gateways.incarnations[node] = incarnation
    }

    /// Publishes the will of an offline session if it is due, and ends the session if it has expired.
    private mutating func handleDeadline(of number: UInt64) {
        guard let deadline = queues.sessions.read(number, { $0.deadline }) ?? nil, deadline <= time else { return }
        publishWill(of: number)
        if let expiry = queues.sessions.read(number, { $0.expiresAt }) ?? nil, expiry <= time { endSession(number) }
    }

    mutating func endSession(_ number: UInt64) {
        publishWill(of: number)
        queues.remove(number)
    }

    // MARK: Wills

    private mutating func cancelWill(of number: UInt64) {
        if let will = queues.sessions.update(number, { $0.will.take() }) ?? nil {
            queues.messages.release(will.message)
        }
    }

    private mutating func publishWill(of number: UInt64) {
        guard let will = queues.sessions.update(number, { $0.will.take() }) ?? nil,
            let message = queues.messages.restart(will.message, at: time)
        else { return }
        // An offer that ends this session limits only its own message's recipients.
        let offer = queues.offer.take()
        defer { queues.offer = offer }
        _ = distribute(message, topic: will.topic, isEmpty: will.isEmpty, from: number, isAtomic: false, isWill: true)
        if rules.tracksWillOwners, let delivery = queues.sessions.read(StoredSession.wills, { $0.queue.next }),
            let clientID = queues.sessions.read(number, { $0.clientID })
        {
            pendingWills.add(delivery, of: clientID)
        }
        queues.append(QueuedMessage(message), length: message.length, to: StoredSession.wills)
    }

    /// Whether a will of this client may still be on its way to clean sessions and queues.
    func hasPendingWill(of clientID: Bytes) -> Bool {
        pendingWills.mayContain(clientID, total: queues.sessions.read(StoredSession.wills) { $0.queue.unfinished } ?? 0)
    }

    // MARK: Subscribing

    /// Adds all subscriptions or none, and queues their retained messages.
    private mutating func subscribe(_ subscriptions: [MQTTSubscription], for number: UInt64) -> MQTTStoreOutcome {
        var replay = RetainedReplay()
        var size = 0
        let (queued, replayed) = queues.sessions.read(number) { ($0.queue.count, $0.queue.replayed) } ?? (0, 0)
        let freeSlots = min(
            limits.queuedMessages + limits.retainedMessages - queued, limits.totalQueuedMessages - queues.rows,
            freeBytes / 8
        )
        let limit = work + RetainedMessages.searchLimit
        for subscription in subscriptions {
            let isNew = queues.sessions.read(number) { $0.subscriptions[subscription.filter] == nil } ?? true
            if isNew { size += 16 + subscription.filter.count }
            guard !subscription.isShared, subscription.options.wantsRetained(isNew: isNew) else { continue }
            guard work <= limit else { return .quotaExceeded }
            let ids = retained.messages(matching: subscription.filter, work: &queues.work)
            replay.add(ids, for: subscription, in: queues)
            guard replay.items.count <= max(0, freeSlots) + replayed else { return .quotaExceeded }
        }
        let matchCount = replay.items.count
        let scanWork = queues.sessions.read(number) { replay.removeUnsent(in: $0.queue) }
        queues.charge(MQTTStoreWork.delivery * matchCount + (scanWork ?? 0))
        guard replay.items.count <= max(0, freeSlots), size == 0 || size <= freeBytes + rules.sessionReserve else {
            return .quotaExceeded
        }
        for subscription in subscriptions { queues.subscribe(subscription, for: number) }
        queues.append(replay, to: number)
        let last = matchCount == 0 ? nil : queues.sessions.read(number) { $0.queue.next - 1 }
        return .subscribed(filterVersion: queues.index.version, retainedThrough: last ?? 0)
    }

    // MARK: Publishing

    /// How many more rows publishers may add to all queues.
    var freeRows: Int { min(limits.totalQueuedMessages - queues.rows + queues.sessions.replayed, freeBytes / 8) }

    private mutating func publishOnce(
        _ message: MQTTMessage?, _ packetID: UInt16, _ checksum: UInt32, _ number: UInt64, _ position: MessagePosition
    ) -> MQTTStoreOutcome {
        // A restarted device may have lost its session state, and reuse the identifier for another message.
        if let received = queues.sessions.read(number, { $0.incoming[packetID] }) ?? nil, received.checksum == checksum
        {
            return .recorded(session: number, serial: received.serial)
        }
        guard freeBytes > -rules.reserve else { return .quotaExceeded }
        // Publish atomically: the client may resend a refused message, which would otherwise be duplicated.
        if let message, publish(message, from: number, at: position, isAtomic: true) == .quotaExceeded {
            return .quotaExceeded
        }
        let serial = queues.sessions.update(number) { session in
            session.lastSerial += 1
            session.incoming[packetID] = (session.lastSerial, checksum)
            return session.lastSerial
        }
        return .recorded(session: number, serial: serial ?? 0)
    }

    private mutating func publish(
        _ content: MQTTMessage, from session: UInt64?, at position: MessagePosition, isAtomic: Bool
    ) -> MQTTStoreOutcome {
        let message = queues.messages.add(content, at: position, time: time)
        defer { queues.messages.release(message.id) }
        return distribute(
            message, topic: content.topic, isEmpty: content.payload.isEmpty, from: session, isAtomic: isAtomic)
    }

    /// Queues a message for its subscribers, and retains it if it has the retain flag.
    private mutating func distribute(
        _ message: StoredMessage, topic: Bytes, isEmpty: Bool, from session: UInt64?, isAtomic: Bool,
        isWill: Bool = false
    ) -> MQTTStoreOutcome {
        let fits = !message.retain || isEmpty || mayRetain(message, on: topic)
        if message.retain { queues.charge(MQTTStoreWork.topic) }
        if !fits { queues.losses.overflowed += 1 }
        if !fits && (isWill || message.qos == .atMostOnce) {
            // The message will not be resent, so drop the outdated retained message (MQTT 5.0, section 3.3.1.3).
            if rules.dropsOutdatedRetained { retained.set(nil, on: topic, &queues.messages) }
            queues.effects.append(.notRetained(topic: topic))
        }
        guard fits || !isAtomic else { return .quotaExceeded }
        var recipients = queues.recipients(of: message, topic: topic, from: session, limits: limits, freeRows: freeRows)
        // A will ends no session, because the end of a session publishes its will, which could recurse without bound.
        if recipients.fullCount > 0, !isWill, endAbandonedSessions(blocking: recipients) {
            recipients = queues.recipients(of: message, topic: topic, from: session, limits: limits, freeRows: freeRows)
        }
        queues.losses.overflowed += UInt64(recipients.fullCount)
        let isRefused = recipients.fullCount > 0 && !limits.dropsOverflow
        if !(isRefused && isAtomic) { queues.append(message, to: recipients) }
        if message.retain && fits && !(isRefused && isAtomic) {
            retained.set(isEmpty ? nil : message, on: topic, &queues.messages)
        }
        if let expiry = message.expiresAt { sweep.schedule(for: expiry) }
        return isRefused || !fits ? .quotaExceeded : recipients.count == 0 ? .notFound : .done
    }

    func mayRetain(_ message: StoredMessage, on topic: Bytes) -> Bool {
        retained.hasCapacity(for: message.length, on: topic, limits, queues.messages)
            && (freeBytes > 0 || retained[topic] != nil)
    }

    /// - Parameter bound: where an earlier part has stopped; nil for the first part.
    private mutating func clearRetained(_ filter: Bytes, below bound: UInt64?, limit: Int) -> MQTTStoreOutcome {
        let part =
            if let bound {
                retained.remove(below: bound, matching: filter, &queues.messages, limit: limit)
            } else {
                retained.remove(matching: filter, &queues.messages, limit: limit)
            }
        queues.charge(part.work)
        return part.rest.map { .removedPart(count: part.removed, rest: $0) } ?? .removed(count: part.removed)
    }
}

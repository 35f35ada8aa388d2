import LogStore
import MQTTStore
import Primitives
import Replication
import Topology

/// The leader's role in an MQTT store: it proposes the gateways' commands, and sends them outcomes, deliveries and
/// query answers. Its state is dropped on a step-down, because a new leader can derive it from the state machine.
final class MQTTStoreLeader {
    /// The minimum time between two log lines about messages that were not retained.
    private static let reportInterval = Interval.seconds(60)
    /// The limit on the query steps for one gateway in one tick. A search for retained messages takes at least three.
    private static let queryStepsPerTick = 768

    private typealias Query = (attachment: GatewayAttachment, id: UInt64, query: MQTTStoreQuery)

    private unowned let mqttStore: HostedMQTTStore
    private let replica: ReplicaHandle
    private let host: MachineHost
    private let entryCache: MQTTStoreEntryCache
    private var compactor = LogCompactor()
    private var pacer = ProposalPacer()
    private let sender: DeliverySender
    /// Interrupts queries and deliveries. Applying entries has its own pause, so that neither starves the other.
    private var workPause = WorkPause()
    /// The work of queries that has not been charged to `workPause` yet.
    private var queryWork = 0
    /// The attached gateways, by ascending ID.
    private var attachments: [GatewayAttachment] = []
    /// The queries of this tick, which share one linearizable read, and those of earlier reads.
    private var newQueries: [Query] = []
    private var reads: [UInt64: [Query]] = [:]
    private var timerAt = Instant.distantFuture
    private var isServing = false
    /// Set once the rules of the newest version have been proposed or found in place.
    private var hasNewestRules = false
    private var hasProposedVersion2 = false
    /// Set until the next entry is applied, so that a log that does not advance gets no further such commands.
    private var hasProposedDiskAlarm = false
    private var nextReport = Instant.zero

    init(_ mqttStore: HostedMQTTStore) {
        self.mqttStore = mqttStore
        replica = mqttStore.replica
        host = mqttStore.service.host
        entryCache = MQTTStoreEntryCache(replica)
        sender = DeliverySender(mqttStore, entryCache)
    }

    private func attachment(of gateway: GatewayID) -> GatewayAttachment? { attachments.first { $0.gateway == gateway } }

    private func countGateways(of node: NodeID) {
        let nodeGateways = attachments.filter { $0.gateway.node == node }
        for sibling in nodeGateways { sibling.gatewaysOfNode = nodeGateways.count }
    }

    // MARK: Attachments

    func receive(_ requests: [MQTTStoreRequest], _ header: MQTTStoreFrameHeader) {
        var current = attachment(of: header.gateway.gateway)
        if case .attach(let answeredThrough, let filterVersion)? = requests.first {
            if let current {
                guard current.header.gateway != header.gateway || current.header.epoch < header.epoch else { return }
                remove(current)
            }
            let attachment = GatewayAttachment(header, of: replica.group, mqttStore.service)
            attachment.request = (answeredThrough, filterVersion)
            attachments.insert(attachment, at: attachments.partitioningIndex { $0.gateway > attachment.gateway })
            countGateways(of: attachment.gateway.node)
            if isServing { open(attachment) }
            return
        }
        if current?.header.gateway != header.gateway || current?.header.epoch != header.epoch { current = nil }
        guard let current else { return mqttStore.service.detach(header, from: replica.group) }
        guard current.isOpen, header.number == current.header.number + 1 else { return detach(current) }
        current.header.number = header.number
        for request in requests {
            switch request {
            case .attach: return detach(current)
            case .commands(let first, let answeredGateways, let commands):
                pacer.append(
                    MQTTStoreBatch(
                        from: header.gateway, firstSequence: first, answeredThrough: answeredGateways, commands))
            case .query(let id, let query): newQueries.append((current, id, query))
            case .diskAlarm: proposeDiskAlarm()
            }
        }
        proposeWaitingBatches()
        replica.setNeedsFlush()
    }

    private func proposeDiskAlarm() {
        guard !hasProposedDiskAlarm, mqttStore.machine.mayHaveAbandonedSessions(at: replica.time) else { return }
        hasProposedDiskAlarm = true
        propose(MQTTStoreBatch([.diskAlarm]))
    }

    /// Proposes the newest rules that all nodes support, with this node's limit on the expiry of sessions.
    private func proposeRules() {
        let workPerStep = mqttStore.service.workLimit
        let rules: MQTTStoreRules
        if host.topology.isEnabled(.mqttStore3) {
            hasNewestRules = true
            rules = .third(workPerStep: workPerStep, expiryLimit: host.configuration.mqttExpiryLimit)
        } else {
            guard !hasProposedVersion2, host.topology.hasReachedFloor else { return }
            hasProposedVersion2 = true
            rules = .second(workPerStep: workPerStep)
        }
        guard mqttStore.machine.rules.mayBeReplaced(by: rules) else { return }
        let batch = MQTTStoreBatch([.upgrade(rules)])
        replica.propose(upgrade: Proposal(headers: batch.header, bodies: batch.commands, commandCount: 1))
    }

    /// The first version's rules only replay stored entries.
    var mayPropose: Bool { hasNewestRules || hasProposedVersion2 || mqttStore.machine.rules.isVersion2 }

    private func proposeWaitingBatches() {
        if isServing && !hasNewestRules { proposeRules() }
        if !replica.hasUnapplied { pacer.noteApplied(work: 0, isIdle: true) }
        while let batch = pacer.next(for: mqttStore.machine, limit: mqttStore.service.workLimit) { propose(batch) }
    }

    private func propose(_ batch: MQTTStoreBatch) {
        replica.propose(Proposal(headers: batch.header, bodies: batch.commands, commandCount: 1))
    }

    func startServing() {
        isServing = true
        replica.setNeedsFlush()
        for attachment in attachments where !attachment.isBroken { open(attachment) }
        disconnectClientsOfLostNodes()
    }

    /// Completes a gateway's attach request, and sends it everything that it may have missed.
    private func open(_ attachment: GatewayAttachment) {
        guard let request = attachment.request.take() else { return }
        let machine = mqttStore.machine
        let record = machine.gateways[attachment.header.gateway]
        // If the gateway has outcomes that this replica has not applied, a newer leader exists.
        guard record.applied >= request.answeredThrough else { return detach(attachment) }
        if request.filterVersion != machine.queues.index.version {
            attachment.write(.filtersAreReplaced)
            for (filter, interest) in machine.queues.index.interests { attachment.write(.filter(filter, interest)) }
        }
        attachment.write(.filtersAreCurrent(version: machine.queues.index.version))
        attachment.reported = request.answeredThrough
        reportOutcomes(to: attachment)
        let connections = record.sessions.sorted { $0.key < $1.key }
        attachment.write(.attached(lastStamp: machine.lastStamp, connections: connections.map(\.key)))
        for (connection, session) in connections { sender.startDelivering(session, connection: connection, attachment) }
        if attachment.gateway == GatewayID(node: host.node, loop: 0) {
            sender.startDelivering(StoredSession.wills, connection: MQTTStoreCommand.noConnection, attachment)
        }
        replica.setNeedsFlush()
    }

    private func detach(_ attachment: GatewayAttachment) {
        remove(attachment)
        mqttStore.service.detach(attachment.header, from: replica.group)
    }

    private func remove(_ attachment: GatewayAttachment) {
        close(attachment)
        attachments.removeAll { $0 === attachment }
        countGateways(of: attachment.gateway.node)
    }

    private func close(_ attachment: GatewayAttachment) {
        attachment.isBroken = true
        attachment.ready = Ring()
        attachment.queries = Ring()
        attachment.search = nil
        sender.stopDeliveries(of: attachment)
        pacer.removeBatches(of: attachment.gateway)
    }

    func stepDown() {
        for attachment in attachments { detach(attachment) }
    }

    // MARK: Effects

    func perform(_ effects: [MQTTStoreEffect]) {
        pacer.noteApplied(work: mqttStore.machine.work, isIdle: !replica.hasUnapplied)
        if !pacer.isEmpty { replica.setNeedsFlush() }
        hasProposedDiskAlarm = false
        guard isServing, !effects.isEmpty else {
            // A leader's first entry can end sessions, and is applied before the leader serves.
            for case .endedAbandoned(let clientIDs, let messages, let shortage) in effects {
                reportEnded(clientIDs, messages: messages, shortage)
            }
            return
        }
        var haveFiltersChanged = false
        var answeredGateways: [GatewayID] = []
        for effect in effects {
            switch effect {
            case .applied(let gateway): if !answeredGateways.contains(gateway) { answeredGateways.append(gateway) }
            case .opened(let connection, let session):
                if let attachment = owner(of: connection) {
                    sender.startDelivering(session, connection: connection.number, attachment)
                }
                if !host.isUp(connection.gateway.node) { setTimer(host.now) }
            case .closed(let connection, let session, let reason):
                sender.stopDelivering(session)
                if let reason { owner(of: connection)?.write(.closed(connection: connection.number, reason)) }
            case .ready(let session): sender.schedule(session)
            case .notRetained(let topic): reportNotRetained(topic)
            case .endedAbandoned(let clientIDs, let messages, let shortage):
                reportEnded(clientIDs, messages: messages, shortage)
            case .filterChanged(let filter, let interest):
                haveFiltersChanged = true
                for attachment in attachments where attachment.isOpen { attachment.write(.filter(filter, interest)) }
            }
        }
        for attachment in attachments where attachment.isOpen {
            if haveFiltersChanged {
                attachment.write(.filtersAreCurrent(version: mqttStore.machine.queues.index.version))
            }
            if answeredGateways.contains(attachment.gateway) { reportOutcomes(to: attachment) }
        }
        replica.setNeedsFlush()
    }

    /// Returns the attachment that owns a connection. The incarnation must match, because a restarted gateway attaches
    /// before the MQTT store has closed the connections of its previous process.
    private func owner(of connection: ConnectionID) -> GatewayAttachment? {
        guard let attachment = attachment(of: connection.gateway), attachment.isOpen else { return nil }
        return connection.incarnation == attachment.header.gateway.incarnation ? attachment : nil
    }

    private func reportOutcomes(to attachment: GatewayAttachment) {
        let record = mqttStore.machine.gateways[attachment.header.gateway]
        let outcomes = record.outcomes
        let first = (0..<outcomes.count).partitioningIndex { outcomes[$0].sequence > attachment.reported }
        for position in first..<outcomes.count {
            let (sequence, outcome) = outcomes[position]
            if case .connected(let connection, isPresent: true) = outcome,
                let session = record.sessions[connection].flatMap({ mqttStore.machine.queues.sessions[$0] })
            {
                attachment.write(.resumed(connection: connection, session.sortedSubscriptions))
            }
            attachment.write(.outcome(sequence: sequence, outcome))
            attachment.reported = sequence
        }
        guard record.applied > attachment.reported else { return }
        attachment.write(.outcome(sequence: record.applied, .done))
        attachment.reported = record.applied
    }

    private var vhost: String { host.topology.queue(group: replica.group)?.vhost ?? "" }

    private func reportEnded(_ clientIDs: [Bytes], messages: UInt64, _ shortage: SpaceShortage) {
        // After a restart, a leader applies old entries again.
        guard replica.time.milliseconds <= mqttStore.machine.time.milliseconds + 60_000 else { return }
        let cause =
            switch shortage {
            case .sessionFull: "they are full"
            case .storeFull: "the MQTT store is full"
            case .diskAlarm: "a node has a disk alarm"
            }
        let names = clientIDs.prefix(10).map { "'\(String(decoding: $0[0..<min($0.count, 200)]))'" }
        let others = clientIDs.count > names.count ? " and \(clientIDs.count - names.count) more" : ""
        host.report(
            "ended MQTT sessions in virtual host '\(vhost)' that had been offline for a day, because \(cause): "
                + "\(names.joined(separator: ", "))\(others); waiting messages dropped: \(messages)",
            about: replica.group, isFault: false)
    }

    private func reportNotRetained(_ topic: Bytes) {
        guard host.now >= nextReport else { return }
        nextReport = host.now + MQTTStoreLeader.reportInterval
        let name = String(decoding: topic[0..<min(topic.count, 200)])
        host.report(
            "a will or QoS 0 message for '\(name)' in virtual host '\(vhost)' was not retained, because the MQTT store "
                + "has no room for it; see 'warren mqtt status' (logged at most once a minute)",
            about: replica.group, isFault: false)
    }

    // MARK: Queries

    func readConfirmed(_ id: UInt64) {
        for (attachment, id, query) in reads.removeValue(forKey: id) ?? [] where attachment.isOpen {
            attachment.queries.append((id, query))
        }
        replica.setNeedsFlush()
    }

    func readFailed(_ id: UInt64) {
        for query in reads.removeValue(forKey: id) ?? [] where query.attachment.isOpen { detach(query.attachment) }
    }

    private func answerQueries(of attachment: GatewayAttachment, quota: Int) {
        let limit = queryWork + quota
        for _ in 0..<MQTTStoreLeader.queryStepsPerTick {
            guard queryWork < limit, hasCapacity(attachment) else { return }
            if attachment.search?.search.isFinished == false {
                let work = attachment.search?.search.proceed(limit: limit - queryWork)
                queryWork += work ?? 0
            } else if let (id, search) = attachment.search.take() {
                respond(to: id, attachment) { $0.answer(search) }
            } else if let (id, query) = attachment.queries.popFirst() {
                if case .retained(let filters) = query, !filters.isEmpty {
                    attachment.search = (id, RetainedSearch(filters, in: mqttStore.machine))
                } else {
                    respond(to: id, attachment) { $0.answer(query) }
                }
            } else {
                return
            }
        }
    }

    /// - Parameter answer: returns nil if entries have to be read first, and is then called again.
    private func respond(
        to id: UInt64, _ attachment: GatewayAttachment, _ answer: @escaping (inout MQTTStoreReader) -> MQTTStoreAnswer?
    ) {
        guard attachment.isOpen else { return }
        var reader = MQTTStoreReader(mqttStore.machine, time: replica.time, content: entryCache.content) {
            [self] message in
            sender.isLarge(message) && attachment.cacheRetained(message.id) { entryCache.content(of: message) }
        }
        defer { queryWork += reader.work }
        guard let found = answer(&reader) else {
            return entryCache.read(reader.missing) { [unowned self] in respond(to: id, attachment, answer) }
        }
        attachment.write(.answer(id: id, found))
    }

    // MARK: Ticks

    private func hasCapacity(_ attachment: GatewayAttachment) -> Bool {
        attachment.sentBytes < host.configuration.tickBytesLimit
    }

    /// Returns whether work is left for the next tick.
    func flush() -> Bool {
        proposeWaitingBatches()
        if !newQueries.isEmpty {
            let id = host.nextRequestID()
            reads[id] = newQueries
            newQueries = []
            replica.beginRead(id: id)
        }
        var isWorkLeft = false
        var needsTimer = false
        // Give each gateway an equal quota of work, so that a busy one cannot starve the others.
        let quota = max(1, mqttStore.service.workLimit / max(1, attachments.count { $0.hasWork }))
        for attachment in attachments where attachment.isOpen {
            let node = attachment.gateway.node
            if !workPause.isPaused && (node == host.node || !host.isBackedUp(node)) {
                answerQueries(of: attachment, quota: quota)
                let limit = sender.work + quota
                while sender.work < limit, hasCapacity(attachment), let cursor = attachment.ready.popFirst() {
                    sender.deliver(cursor)
                }
                if attachment.hasWork { isWorkLeft = true }
            }
            attachment.endTick()
            if attachment.kept.needsTimer { needsTimer = true }
        }
        if let timer = workPause.charge(queryWork + sender.work, limit: mqttStore.service.workLimit, now: host.now) {
            mqttStore.service.timers.insert(replica.group, at: timer)
        }
        queryWork = 0
        sender.work = 0
        entryCache.start()
        if needsTimer || sender.needsTimer || entryCache.needsTimer || needsCompaction {
            setTimer(host.now + MQTTStoreEntryCache.pause)
        }
        return isWorkLeft && !workPause.isPaused
    }

    private var needsCompaction: Bool {
        isServing && LogCompactor.isDue(mqttStore.machine.queues.messages, mqttStore.service)
    }

    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) {
        entryCache.finish(id, result)
        if let batch = compactor.finish(id, result, mqttStore.machine.queues.messages, replica) {
            propose(batch)
            if needsCompaction { compactor.start(mqttStore.machine.queues.messages, replica) }
        }
        replica.setNeedsFlush()
    }

    private func setTimer(_ deadline: Instant) {
        guard deadline < timerAt else { return }
        timerAt = deadline
        mqttStore.service.timers.insert(replica.group, at: deadline)
    }

    func timerFired() {
        if workPause.isPaused {
            if let timer = workPause.timerFired(now: host.now) {
                mqttStore.service.timers.insert(replica.group, at: timer)
            }
            if !workPause.isPaused { replica.setNeedsFlush() }
        }
        guard timerAt <= host.now else { return }
        timerAt = .distantFuture
        sender.closeBlocked(now: host.now)
        entryCache.timerFired()
        if needsCompaction { compactor.start(mqttStore.machine.queues.messages, replica) }
        disconnectClientsOfLostNodes()
        replica.setNeedsFlush()
    }

    // MARK: Other nodes

    func peerChanged(_ peer: NodeID, _ change: PeerChange) {
        for attachment in attachments where attachment.gateway.node == peer {
            if change == .peerLinkLost { close(attachment) }
            if change == .returned && attachment.isBroken { detach(attachment) }
        }
        disconnectClientsOfLostNodes()
        replica.setNeedsFlush()
    }

    /// Disconnects the clients of nodes that have restarted or are lost, which publishes their wills.
    private func disconnectClientsOfLostNodes() {
        guard isServing else { return }
        let gateways = mqttStore.machine.gateways
        for node in gateways.nodesWithClients {
            if host.isUp(node) {
                guard let current = host.incarnation(of: node), current > gateways.incarnations[node] ?? current else {
                    continue
                }
                propose(MQTTStoreBatch([.nodeRestarted(node, current)]))
            } else if !host.hasEnded(node), let since = host.downSince(node),
                host.now < since + host.configuration.lossDelay
            {
                setTimer(since + host.configuration.lossDelay)
            } else {
                propose(MQTTStoreBatch([.nodeLost(node)]))
            }
        }
    }
}

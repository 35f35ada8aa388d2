import LogStore
import MQTT
import MQTTStore
import Primitives
import QuorumQueue
import Replication

/// What a store's replica does while it leads: it proposes the gateways' commands, and sends them outcomes, deliveries
/// and answers. Nothing in it outlives the leadership, because all of it follows from the state.
final class StoreLeader {
    /// The unfinished bytes of one session from which it is sent no more.
    private static let sessionWindow = 2 << 20
    /// The unfinished bytes of one gateway from which each of its sessions is sent one message at a time.
    private static let gatewayWindow = 64 << 20
    /// The queries of one gateway that are answered in one tick.
    private static let queriesPerTick = 256

    private typealias Query = (attachment: GatewayAttachment, id: UInt64, query: StoreQuery)

    private unowned let store: HostedStore
    private let replica: ReplicaHandle
    private let host: MachineHost
    private let entries: StoreEntryCache
    private var compactor = LogCompactor()
    private var pacer = ProposalPacer()
    /// The work of the queries that have been answered in this tick.
    private var queryWork = 0
    /// Ascending by gateway.
    private var attachments: [GatewayAttachment] = []
    /// By session.
    private var cursors: [UInt64: DeliveryCursor] = [:]
    /// The queries of this tick, which share one linearizable read, and those of earlier reads.
    private var newQueries: [Query] = []
    private var reads: [UInt64: [Query]] = [:]
    private var timerAt = Instant.distantFuture
    private var isServing = false

    init(_ store: HostedStore) {
        self.store = store
        replica = store.replica
        host = store.service.host
        entries = StoreEntryCache(replica)
    }

    private func attachment(of gateway: GatewayID) -> GatewayAttachment? { attachments.first { $0.gateway == gateway } }

    // MARK: Attachments

    func receive(_ requests: [StoreRequest], _ header: StoreFrameHeader) {
        var current = attachment(of: header.gateway.gateway)
        if case .attach(let answeredThrough, let filterVersion)? = requests.first {
            if let current {
                guard current.header.gateway != header.gateway || current.header.epoch < header.epoch else { return }
                remove(current)
            }
            let attachment = GatewayAttachment(header, of: replica.group, store.service)
            attachment.request = (answeredThrough, filterVersion)
            attachments.insert(attachment, at: attachments.partitioningIndex { $0.gateway > attachment.gateway })
            if isServing { open(attachment) }
            return
        }
        if current?.header.gateway != header.gateway || current?.header.epoch != header.epoch { current = nil }
        guard let current else { return store.service.detach(header, from: replica.group) }
        guard current.isOpen, header.number == current.header.number + 1 else { return detach(current) }
        current.header.number = header.number
        for request in requests {
            switch request {
            case .attach: return detach(current)
            case .commands(let first, let answered, let commands):
                pacer.append(
                    StoreBatch(from: header.gateway, firstSequence: first, answeredThrough: answered, commands))
            case .query(let id, let query): newQueries.append((current, id, query))
            }
        }
        proposeWaiting()
        replica.setNeedsFlush()
    }

    private func proposeWaiting() {
        if !replica.hasUnapplied { pacer.noteApplied(work: 0, isIdle: true) }
        while let batch = pacer.next(for: store.machine, limit: store.service.workLimit) { propose(batch) }
    }

    private func propose(_ batch: StoreBatch) {
        replica.propose(Proposal(headers: batch.header, bodies: batch.commands, commandCount: 1))
    }

    func startServing() {
        isServing = true
        for attachment in attachments where !attachment.isBroken { open(attachment) }
        reviewNodes()
    }

    /// Tells a gateway everything that it may have missed.
    private func open(_ attachment: GatewayAttachment) {
        guard let request = attachment.request.take() else { return }
        let machine = store.machine
        let record = machine.gateways[attachment.header.gateway]
        // The gateway has heard from a later leader.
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
        for (connection, session) in connections { follow(session, connection: connection, attachment) }
        if attachment.gateway == GatewayID(node: host.node, shard: 0) {
            follow(StoredSession.wills, connection: StoreCommand.noConnection, attachment)
        }
        replica.setNeedsFlush()
    }

    private func detach(_ attachment: GatewayAttachment) {
        remove(attachment)
        store.service.detach(attachment.header, from: replica.group)
    }

    private func remove(_ attachment: GatewayAttachment) {
        close(attachment)
        attachments.removeAll { $0 === attachment }
    }

    private func close(_ attachment: GatewayAttachment) {
        for (session, cursor) in cursors where cursor.attachment === attachment { unfollow(session) }
        pacer.removeBatches(of: attachment.gateway)
        (attachment.isBroken, attachment.ready, attachment.queries) = (true, Ring(), Ring())
    }

    func stepDown() {
        for attachment in attachments { detach(attachment) }
    }

    // MARK: Effects

    func perform(_ effects: [StoreEffect]) {
        pacer.noteApplied(work: store.machine.work, isIdle: !replica.hasUnapplied)
        if !pacer.isEmpty { replica.setNeedsFlush() }
        guard isServing, !effects.isEmpty else { return }
        var haveFiltersChanged = false
        var answered: [GatewayID] = []
        for effect in effects {
            switch effect {
            case .applied(let gateway): if !answered.contains(gateway) { answered.append(gateway) }
            case .opened(let connection, let session):
                if let attachment = owner(of: connection) { follow(session, connection: connection.number, attachment) }
                if !host.isUp(connection.gateway.node) { setTimer(host.now) }
            case .closed(let connection, let session, let reason):
                unfollow(session)
                if let reason { owner(of: connection)?.write(.closed(connection: connection.number, reason)) }
            case .ready(let session): if let cursor = cursors[session] { schedule(cursor) }
            case .filterChanged(let filter, let interest):
                haveFiltersChanged = true
                for attachment in attachments where attachment.isOpen { attachment.write(.filter(filter, interest)) }
            }
        }
        for attachment in attachments where attachment.isOpen {
            if haveFiltersChanged { attachment.write(.filtersAreCurrent(version: store.machine.queues.index.version)) }
            if answered.contains(attachment.gateway) { reportOutcomes(to: attachment) }
        }
        replica.setNeedsFlush()
    }

    /// A gateway's new process attaches before the store has ended the connections of its previous one.
    private func owner(of connection: ConnectionID) -> GatewayAttachment? {
        guard let attachment = attachment(of: connection.gateway), attachment.isOpen else { return nil }
        return connection.incarnation == attachment.header.gateway.incarnation ? attachment : nil
    }

    private func reportOutcomes(to attachment: GatewayAttachment) {
        let record = store.machine.gateways[attachment.header.gateway]
        let outcomes = record.outcomes
        let first = (0..<outcomes.count).partitioningIndex { outcomes[$0].sequence > attachment.reported }
        for position in first..<outcomes.count {
            let (sequence, outcome) = outcomes[position]
            if case .connected(let connection, isPresent: true) = outcome,
                let session = record.sessions[connection].flatMap({ store.machine.queues.sessions[$0] })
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

    // MARK: Deliveries

    private func follow(_ session: UInt64, connection: UInt64, _ attachment: GatewayAttachment) {
        unfollow(session)
        let cursor = DeliveryCursor(session: session, connection: connection, attachment)
        cursors[session] = cursor
        schedule(cursor)
    }

    private func unfollow(_ session: UInt64) {
        guard let cursor = cursors.removeValue(forKey: session) else { return }
        cursor.noteFinished(below: .max)
        cursor.hasEnded = true
    }

    private func schedule(_ cursor: DeliveryCursor) {
        guard !cursor.isScheduled else { return }
        cursor.isScheduled = true
        cursor.attachment.ready.append(cursor)
    }

    /// Sends a session's next messages, as far as its window allows and their entries are in memory.
    private func deliver(_ cursor: DeliveryCursor) {
        cursor.isScheduled = false
        guard !cursor.hasEnded, let queue = store.machine.queues.sessions.read(cursor.session, { $0.queue }) else {
            return
        }
        let (attachment, time) = (cursor.attachment, replica.time)
        cursor.noteFinished(below: queue.first)
        var hasSkipped = cursor.next < queue.first && cursor.next > 0
        cursor.next = max(cursor.next, queue.first)
        let end = min(queue.next, queue.first + DeliveryQueue.window)
        while cursor.next < end {
            guard let item = queue[cursor.next] else {
                cursor.noteSent(0)
                hasSkipped = true
                continue
            }
            let isFull =
                cursor.bytes >= StoreLeader.sessionWindow || attachment.unfinishedBytes >= StoreLeader.gatewayWindow
            guard cursor.bytes == 0 || !isFull else { break }
            let message = item.state == .waiting ? store.machine.queues.messages[item.message] : nil
            guard
                let position = message.map({ message in attachment.position(of: message.id) { content(message) } }) ?? 0
            else {
                awaitEntries(of: cursor, queue, below: end)
                break
            }
            let delivery = StoreDelivery(
                to: cursor.connection, number: cursor.next, item, position: position,
                isDuplicate: cursor.next <= queue.sentThrough, age: message?.age(at: time) ?? 0)
            attachment.write(.delivery(delivery))
            cursor.noteSent(message?.length ?? 0)
        }
        if hasSkipped { attachment.write(.progress(connection: cursor.connection, number: cursor.next - 1)) }
    }

    private func content(_ message: StoredMessage) -> MQTTMessage? {
        entries.entry(at: message.index).flatMap(message.content(in:))
    }

    private func awaitEntries(of cursor: DeliveryCursor, _ queue: DeliveryQueue, below end: UInt64) {
        var indices: [LogIndex] = []
        for number in cursor.next..<end {
            guard let item = queue[number], item.state == .waiting,
                let index = store.machine.queues.messages[item.message]?.index, index != indices.last
            else { continue }
            indices.append(index)
        }
        cursor.isScheduled = true
        // The delivery cannot wait for the flush, because the next read may evict its entry.
        entries.read(indices) { [unowned self] in deliver(cursor) }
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

    private func answer(_ id: UInt64, _ query: StoreQuery, _ attachment: GatewayAttachment) {
        guard attachment.isOpen else { return }
        var reader = StoreReader(store.machine, time: replica.time, content: content)
        defer { queryWork += reader.work }
        guard let answer = reader.answer(query) else {
            return entries.read(reader.missing) { [unowned self] in answer(id, query, attachment) }
        }
        attachment.write(.answer(id: id, answer))
    }

    // MARK: Ticks

    /// Returns whether work is left for the next tick.
    func flush() -> Bool {
        proposeWaiting()
        queryWork = 0
        if !newQueries.isEmpty {
            let id = host.nextRequestID()
            (reads[id], newQueries) = (newQueries, [])
            replica.beginRead(id: id)
        }
        var isWorkLeft = false
        for attachment in attachments where attachment.isOpen {
            let node = attachment.gateway.node
            var hasRoom: Bool { attachment.sentBytes < host.configuration.tickBytesLimit }
            if node == host.node || !host.isBackedUp(node) {
                // Each gateway gets one answer, however much work the others' have been.
                for count in 0..<StoreLeader.queriesPerTick where count == 0 || queryWork < StoreMachine.workLimit {
                    guard hasRoom, let (id, query) = attachment.queries.popFirst() else { break }
                    answer(id, query, attachment)
                }
                while hasRoom, let cursor = attachment.ready.popFirst() { deliver(cursor) }
                if !attachment.ready.isEmpty || !attachment.queries.isEmpty { isWorkLeft = true }
            }
            attachment.endTick()
        }
        entries.start()
        if entries.needsTimer || needsCompaction { setTimer(host.now + StoreEntryCache.pause) }
        return isWorkLeft
    }

    private var needsCompaction: Bool {
        isServing && LogCompactor.isDue(store.machine.queues.messages, store.service)
    }

    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) {
        entries.finish(id, result)
        if let batch = compactor.finish(id, result, store.machine.queues.messages, replica) {
            propose(batch)
            if needsCompaction { compactor.start(store.machine.queues.messages, replica) }
        }
        replica.setNeedsFlush()
    }

    private func setTimer(_ deadline: Instant) {
        guard deadline < timerAt else { return }
        timerAt = deadline
        store.service.timers.insert(replica.group, at: deadline)
    }

    func timerFired() {
        guard timerAt <= host.now else { return }
        timerAt = .distantFuture
        entries.timerFired()
        if needsCompaction { compactor.start(store.machine.queues.messages, replica) }
        reviewNodes()
        replica.setNeedsFlush()
    }

    // MARK: Other nodes

    func peerChanged(_ peer: NodeID, _ change: PeerChange) {
        for attachment in attachments where attachment.gateway.node == peer {
            if change == .linkLost { close(attachment) }
            if change == .returned && attachment.isBroken { detach(attachment) }
        }
        reviewNodes()
        replica.setNeedsFlush()
    }

    /// Disconnects the clients of nodes that have restarted or are lost, which publishes their wills.
    private func reviewNodes() {
        guard isServing else { return }
        let gateways = store.machine.gateways
        for node in gateways.nodesWithClients {
            if host.isUp(node) {
                guard let current = host.incarnation(of: node), current > gateways.incarnations[node] ?? current else {
                    continue
                }
                propose(StoreBatch([.nodeRestarted(node, current)]))
            } else if !host.hasEnded(node), let since = host.downSince(node),
                host.now < since + host.configuration.lossDelay
            {
                setTimer(since + host.configuration.lossDelay)
            } else {
                propose(StoreBatch([.nodeLost(node)]))
            }
        }
    }
}

import Gateway
import Logging
import MQTT
import MQTTStore
import NodeTypes
import Primitives
import Topology

/// One gateway's side of a virtual host's MQTT store. Each command takes effect once and in order, across peer link
/// failures and leader changes. The first command creates the store if there is none.
final class MQTTStoreClient {
    private enum AttachState {
        case detached
        case attaching(NodeID)
        case attached(NodeID)

        var node: NodeID? {
            switch self {
            case .detached: nil
            case .attaching(let node), .attached(let node): node
            }
        }
    }

    private struct Query {
        let query: MQTTStoreQuery
        /// The query is sent once the commands up to this number have been applied.
        let after: UInt64
        let done: (MQTTStoreAnswer) -> Void
    }

    /// The epoch, and the number of its last frame in each direction.
    private struct FrameNumbers {
        var epoch: UInt64 = 0
        var sent: UInt64 = 0
        var received: UInt64 = 0
    }

    /// The last command that was submitted, the last in a closed batch, and the last that was answered.
    private struct CommandNumbers {
        var last: UInt64 = 0
        var closed: UInt64 = 0
        var answered: UInt64 = 0
    }

    private struct PendingBytes {
        var open = 0
        var closed = 0
        var queries = 0
    }

    /// The number of unanswered bytes at which publishers have to wait.
    private static let window = 8 << 20
    private static let batchSize = 256 << 10
    /// The memory that an unanswered command or query takes besides its bytes.
    private static let overhead = 128
    private static let attachTimeout = Interval.milliseconds(500)

    private unowned let host: VirtualHostRouter
    private unowned let gateway: GatewayLoop
    private(set) var group: GroupID?
    private var isCreating = false
    private var attachState = AttachState.detached
    private var stateChangedAt = Instant.zero
    /// The redirections since the last tick. Two nodes may name each other as the leader for a moment.
    private var redirections = 0
    private var frames = FrameNumbers()

    private var open = ByteWriter()
    /// The closed, unanswered batches. The first `transmittedBatchCount` have been sent in this epoch.
    private var batches = Ring<(sequences: ClosedRange<UInt64>, commands: Bytes, weight: Int)>()
    private var transmittedBatchCount = 0
    private var sequence = CommandNumbers()
    private var weight = PendingBytes()
    private var completions = Ring<(sequence: UInt64, done: (MQTTStoreOutcome) -> Void)>()
    private var queries: [UInt64: Query] = [:]
    private var unsentQueries = Ring<UInt64>()
    /// The large messages that the leader refers to by ID in this epoch. All receiving sessions share one copy.
    private var cachedMessages: [UInt64: MQTTMessage] = [:]
    /// The last command that retains a message, and the last that ends a connection.
    private(set) var lastRetained: UInt64 = 0
    private(set) var lastDisconnect: UInt64 = 0

    var freshness = FilterFreshness()

    init(_ host: VirtualHostRouter, _ gateway: GatewayLoop) {
        self.host = host
        self.gateway = gateway
    }

    /// Whether the store exists or is being created.
    var isInUse: Bool { group != nil || sequence.last > 0 }
    var isAttached: Bool { if case .attached = attachState { true } else { false } }
    private var hasUnsent: Bool { transmittedBatchCount < batches.count || !unsentQueries.isEmpty }
    var isCongested: Bool { weight.open + weight.closed + weight.queries > MQTTStoreClient.window }

    /// Whether the store may have subscriptions that this gateway does not know.
    var mayHaveOtherFilters: Bool {
        !freshness.isCurrent(for: group)
            || (group != nil && (!isAttached || host.router.hasUnreachableNode || host.router.wasProcessPaused))
    }

    /// Marks the filters as stale until the leader has answered a read, which arrives after all earlier filter changes.
    func invalidateFilters() {
        guard group != nil else { return }
        freshness.invalidate()
        if freshness.invalidations == freshness.revalidated + 1 { revalidateFilters() }
    }

    private func revalidateFilters() {
        let invalidations = freshness.invalidations
        ask(.hasSession(clientID: Bytes())) { [self] _ in
            freshness.revalidated = invalidations
            if freshness.invalidations > invalidations { revalidateFilters() }
        }
    }

    func hasApplied(_ command: UInt64) -> Bool { command <= sequence.answered || command > sequence.last }

    // MARK: Commands and queries

    /// - Parameters:
    ///   - holding: the bytes that `done` keeps in memory.
    ///   - done: never called synchronously.
    func submit(_ command: MQTTStoreCommand, holding: Int = 0, _ done: ((MQTTStoreOutcome) -> Void)? = nil) {
        if sequence.last == 0 { append(.configure(MQTTStoreLimits(gateway.configuration.mqtt)), weight: 0) }
        append(command, weight: done == nil ? 0 : MQTTStoreClient.overhead + holding)
        if let done { completions.append((sequence.last, done)) }
        switch command {
        case .publish(_, _, _, let message?) where message.retain: lastRetained = sequence.last
        case .disconnect: lastDisconnect = sequence.last
        default: break
        }
        host.markDirty()
    }

    private func append(_ command: MQTTStoreCommand, weight extra: Int) {
        let before = open.count
        command.encode(into: &open)
        sequence.last += 1
        weight.open += open.count - before + extra
        if open.count >= MQTTStoreClient.batchSize { closeBatch() }
    }

    private func closeBatch() {
        guard sequence.closed < sequence.last else { return }
        precondition(batches.last?.sequences.upperBound ?? sequence.answered == sequence.closed, "a batch is lost")
        precondition(!batches.isEmpty || weight.closed == 0, "answered batches are still counted")
        batches.append((sequence.closed + 1...sequence.last, open.take(), weight.open))
        sequence.closed = sequence.last
        weight.closed += weight.open
        weight.open = 0
    }

    /// Reads the store after this gateway's earlier commands. `done` is called at once if there is no store.
    func ask(_ query: MQTTStoreQuery, _ done: @escaping (MQTTStoreAnswer) -> Void) {
        guard isInUse else { return done(.noStore) }
        let id = host.router.nextEpoch()
        queries[id] = Query(query: query, after: sequence.last, done: done)
        unsentQueries.append(id)
        weight.queries += MQTTStoreClient.overhead + query.size
        host.markDirty()
    }

    func flush() {
        guard group != nil else { return create() }
        guard case .attached(let leader) = attachState else { return }
        closeBatch()
        precondition(transmittedBatchCount <= batches.count, "more batches transmitted than kept")
        guard hasUnsent, gateway.lease.admitsCommands() else { return }
        var requests: [MQTTStoreRequest] = []
        var size = 0
        while let id = unsentQueries.first, queries[id]?.after ?? 0 <= sequence.answered {
            unsentQueries.popFirst()
            guard let query = queries[id]?.query else { continue }
            requests.append(.query(id: id, query))
            size += MQTTStoreClient.overhead + query.size
            guard size >= MQTTStoreClient.batchSize else { continue }
            send(requests, to: leader, size: size)
            requests = []
            size = 0
        }
        while transmittedBatchCount < batches.count {
            let batch = batches[transmittedBatchCount]
            transmittedBatchCount += 1
            requests.append(
                .commands(
                    firstSequence: batch.sequences.lowerBound, answeredThrough: sequence.answered, batch.commands))
            send(requests, to: leader, size: batch.commands.count)
            requests = []
        }
        if !requests.isEmpty { send(requests, to: leader, size: 0) }
    }

    private func send(_ requests: [MQTTStoreRequest], to leader: NodeID, size: Int) {
        guard let group else { return }
        frames.sent += 1
        var frame = ByteWriter(capacity: 128 + size)
        frame.write(GatewayPayload.toMachine.rawValue)
        frame.writeVarint(group.rawValue)
        MQTTStoreFrameHeader(sender, epoch: frames.epoch, number: frames.sent).encode(into: &frame)
        for request in requests { request.encode(into: &frame) }
        gateway.node.sendToGateway(GatewayID(node: leader, loop: 0), frame.take())
    }

    private var sender: MQTTStoreBatch.Sender { MQTTStoreBatch.Sender(gateway.id, gateway.node.incarnation) }

    // MARK: Events

    /// - Parameter frame: a payload without its first byte and its group.
    func receive(_ frame: Bytes, from node: NodeID) throws(DecodingFailure) {
        try frame.decode { reader throws(DecodingFailure) in
            let header = try MQTTStoreFrameHeader(decoding: &reader)
            guard header.gateway == sender, header.epoch == frames.epoch, attachState.node == node else { return }
            guard header.number == 0 || header.number == frames.received + 1 else { return attach(to: node) }
            frames.received = header.number
            var messages: [MQTTMessage] = []
            while !reader.isAtEnd && header.epoch == frames.epoch {
                handle(try MQTTStoreEvent(decoding: &reader, in: frame), from: node, &messages)
            }
        }
    }

    private func handle(_ event: MQTTStoreEvent, from node: NodeID, _ messages: inout [MQTTMessage]) {
        switch event {
        case .detached(let hint):
            setAttachState(.detached)
            redirections += 1
            if let hint, hint != node, redirections <= 3 { attach(to: hint) }
        case .attached(let lastStamp, let connections):
            setAttachState(.attached(node))
            host.router.observe(stamp: lastStamp)
            host.closeStoredSessions(except: Set(connections), .nodeLost)
            host.markDirty()
        case .filtersAreReplaced:
            freshness.known = 0
            host.interests.removeStoreInterests()
        case .filter(let filter, let interest):
            // Reset the version, so that a leader that takes over before `filtersAreCurrent` sends all filters again.
            freshness.known = 0
            host.interests.setStoreInterest(interest, in: filter)
        case .filtersAreCurrent(let version): freshness.known = version
        case .resumed(let connection, let subscriptions): host.storedSessions[connection]?.resume(subscriptions)
        case .outcome(let sequence, let outcome): complete(through: sequence, outcome)
        case .closed(let connection, let reason): host.storedSessions[connection]?.closedByStore(reason)
        case .message(let message): messages.append(message.compacted())
        case .delivery(let delivery):
            let position = Int(delivery.item.message)
            host.deliver(
                delivery, delivery.item.state == .waiting && position < messages.count ? messages[position] : nil)
        case .progress(let connection, let number): host.storedSessions[connection]?.outbox.skip(through: number)
        case .answer(let id, let answer):
            guard let answer = resolved(answer) else { return attach(to: node) }
            guard let pendingQuery = queries.removeValue(forKey: id) else { break }
            weight.queries -= MQTTStoreClient.overhead + pendingQuery.query.size
            pendingQuery.done(answer)
        case .keep(let id, let message): cachedMessages[id] = message.compacted()
        case .kept(let id):
            guard let message = cachedMessages[id] else { return attach(to: node) }
            messages.append(message)
        case .forget(let id): cachedMessages[id] = nil
        }
    }

    /// Returns nil if the answer refers to a message that this gateway does not keep.
    private func resolved(_ answer: MQTTStoreAnswer) -> MQTTStoreAnswer? {
        switch answer {
        case .retained(let matches, var page): page.resolve(with: cachedMessages) ? .retained(matches, page) : nil
        case .messages(var page): page.resolve(with: cachedMessages) ? .messages(page) : nil
        default: answer
        }
    }

    private func complete(through last: UInt64, _ outcome: MQTTStoreOutcome) {
        guard last > sequence.answered, last <= sequence.closed else { return }
        sequence.answered = last
        while let first = batches.first, first.sequences.upperBound <= last {
            batches.popFirst()
            transmittedBatchCount = max(0, transmittedBatchCount - 1)
            weight.closed -= first.weight
        }
        while let first = completions.first, first.sequence <= last {
            completions.popFirst()
            first.done(first.sequence == last ? outcome : .done)
        }
        if !unsentQueries.isEmpty { host.markDirty() }
        host.router.mesh.recheckHeldAcks()
    }

    // MARK: The leader

    private func setAttachState(_ new: AttachState) {
        attachState = new
        stateChangedAt = gateway.now
        guard !isAttached else { return }
        cachedMessages = [:]
        host.wills.detached()
    }

    private func attach(to node: NodeID) {
        guard group != nil, gateway.node.isUp(node) else { return setAttachState(.detached) }
        setAttachState(.attaching(node))
        frames = FrameNumbers(epoch: host.router.nextEpoch())
        transmittedBatchCount = 0
        unsentQueries = Ring()
        for id in queries.keys.sorted() { unsentQueries.append(id) }
        send([.attach(answeredThrough: sequence.answered, filterVersion: freshness.known)], to: node, size: 0)
    }

    private func findLeader() {
        setAttachState(.detached)
        if let leader = group.flatMap({ gateway.node.leader(of: $0).node }) { attach(to: leader) }
    }

    /// - Parameter term: zero if the node is only a member that may know the leader.
    func leaderChanged(to node: NodeID?, term: Term) {
        guard let node, attachState.node == nil || (attachState.node != node && term != .zero) else { return }
        attach(to: node)
    }

    func peerLinkChanged(_ node: NodeID) { if attachState.node == node || attachState.node == nil { findLeader() } }

    func tick() {
        redirections = 0
        switch attachState {
        case .detached where group != nil: findLeader()
        // The request may have been sent while there was no peer link.
        case .attaching where frames.received == 0 && gateway.now - stateChangedAt > MQTTStoreClient.attachTimeout:
            findLeader()
        case .detached: create()
        case .attached(let leader):
            // The node's lease may have been renewed.
            if hasUnsent { host.markDirty() }
            if leader == gateway.id.node && gateway.id.loop == 0 && hasDiskAlarm {
                send([.diskAlarm], to: leader, size: 0)
            }
        case .attaching: break
        }
    }

    /// Whether a node with a replica of the store has a disk alarm. Only the main loop knows that.
    private var hasDiskAlarm: Bool {
        let members = group.flatMap { gateway.node.topology.queue(group: $0)?.members } ?? []
        return members.contains { gateway.alarms.resources(of: $0)?.alarms.contains(.disk) == true }
    }

    // MARK: Creation and deletion

    private func create() {
        guard sequence.last > 0, !isCreating else { return }
        isCreating = true
        let declaration = QueueDeclaration(
            vhost: host.name, name: QueueRecord.mqttStoreName, durable: true, autoDelete: false,
            placement: gateway.declarer.placeQuorumQueue(
                size: gateway.configuration.queueDefaults.groupSize, isBalanced: false))
        gateway.node.propose(.declareQueue(declaration)) { [self, host] result in
            isCreating = false
            guard group == nil, case .success(let outcome) = result else { return }
            switch outcome {
            case .invalid(let reason):
                gateway.logger.warning("cannot create the MQTT store: \(reason)", metadata: ["vhost": "\(host.name)"])
                fail(.quotaExceeded)
            case .notFound: fail(.gone)
            // The next tick tries again.
            default: break
            }
        }
    }

    /// Follows the store's record in the metadata.
    func follow(_ current: GroupID?) {
        guard current != group else { return }
        if let deleted = group.take() {
            freshness.storeWasDeleted(deleted)
            setAttachState(.detached)
            host.interests.removeStoreInterests()
            host.closeStoredSessions(except: nil, .deleted)
            fail(.gone)
        }
        group = current
        if current != nil { findLeader() }
    }

    /// Fails all pending commands and queries because the store does not exist, and restarts the numbering at 1.
    private func fail(_ outcome: MQTTStoreOutcome) {
        let commands = completions
        let reads = queries.sorted { $0.key < $1.key }
        open = ByteWriter()
        batches = Ring()
        completions = Ring()
        queries = [:]
        unsentQueries = Ring()
        sequence = CommandNumbers()
        weight = PendingBytes()
        transmittedBatchCount = 0
        lastRetained = 0
        lastDisconnect = 0
        for command in commands { command.done(outcome) }
        for read in reads { read.value.done(.noStore) }
    }
}

extension MQTTStoreLimits {
    fileprivate init(_ options: MQTTOptions) {
        self.init()
        queuedMessages = options.maxQueuedMessages
        totalQueuedMessages = options.maxTotalQueuedMessages
        retainedMessages = options.maxRetainedMessages
        retainedBytes = options.maxRetainedBytes
        dropsOverflow = options.dropsOverflow
    }
}

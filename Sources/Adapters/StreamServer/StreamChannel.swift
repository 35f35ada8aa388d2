import Gateway
import Primitives
import StreamLog
import Topology

/// The calls that a `StreamChannel` makes to its adapter. No call is made per message.
protocol StreamAdapter: AnyObject {
    /// The entries with these publishing IDs are on disk at a majority, or were duplicates of entries that are.
    func confirm(_ ids: [ClosedRange<UInt64>], of publisher: UInt8)
    /// Writes a chunk in the format `amqp10`. It is called only from `StreamChannel.flush`.
    ///
    /// - Parameter newestChunk: the first offset of the stream's newest chunk, as far as it is known.
    func deliver(_ chunk: StreamChunk, to subscription: UInt8, newestChunk: UInt64)
    /// Tells a member of a group to start or stop reading. The adapter passes the client's answer to
    /// `ChunkSubscription.activityAcknowledged`.
    func activityChanged(of subscription: UInt8, isActive: Bool)
    /// The channel's publishers and subscriptions of a stream have been removed. Their unconfirmed messages may or may
    /// not have been stored.
    func streamEnded(_ name: String, reason: String)
}

/// The publishers and subscriptions of one stream protocol client.
///
/// The adapter runs one operation at a time for each stream, and calls `sendBatches` before each so that it follows
/// earlier publishes.
final class StreamChannel: ChannelStreams {
    /// The bytes of chunks that one connection may read in one tick of its event loop.
    private static let deliveryBudget = 2 << 20
    /// A subscription keeps its properties, and tests every chunk against the filter values among them.
    private static let maxProperties = 1_024
    private static let maxPropertyBytes = 64 << 10

    let channel: GatewayChannel
    /// Nil once the channel has ended.
    private(set) var adapter: (any StreamAdapter)?
    private(set) var publishers: [UInt8: StreamPublisher] = [:]
    private(set) var subscriptions: [UInt8: ChunkSubscription] = [:]
    var traffic = MessageTraffic()

    private var writers: [GroupID: StreamWriter] = [:]
    private var batchingPublishers: [StreamPublisher] = []
    /// Subscriptions that may have both credit and chunks, in the order of their turns.
    private var readySubscriptions = Ring<ChunkSubscription>()
    private var holdsReading = false
    private var isWriteCheckScheduled = false

    init(_ channel: GatewayChannel, adapter: any StreamAdapter) {
        self.channel = channel
        self.adapter = adapter
        channel.streams = self
    }

    func operations(while isAwaited: @escaping () -> Bool) -> Operations {
        Operations(on: channel) { [channel] in !channel.hasEnded && isAwaited() }
    }

    private var outages: StreamOutages { channel.gateway.streams.outages }

    func reasonToGiveUp(onRequestTo name: String?, since start: Instant) -> Refusal? {
        let waited = channel.gateway.now - start
        if waited > channel.gateway.configuration.operationTimeout {
            return .unavailable("there was no answer in time")
        }
        guard let stream = name.flatMap({ channel.access.topology.queue($0, vhost: channel.access.vhost) }),
            waited >= StreamOutages.probeDelay, operations(while: { true }).hasStreamLog(stream)
        else { return nil }
        outages.probe(stream.group)
        return outages.isUnavailable(stream) ? .outage(of: stream) : nil
    }

    /// Refuses a stream that has had no leader for a few seconds.
    func checkAvailable(_ stream: QueueRecord) throws(Refusal) {
        if outages.isUnavailable(stream) || writers[stream.group]?.session.ignoresBackPressure == true {
            throw .outage(of: stream)
        }
    }

    func writer(for stream: QueueRecord) -> StreamWriter {
        if let existing = writers[stream.group] { return existing }
        let writer = StreamWriter(stream, on: self)
        writers[stream.group] = writer
        return writer
    }

    func forgetWriter(of stream: QueueRecord) {
        writers[stream.group] = nil
        checkMemory()
    }

    // MARK: Publishing

    /// Adds a publisher, if the user may write to the stream. An empty reference turns deduplication off.
    func declarePublisher(
        _ id: UInt8, reference: String, stream name: String, _ operations: Operations,
        _ answer: @escaping Operations.Answer<Void>
    ) {
        operations.withStream(name, .write, answer) { [self] stream throws(Refusal) in
            try checkAvailable(stream)
            guard reference.utf8.count <= StreamCommand.nameLimit else {
                throw .invalid("a publisher's reference must not be longer than \(StreamCommand.nameLimit) bytes")
            }
            guard publishers[id] == nil else { throw .conflict("publisher \(id) already exists") }
            let isTaken = publishers.values.contains {
                $0.stream.group == stream.group && $0.reference.hasSameBytes(as: reference)
            }
            guard reference.isEmpty || !isTaken else { throw .conflict("the reference '\(reference)' is in use") }
            publishers[id] = StreamPublisher(id, reference: reference, to: stream, on: self)
            scheduleWriteCheck()
            answer(.success(()))
        }
    }

    /// A login backend does not announce a revoked permission, so it is asked again when its answer has expired.
    private func scheduleWriteCheck() {
        guard channel.connection.principal.authorization != nil, !publishers.isEmpty, !isWriteCheckScheduled else {
            return
        }
        isWriteCheckScheduled = true
        channel.gateway.node.schedule(after: Authorization.recheckInterval) { [weak self] in
            self?.checkWritePermissions()
        }
    }

    private func checkWritePermissions() {
        isWriteCheckScheduled = false
        guard !channel.hasEnded else { return }
        let access = channel.access
        let streams = publishers.values.map(\.stream).sorted { $0.group < $1.group }
        access.whenDecided({ try? access.check([.write], queues: streams.map(\.name)) }) { [self] in
            guard !channel.hasEnded else { return }
            for stream in streams {
                switch access.decision(.write, .queue, stream.name) {
                case .allowed: break
                case .denied: end(stream, reason: "the user's permission was revoked")
                case .unavailable: end(stream, reason: "the login backend is unavailable")
                }
            }
            scheduleWriteCheck()
        }
    }

    func whenConfirmed(_ publisher: StreamPublisher, _ done: @escaping () -> Void) {
        publisher.sendBatch()
        if outages.isUnavailable(publisher.stream) { return done() }
        writer(for: publisher.stream).session.whenCommitted(done)
    }

    /// Removes a publisher, so that the client can use its ID again. It gets no further confirms.
    func remove(_ publisher: StreamPublisher) {
        publisher.end()
        if publishers[publisher.id] === publisher { publishers[publisher.id] = nil }
    }

    /// Whether a publisher's stream has a replica on an alarmed node, which then blocks the connection's publishes.
    func hitsAlarm(publisher id: UInt8) -> Bool {
        channel.connection.hitsAlarm(at: publishers[id].map { [$0.stream.group] } ?? [])
    }

    func beganBatch(_ publisher: StreamPublisher) {
        if let alarm = channel.gateway.alarms.reason { channel.connection.blockForAlarm(alarm, size: 0) }
        if batchingPublishers.last !== publisher { batchingPublishers.append(publisher) }
        channel.connection.markDirty()
    }

    func sendBatches() {
        for publisher in batchingPublishers { publisher.sendBatch() }
        batchingPublishers.removeAll(keepingCapacity: true)
    }

    /// Pauses reading while the event loop has too many unconfirmed bytes and this connection contributes to them.
    func checkMemory() {
        let isOverBudget =
            channel.gateway.largeBodies.isFull
            && writers.values.reduce(0) { $0 + $1.activeBytes } >= LargeBodies.minSize
        guard isOverBudget != holdsReading else { return }
        holdsReading = isOverBudget
        if isOverBudget { channel.connection.holdReading() } else { channel.connection.releaseReading() }
        channel.connection.wake()
    }

    // MARK: Reading

    /// Adds a subscription whose ID is not in use, if the user may read the stream.
    func subscribe(
        _ request: ChunkSubscription.Request, _ operations: Operations, _ answer: @escaping Operations.Answer<Void>
    ) {
        operations.withStream(request.stream, .read, answer) { [self] stream throws(Refusal) in
            try checkAvailable(stream)
            try checkSubscriptionLimit()
            let properties = request.properties
            guard properties.count <= Self.maxProperties,
                properties.reduce(0, { $0 + $1.name.utf8.count + $1.value.utf8.count }) <= Self.maxPropertyBytes
            else {
                throw .invalid(
                    "a subscription can have \(Self.maxProperties) properties "
                        + "with \(Self.maxPropertyBytes) bytes in all"
                )
            }
            guard let group = request.group else {
                return operations.read(stream.name, from: request.position) { [self] result in
                    answer(
                        result.flatMap { cursor in
                            let subscription = ChunkSubscription(request, to: cursor.queue, on: self)
                            subscription.start(cursor)
                            return add(subscription)
                        })
                }
            }
            guard (1...StreamCommand.nameLimit).contains(group.utf8.count) else {
                throw .invalid("a single active consumer needs a name of 1 to \(StreamCommand.nameLimit) bytes")
            }
            if request.superStream != nil { try operations.requireCurrentMetadata() }
            let partition = request.superStream.flatMap { name in
                operations.streams(boundTo: name).firstIndex { $0.stream.hasSameBytes(as: stream.name) }
            }
            let subscription = ChunkSubscription(request, to: stream, on: self)
            subscription.join(group, partition: partition.map { UInt32($0) }) { [self] result in
                guard operations.isAwaited() else { return subscription.end() }
                answer(result.flatMap { add(subscription) })
            }
        }
    }

    private func checkSubscriptionLimit() throws(Refusal) {
        guard let limit = channel.gateway.configuration.consumersPerChannel, subscriptions.count >= limit else {
            return
        }
        throw .notAllowed("reached maximum (\(limit)) of consumers per channel")
    }

    private func add(_ subscription: ChunkSubscription) -> Result<Void, Refusal> {
        // Subscriptions to other streams may have been added in the meantime.
        do {
            try checkSubscriptionLimit()
        } catch {
            subscription.end()
            return .failure(error)
        }
        subscriptions[subscription.id] = subscription
        channel.announce("consumer.created", subscription.snapshot)
        // The permission may have been revoked while the request to the stream was in flight.
        if channel.access.isRevoked(.read, queue: subscription.stream.name) {
            channel.gateway.node.schedule(after: .zero) { [self] in endForbidden() }
        }
        return .success(())
    }

    func unsubscribe(_ subscription: ChunkSubscription) {
        subscriptions[subscription.id] = nil
        channel.announce("consumer.deleted", subscription.snapshot)
        subscription.end()
    }

    /// Stores a consumer's offset. The answer does not wait for the commit, but later queries of this channel do.
    func storeOffset(
        _ offset: UInt64, of consumer: String, in name: String, _ operations: Operations,
        _ answer: @escaping Operations.Answer<Void>
    ) {
        operations.withStream(name, .read, answer) { [self] stream throws(Refusal) in
            guard (1...StreamCommand.nameLimit).contains(consumer.utf8.count) else {
                throw .invalid("a consumer's name must be 1 to \(StreamCommand.nameLimit) bytes long")
            }
            guard !writer(for: stream).session.ignoresBackPressure else { throw .outage(of: stream) }
            writer(for: stream).session.perform(.storeOffset(name: consumer, offset: offset))
            answer(.success(()))
        }
    }

    func becameReady(_ subscription: ChunkSubscription) {
        readySubscriptions.append(subscription)
        channel.connection.markDirty()
    }

    /// Sends the collected entries, and delivers chunks while the socket keeps up. Called by the adapter's `flush`.
    func flush() {
        sendBatches()
        var budget = StreamChannel.deliveryBudget
        let output: ConnectionOutput = channel.connection.output
        let start = output.position
        defer { if output.position > start { output.noteRecords(from: start) } }
        while !readySubscriptions.isEmpty && output.hasCapacityOrWaits() {
            guard budget > 0 else { return channel.connection.markDirty() }
            guard let subscription = readySubscriptions.popFirst() else { return }
            if subscription.deliverNext(budget: &budget) { readySubscriptions.append(subscription) }
        }
    }

    // MARK: Time limits

    /// Releases the buffers of idle publishers, and fails the channel if a consumer does not answer.
    ///
    /// - Returns: whether the next tick is needed.
    func tick(now: Instant) -> Bool {
        checkMemory()
        var isActive = holdsReading
        for writer in writers.values.sorted(by: { $0.stream.group < $1.stream.group }) where blocksReading(writer) {
            isActive = true
            detachIfUnavailable(writer)
        }
        for publisher in publishers.values where publisher.releaseIdleMemory() { isActive = true }
        guard let oldestActivityRequest = subscriptions.values.compactMap(\.askedAt).min() else { return isActive }
        if now - oldestActivityRequest > channel.gateway.configuration.operationTimeout {
            channel.adapter?.fail(.notAllowed("a single active consumer did not answer its ConsumerUpdate in time"))
        }
        return true
    }

    /// Whether this stream's unanswered commands have paused reading from the connection.
    private func blocksReading(_ writer: StreamWriter) -> Bool {
        writer.session.holdsReading || holdsReading && writer.activeBytes > 0
    }

    /// Removes a leaderless stream's publishers and subscriptions if its backlog blocks the connection's other streams.
    private func detachIfUnavailable(_ writer: StreamWriter) {
        let stream = writer.stream
        guard
            publishers.values.contains(where: { $0.stream.group != stream.group })
                || subscriptions.values.contains(where: { $0.stream.group != stream.group })
        else { return }
        outages.probe(stream.group)
        guard outages.isUnavailable(stream) else { return }
        writer.session.suspendBackPressure()
        end(stream, reason: "it has no leader, and its backlog held up the connection's other streams")
        checkMemory()
    }

    // MARK: Ending

    /// Removes the publishers and subscriptions of streams that the user may no longer use.
    func endForbidden() {
        let access = channel.access
        let forbiddenStreams =
            publishers.values.map(\.stream).filter { access.isRevoked(.write, queue: $0.name) }
            + subscriptions.values.map(\.stream).filter { access.isRevoked(.read, queue: $0.name) }
        for stream in forbiddenStreams.sorted(by: { $0.group < $1.group }) {
            end(stream, reason: "the user's permission was revoked")
        }
    }

    /// Removes the publishers and subscriptions of a stream, and tells the client if there were any.
    func end(_ stream: QueueRecord, reason: String) {
        let count = publishers.count + subscriptions.count
        for publisher in publishers.values where publisher.stream.group == stream.group {
            publisher.end()
            publishers[publisher.id] = nil
        }
        for subscription in subscriptionsInOrder where subscription.stream.group == stream.group {
            unsubscribe(subscription)
        }
        if publishers.count + subscriptions.count < count { adapter?.streamEnded(stream.name, reason: reason) }
    }

    /// Sends the collected entries and releases everything. The gateway channel closes the sessions afterwards.
    func end() {
        adapter = nil
        sendBatches()
        for publisher in publishers.values { publisher.end() }
        for subscription in subscriptionsInOrder { unsubscribe(subscription) }
        for writer in writers.values { writer.abandon() }
        publishers = [:]
        writers = [:]
        readySubscriptions = Ring()
        checkMemory()
    }

    // MARK: Management

    private var subscriptionsInOrder: [ChunkSubscription] { subscriptions.values.sorted { $0.id < $1.id } }
    var consumerSnapshots: [ConsumerSnapshot] { subscriptionsInOrder.map(\.snapshot) }
    var publisherSnapshots: [StreamPublisherSnapshot] { publishers.values.sorted { $0.id < $1.id }.map(\.snapshot) }
    var publisherCount: Int { publishers.count }
    var consumerCount: Int { subscriptions.count }

    func consumes(_ stream: GroupID) -> Bool { subscriptions.values.contains { $0.stream.group == stream } }

    var unconfirmed: Int { publishers.values.reduce(0) { $0 + $1.unconfirmed } }
}

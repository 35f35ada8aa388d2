import AMQP
import AMQP10
import Messages
import Primitives
import QueueClient
import QuorumQueue
import StreamLog
import StreamProtocol
import Topology

/// Supplies a subscription with the records of a stream, or of a queue's history, as far as its prefetch count allows.
///
/// The feed passes records into envelopes and delivers them as a queue would, so adapters treat both alike. The
/// subscription has no session with the stream, and settling a delivery only makes room for the next one.
final class StreamFeed {
    /// The size at which a run of envelopes is delivered, so that a backed-up connection is noticed in time.
    private static let runSize = 64 << 10
    /// The bytes that one pass reads before other connections are served. A record counts for at least `recordCost`.
    private static let bytesPerPass = 1 << 20
    private static let recordCost = 256
    /// The delay between passes. It is not zero, or the event loop might run the next pass before polling its sockets.
    private static let yieldTime = Interval.microseconds(100)
    /// RabbitMQ's Python client runs its message handler too early if transfers arrive together with the `attach`.
    private static let firstTransferDelay = Interval.milliseconds(25)
    /// How long a consumer has to settle its deliveries before unreadable records end its subscription.
    private static let settlementTime = Interval.seconds(5)

    let isStream: Bool
    private let cursor: StreamCursor
    private let filter: StreamFilter?
    private let messageFilter: MessageFilter?
    private let readsAMQP10: Bool
    /// The stream's name, which is the routing key of messages from stream protocol clients.
    private let name: Bytes
    /// Nil once the feed is closed, which breaks the reference cycle.
    private var subscription: Subscription?
    /// The chunk that is partly delivered.
    private var records: ChunkRecords?
    /// The envelopes of the run that is being collected.
    private var run = ByteWriter()
    private var lengths: [Int] = []
    /// The bytes that the current pass may still read.
    private var byteBudget = 0
    /// Whether the next pass is scheduled, or waits for the client to read.
    private var isPassPending = false
    /// Why the next record cannot be delivered. The subscription ends there, so that its consumer skips nothing.
    private var obstacle: SubscriptionEnd?
    private var awaitsSettlement = true
    /// Counts drains. Each one refreshes the stream's end offset, which a cursor without credit does not track.
    private var drainsBegun = 0
    private var drainsRefreshing = 0
    private var drainsRefreshed = 0

    /// Schedules the first delivery for a later pass.
    init(_ cursor: StreamCursor, filter: StreamFilter?, for subscription: Subscription) {
        self.cursor = cursor
        self.filter = filter
        self.subscription = subscription
        messageFilter = subscription.options.filter.isEmpty ? nil : subscription.options.filter
        readsAMQP10 = subscription.options.readsAMQP10
        isStream = cursor.queue.type == .stream
        name = Bytes(cursor.queue.name)
        cursor.onChunks = { [self] in wake() }
        cursor.onEvicted = { [self] in records = nil }
        cursor.onEnd = { subscription.endedByQueue() }
        wake(after: readsAMQP10 ? StreamFeed.firstTransferDelay : .zero)
    }

    var stream: GroupID { cursor.queue.group }
    var start: StreamStart { StreamStart(stream: cursor.queue.streamIdentity, offset: cursor.startOffset) }

    func close() {
        cursor.close()
        subscription = nil
        records = nil
        lengths = []
    }

    func snapshot(consumed: UInt64) -> StreamConsumerSnapshot {
        var snapshot = StreamConsumerSnapshot(nextOffset: cursor.position, endOffset: cursor.endOffset)
        snapshot.consumed = consumed
        return snapshot
    }

    // MARK: Passes

    /// Schedules a pass, because there may be new records or new credit. All acknowledgements that were read from the
    /// socket together share that pass.
    func wake(after delay: Interval = .zero) {
        guard !isPassPending, let subscription else { return }
        isPassPending = true
        subscription.channel.gateway.node.schedule(after: delay) { [self] in runDeliveryPass() }
    }

    /// Continues after the client has read its backlog.
    func resume() {
        isPassPending = false
        wake()
    }

    private func runDeliveryPass() {
        invariant(lengths.isEmpty, "every collected run was delivered in its own turn")
        isPassPending = false
        byteBudget = StreamFeed.bytesPerPass
        while let subscription, subscription.state == .active, byteBudget > 0 {
            guard subscription.output.canWriteRecords() else {
                isPassPending = true
                return subscription.output.throttled.append(subscription)
            }
            if let obstacle { return end(subscription, because: obstacle) }
            let allowance = subscription.streamAllowance
            guard allowance > 0 else { return }
            collectEnvelopes(atMost: allowance, for: subscription)
            guard !lengths.isEmpty else {
                if let obstacle { return end(subscription, because: obstacle) }
                if byteBudget > 0, let credit = subscription.credit, credit.wantsDrain { continueDrain(credit) }
                break
            }
            let bodies = MessageBodies(run.take(), lengths: lengths)
            lengths.removeAll(keepingCapacity: true)
            let start = subscription.output.position
            subscription.deliver(firstNumber: subscription.deliveredCount + 1, DeliveryRecord(), bodies)
            subscription.output.noteRecords(from: start)
        }
        if byteBudget <= 0 { wake(after: StreamFeed.yieldTime) }
    }

    // MARK: Draining

    func drainBegan() { drainsBegun += 1 }

    private func continueDrain(_ credit: Credit) {
        guard cursor.isAtEnd, drainsRefreshing == drainsRefreshed else { return }
        guard drainsRefreshed < drainsBegun else { return credit.streamIsExhausted() }
        drainsRefreshing = drainsBegun
        cursor.refreshEnd { [self] in
            drainsRefreshed = drainsRefreshing
            wake()
        }
    }

    // MARK: Collecting a run

    @inline(__always)
    private func hasRoom(below limit: Int) -> Bool {
        lengths.count < limit && run.count < StreamFeed.runSize && byteBudget > 0 && obstacle == nil
    }

    private func collectEnvelopes(atMost limit: Int, for subscription: Subscription) {
        var hasCapacity: Bool { hasRoom(below: limit) }
        while hasCapacity, var current = nextChunk() {
            let data = current.chunk.data
            data.withUnsafeBytes { bytes in
                while hasCapacity && !current.isAtEnd {
                    byteBudget -= StreamFeed.recordCost
                    switch current.next(in: bytes) {
                    case .record(let offset, let range) where offset >= cursor.position:
                        byteBudget -= range.count
                        append(
                            UnsafeRawBufferPointer(rebasing: bytes[range]), current.chunk.format, offset: offset,
                            maxSize: subscription.channel.connection.propertiesLimit)
                    case .record: break
                    case .compressed(let entry, let offsets):
                        guard collectSubBatch(entry, in: bytes, offsets, atMost: limit, for: subscription) else {
                            return
                        }
                        current.leaveSubBatch(entry, offsets: offsets)
                    case .malformed(let offsets): noteUnreadable(offsets)
                    }
                }
            }
            if !current.isAtEnd { records = current }
            cursor.advance(to: current.offset)
        }
    }

    /// Collects at least one record of a compressed sub-batch. Returns false if some are left for the next run.
    private func collectSubBatch(
        _ entry: StreamEntry, in bytes: UnsafeRawBufferPointer, _ offsets: Range<UInt64>, atMost limit: Int,
        for subscription: Subscription
    ) -> Bool {
        guard offsets.upperBound > cursor.position else { return true }
        guard let batch = unpack(entry, in: bytes, at: offsets.lowerBound, subscription.channel.gateway.streams) else {
            noteUnreadable(offsets)
            return true
        }
        var offset = max(offsets.lowerBound, cursor.position)
        batch.data.withUnsafeBytes { data in
            repeat {
                let range = batch.messages[Int(offset - offsets.lowerBound)]
                byteBudget -= StreamFeed.recordCost + range.count
                append(
                    UnsafeRawBufferPointer(rebasing: data[range]), .amqp10, offset: offset,
                    maxSize: subscription.channel.connection.propertiesLimit)
                offset += 1
            } while offset < offsets.upperBound && hasRoom(below: limit)
        }
        guard offset < offsets.upperBound else { return true }
        cursor.advance(to: offset)
        return false
    }

    private func unpack(
        _ entry: StreamEntry, in bytes: UnsafeRawBufferPointer, at offset: UInt64, _ streams: StreamRequests
    ) -> UnpackedSubBatch? {
        if let last = streams.lastSubBatch, last.stream == stream, last.offset == offset { return last.content }
        guard let batch = UnpackedSubBatch(entry, in: bytes) else { return nil }
        byteBudget -= batch.data.count
        streams.lastSubBatch = (stream, offset, batch)
        return batch
    }

    /// The rest of the next chunk that may have a wanted record. Only stream protocol clients' chunks have a filter.
    private func nextChunk() -> ChunkRecords? {
        if let rest = records.take() {
            cursor.noteUse()
            return rest
        }
        while byteBudget > 0, let chunk = cursor.load() {
            if chunk.format == .envelopes || filter?.mayMatch(chunk.filter) ?? true { return ChunkRecords(chunk) }
            byteBudget -= StreamFeed.recordCost
            cursor.advance(to: chunk.endOffset)
        }
        return nil
    }

    /// Adds a record to the run, unless the filter excludes it. The client can receive properties of up to `maxSize`.
    private func append(_ record: UnsafeRawBufferPointer, _ format: StreamChunk.Format, offset: UInt64, maxSize: Int) {
        let start = run.count
        if format == .amqp10 {
            guard matchesMessageFilter(record) else { return }
            if !readsAMQP10 || !run.appendEnvelope(keeping: record, stream: name, offset: offset) {
                MessageConversion.appendEnvelope(ofAMQP10: record, stream: name, offset: offset, to: &run)
            }
        } else if let envelope = try? MessageView(record) {
            if let filter, !filter.matches(envelope.header("x-stream-filter-value")?.stringBytes) { return }
            guard matchesMessageFilter(envelope) else { return }
            let append = { MessageConversion.appendEnvelope($0, offset: offset, to: &self.run) }
            if readsAMQP10 { append(envelope) } else { envelope.withAMQP091(append) }
        } else {
            guard messageFilter == nil else { return }
            MessageConversion.appendBareEnvelope(body: record, stream: name, offset: offset, to: &run)
        }
        if run.count - start > maxSize && !propertiesFit(maxSize, ofEnvelopeAt: start) {
            wrapAsBody(record, format, offset: offset, replacingEnvelopeAt: start)
        }
        lengths.append(run.count - start)
    }

    private func matchesMessageFilter(_ message: UnsafeRawBufferPointer) -> Bool {
        guard let messageFilter else { return true }
        byteBudget -= messageFilter.cost(forMessageOf: message.count)
        let now = subscription.map { Int64(clamping: $0.channel.gateway.node.clusterTime.milliseconds) }
        return (try? AMQP10Message(message)).map { messageFilter.matches($0, now: now) } ?? false
    }

    private func matchesMessageFilter(_ envelope: MessageView) -> Bool {
        guard messageFilter != nil, envelope.format == .amqp091 else { return matchesMessageFilter(envelope.body) }
        var converted = ByteWriter()
        MessageConversion.appendAMQP10(of: envelope, to: &converted)
        return converted.withUnsafeBytes(matchesMessageFilter)
    }

    private func propertiesFit(_ maxSize: Int, ofEnvelopeAt start: Int) -> Bool {
        run.withUnsafeBytes { bytes in
            let envelope = try? MessageView(UnsafeRawBufferPointer(rebasing: bytes[start...]))
            return (envelope?.properties.count ?? 0) <= maxSize
        }
    }

    /// Delivers a message with oversized properties as a body, in AMQP 1.0 encoding. A queue would keep such a message
    /// for another consumer, but skipping it in a stream would leave a gap.
    private func wrapAsBody(
        _ record: UnsafeRawBufferPointer, _ format: StreamChunk.Format, offset: UInt64, replacingEnvelopeAt start: Int
    ) {
        var message = ByteWriter()
        if format == .envelopes, let envelope = try? MessageView(record) {
            envelope.appendAMQP10Record(to: &message)
        } else {
            message.write(record)
        }
        let collectedBytes = run.take()
        run.write(collectedBytes[0..<start])
        message.take().withUnsafeBytes {
            MessageConversion.appendEnvelope(wrapping: $0, stream: name, offset: offset, to: &run)
        }
    }

    /// Ends the subscription once earlier records are settled. A client may drop those that it has not handled yet, and
    /// a shovel's retries would move them again.
    private func end(_ subscription: Subscription, because reason: SubscriptionEnd) {
        guard subscription.outstanding == 0 || !awaitsSettlement else { return }
        subscription.table.stop(subscription, because: reason)
    }

    private func noteUnreadable(_ offsets: Range<UInt64>) {
        guard offsets.upperBound > cursor.startOffset else { return }
        let text =
            "the offsets \(offsets.lowerBound) to \(offsets.upperBound - 1) are a compressed or malformed sub-batch "
            + "that only stream protocol clients can read; set x-stream-offset to \(offsets.upperBound) to skip them"
        stopReading(because: .unreadable(text))
    }

    func stopReading(because reason: SubscriptionEnd) {
        obstacle = reason
        guard let subscription, subscription.options.link == 0, subscription.options.knownStream == nil else { return }
        // Unlike a shovel, a consumer may wait for further messages before it acknowledges any.
        subscription.channel.gateway.node.schedule(after: StreamFeed.settlementTime) { [self] in
            awaitsSettlement = false
            wake()
        }
    }
}

extension Subscription {
    /// How many more deliveries the client accepts now. Only a global `basic.qos` can remove the prefetch count.
    fileprivate var streamAllowance: Int {
        if let credit { return Int(clamping: credit.allowance) }
        return options.prefetch == 0 ? .max : Int(options.prefetch) - outstanding
    }
}

import Gateway
import Primitives
import StreamLog
import Topology

/// A publisher of the stream protocol. It collects the entries of one tick into batches, each of which becomes one
/// chunk. An entry allocates nothing while the publishing IDs are consecutive.
final class StreamPublisher {
    /// Limits chunks of tiny messages, because consumers count credit in chunks and start at the last chunk.
    private static let entryLimit = 4_096

    let id: UInt8
    let stream: QueueRecord
    let reference: String

    private let streamChannel: StreamChannel
    private let writer: StreamWriter
    private let sizeLimit: Int
    private var batch: StreamBatch
    private var filter: StreamFilter.Builder
    /// The batch's publishing IDs: the complete runs of consecutive ones, and the last run.
    private var runs: [ClosedRange<UInt64>] = []
    private var runFirst: UInt64 = 0
    private var runLast: UInt64 = 0
    private var sentCount: UInt64 = 0
    private var confirmedCount: UInt64 = 0
    private var errorCount: UInt64 = 0
    /// Whether a batch has been sent since the last call of `releaseIdleMemory`.
    private var hasSentRecently = false
    private var hasEnded = false

    init(_ id: UInt8, reference: String, to stream: QueueRecord, on streamChannel: StreamChannel) {
        self.id = id
        self.reference = reference
        self.stream = stream
        self.streamChannel = streamChannel
        writer = streamChannel.writer(for: stream)
        sizeLimit = streamChannel.channel.gateway.configuration.maxMessageSize
        batch = StreamBatch(reference: Bytes(reference))
        if case .int(let size)? = streamChannel.channel.access.topology.effectiveArguments(of: stream)[
            "stream-filter-size-bytes"]
        {
            filter = StreamFilter.Builder(size: Int(clamping: size))
        } else {
            filter = StreamFilter.Builder()
        }
    }

    /// Adds a well-formed `StreamEntry` to the current batch.
    ///
    /// - Parameter size: the size of the message or sub-batch without the entry's header.
    /// - Returns: false if the entry is refused because it exceeds the maximum message size.
    func publish(
        _ entry: UnsafeRawBufferPointer, id: UInt64, size: Int, records: Int, filterValue: UnsafeRawBufferPointer?
    ) -> Bool {
        guard size <= sizeLimit else { return false }
        if batch.entryCount == StreamPublisher.entryLimit || !batch.accepts(id: id, size: entry.count) { sendBatch() }
        if batch.isEmpty {
            streamChannel.beganBatch(self)
            (runFirst, runLast) = (id, id)
        } else if id == runLast &+ 1 && id != 0 {
            runLast = id
        } else {
            runs.append(runFirst...runLast)
            (runFirst, runLast) = (id, id)
        }
        if let filterValue { filter.add(filterValue) } else { filter.addUnfiltered() }
        batch.append(entry, id: id, records: records)
        return true
    }

    func noteErrors(_ count: Int) { errorCount += UInt64(count) }

    func sendBatch() {
        guard !batch.isEmpty else { return }
        batch.filter = filter.take()
        batch.compress()
        let records = UInt64(batch.recordCount)
        sentCount += records
        streamChannel.traffic.received += records
        streamChannel.traffic.receivedToConfirm += records
        writer.append(batch, ids: runs + [runFirst...runLast], of: self)
        batch.removeAll(keepingCapacity: true)
        runs = []
        hasSentRecently = true
    }

    func confirm(_ ids: [ClosedRange<UInt64>], records: Int) {
        confirmedCount += UInt64(records)
        streamChannel.traffic.confirmed += UInt64(records)
        // The client may have given the ID to another publisher.
        if !hasEnded { streamChannel.adapter?.confirm(ids, of: id) }
    }

    var unconfirmed: Int { Int(sentCount - confirmedCount) }

    /// Releases the buffer if no batch has been sent since the last call. Returns whether a buffer is still held.
    func releaseIdleMemory() -> Bool {
        defer { hasSentRecently = false }
        guard !hasSentRecently && batch.isEmpty else { return true }
        batch.removeAll(keepingCapacity: false)
        return false
    }

    /// Discards the entries that have not been sent.
    func end() {
        hasEnded = true
        batch.removeAll(keepingCapacity: false)
    }

    var snapshot: StreamPublisherSnapshot {
        var snapshot = StreamPublisherSnapshot(
            client: streamChannel.channel.connection.identity, id: id, stream: stream.name, reference: reference)
        snapshot.published = sentCount + errorCount
        snapshot.confirmed = confirmedCount
        snapshot.errored = errorCount
        return snapshot
    }
}

import Gateway
import Primitives
import StreamLog
import Topology

/// A `StreamChannel`'s session with one stream, and the batches in it that are not confirmed yet.
final class StreamWriter {
    private struct PendingBatch {
        let sequence: UInt64
        let publisher: StreamPublisher
        let ids: [ClosedRange<UInt64>]
        let records: Int
        let bytes: Int
        let sentAt: Instant
    }

    let stream: QueueRecord
    let session: StreamSession
    private var pendingBytes = 0
    private let streamChannel: StreamChannel
    private var pendingBatches = Ring<PendingBatch>()
    /// Group members whose `join` is not committed yet.
    private var pendingJoins: [UInt64: (Bool) -> Void] = [:]

    /// The session's callbacks hold the writer until the session ends.
    init(_ stream: QueueRecord, on streamChannel: StreamChannel) {
        self.stream = stream
        self.streamChannel = streamChannel
        session = streamChannel.channel.streamSession(for: stream)
        session.onApplied = { [self] in applied(through: $0) }
        session.onRefused = { [self] in pendingJoins.removeValue(forKey: $0)?(false) }
        session.onEnd = { [self] end in
            streamChannel.forgetWriter(of: stream)
            streamChannel.end(stream, reason: end == .streamDeleted ? "it was deleted" : "its leader ended the session")
            abandon()
        }
    }

    /// The unconfirmed bytes that count against reading the connection.
    var activeBytes: Int { session.ignoresBackPressure ? 0 : pendingBytes }

    func append(_ batch: borrowing StreamBatch, ids: [ClosedRange<UInt64>], of publisher: StreamPublisher) {
        let sequence = session.append(batch)
        let bytes = batch.encodedLength
        pendingBatches.append(
            PendingBatch(
                sequence: sequence == 0 ? .max : sequence, publisher: publisher, ids: ids, records: batch.recordCount,
                bytes: bytes, sentAt: streamChannel.channel.gateway.node.instant))
        pendingBytes += bytes
        streamChannel.checkMemory()
    }

    /// Joins a consumer group. `done` gets false if the stream has too many group members or the session ends first.
    func join(_ group: String, consumer: UInt64, partition: UInt32?, _ done: @escaping (Bool) -> Void) {
        let sequence = session.perform(.join(group: group, consumer: consumer, partition: partition))
        if sequence == 0 { done(false) } else { pendingJoins[sequence] = done }
    }

    private func applied(through: UInt64) {
        let gateway = streamChannel.channel.gateway
        while let batch = pendingBatches.first, batch.sequence <= through {
            pendingBatches.popFirst()
            pendingBytes -= batch.bytes
            gateway.statistics.confirmTimes.note(gateway.node.instant - batch.sentAt)
            batch.publisher.confirm(batch.ids, records: batch.records)
        }
        streamChannel.checkMemory()
        for sequence in pendingJoins.keys.sorted() where sequence <= through {
            pendingJoins.removeValue(forKey: sequence)?(true)
        }
    }

    /// Drops the unanswered commands. Their publishers and callbacks would otherwise keep the writer alive.
    func abandon() {
        pendingBatches = Ring()
        pendingBytes = 0
        for sequence in pendingJoins.keys.sorted() { pendingJoins.removeValue(forKey: sequence)?(false) }
    }
}

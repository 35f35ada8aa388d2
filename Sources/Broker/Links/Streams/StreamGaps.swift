import Gateway
import Logging
import Primitives
import StreamProtocol

/// Checks whether the offsets that a stream has skipped in its deliveries hold messages.
///
/// RabbitMQ delivers no compressed sub-batch over AMQP. Retention and RabbitMQ's internal records leave the same gaps,
/// and only the stream protocol tells them apart.
final class StreamGaps {
    /// Where a consumer should have continued.
    enum Start: Hashable {
        case offset(Int64)
        /// In seconds since 1970.
        case time(UInt64)
    }

    private struct Gap {
        var start: Start
        /// The offset that was delivered instead.
        var end: Int64
        /// False if the start was a time. Such a start is slightly early, so only compressed chunks count as skipped.
        var isExact: Bool
    }

    /// Keeps a firewall in front of the default port from delaying every gap.
    private static let retryDelay = Interval.seconds(600)
    private static let advice = "they may be compressed messages; set stream_port in the URI to find out"

    private let id: LinkID
    private let source: StreamSource
    private let context: LinkContext
    private weak var connection: (any EndConnection)?
    private var finder: ChunkFinder?
    /// At most one for each unacknowledged delivery. The finder has been asked about the first.
    private var uncheckedGaps = Ring<Gap>()
    private var nextAttempt = Instant.zero
    private var hasReported = false
    /// Whether the stream listener has ever answered. A failure after that is an outage, which the shovel waits out.
    private var hasListenerAnswered = false
    /// Offsets with messages that the shovel cannot receive. The shovel must not advance past them.
    var blockedOffsets: Range<Int64>?
    /// Called when the last gap has turned out to be harmless.
    var onChecked: () -> Void = {}

    init(_ id: LinkID, _ source: StreamSource, _ context: LinkContext) {
        self.id = id
        self.source = source
        self.context = context
    }

    var isChecking: Bool { !uncheckedGaps.isEmpty }

    var blockingReason: String? {
        blockedOffsets.map {
            "RabbitMQ does not deliver the compressed messages between the offsets \($0.lowerBound) and "
                + "\($0.upperBound - 1); to skip them, set x-stream-offset to \($0.upperBound)"
        }
    }

    func reset() {
        finder.take()?.close()
        uncheckedGaps = Ring()
        hasReported = false
    }

    func tick() { finder?.tick() }

    /// Records that a consumer skipped from `start` to the offset `end`. It never fails the connection synchronously.
    func note(from start: Start, to end: Int64, on connection: any EndConnection) {
        if case .offset(let offset) = start, offset >= end { return }
        guard !source.hasFilter else { return }
        let isExact = if case .offset = start { true } else { false }
        let gap = Gap(start: start, end: end, isExact: isExact)
        guard connection.rabbitMQCluster != nil, context.now >= nextAttempt else {
            let causes =
                connection.streamStart != nil
                ? "they were removed or given up before the shovel could read them"
                : "they were removed by retention, or are not meant for AMQP consumers"
            return report(gap, connection.rabbitMQCluster == nil ? causes : StreamGaps.advice)
        }
        self.connection = connection
        uncheckedGaps.append(gap)
        if uncheckedGaps.count == 1 { checkNext() }
    }

    private func checkNext() {
        guard let gap = uncheckedGaps.first, let connection, let cluster = connection.rabbitMQCluster else {
            return onChecked()
        }
        var listener = connection.uri
        listener.port = listener.streamPort ?? (listener.tls == nil ? 5552 : 5551)
        if finder?.isClosed != false {
            finder = ChunkFinder(to: listener, cluster: cluster, stream: source.name, context)
        }
        let start: StreamOffsetSpecification =
            switch gap.start {
            case .offset(let offset): .offset(UInt64(clamping: offset))
            case .time(let seconds): .timestamp(Int64(min(seconds, 1 << 50)) * 1_000)
            }
        finder?.find(from: start) { [weak self] in self?.handle($0, for: gap, at: listener) }
    }

    private func handle(_ answer: Result<ChunkFinder.Chunk?, ChunkFinder.Failure>, for gap: Gap, at listener: LinkURI) {
        if case .success = answer { hasListenerAnswered = true }
        switch answer {
        case .failure(let failure):
            let problem = "RabbitMQ's stream listener at port \(listener.port) cannot be asked: \(failure.reason)"
            guard listener.streamPort == nil, !hasListenerAnswered else {
                return fail("the stream has left out offsets, and \(problem)")
            }
            for index in 0..<uncheckedGaps.count { report(uncheckedGaps[index], "\(StreamGaps.advice) (\(problem))") }
            uncheckedGaps = Ring()
            nextAttempt = context.now + StreamGaps.retryDelay
        case .success(nil) where gap.isExact: return fail("RabbitMQ's stream listener lacks the offset \(gap.end)")
        case .success(let chunk?) where chunk.offsets.lowerBound < gap.end:
            if gap.isExact, case .offset(let offset) = gap.start {
                return stop(at: min(max(offset, chunk.offsets.lowerBound), gap.end)..<gap.end)
            }
            if chunk.beginsCompressed { return stop(at: chunk.offsets.lowerBound..<gap.end) }
            guard chunk.offsets.upperBound < gap.end, !chunk.offsets.isEmpty else { fallthrough }
            uncheckedGaps[0].start = .offset(chunk.offsets.upperBound)
        case .success: uncheckedGaps.popFirst()
        }
        checkNext()
    }

    private func stop(at offsets: Range<Int64>) {
        blockedOffsets = offsets
        fail("the stream is read again, up to its compressed messages")
    }

    private func fail(_ reason: String) { connection?.fail(reason) }

    private func report(_ gap: Gap, _ causes: String) {
        guard gap.isExact, case .offset(let first) = gap.start, first > 0, !hasReported else { return }
        hasReported = true
        context.gateway.logger.warning(
            "the stream did not deliver the offsets \(first) to \(gap.end - 1): \(causes)", metadata: id.metadata)
    }
}

import AMQP
import Bench
import NIOCore
import Primitives

/// The readers of one stream of a storm. Two follow the stream throughout; the third replays it after the final
/// restart. They live on the storm's event loop.
final class StormStream: @unchecked Sendable {
    /// The retention time of every second stream. It is short, so that messages expire during the faults.
    static let maxAgeSeconds: UInt64 = 5
    private static let readerCount = 3
    private static let prefetches: [UInt16] = [500, 100, 1_000]

    private let state: StormState
    /// The stream's index in `state.queues`.
    let queue: Int
    private var readers: [StreamReader] = []
    private(set) var checker: OffsetChecker

    static func arguments(hasRetention: Bool) -> FieldTable {
        var arguments: FieldTable = ["x-queue-type": .string("stream")]
        guard hasRetention else { return arguments }
        arguments["x-max-age"] = .string("\(maxAgeSeconds)s")
        // RabbitMQ removes only whole segments.
        arguments["x-stream-max-segment-size-bytes"] = .int64(256 << 10)
        return arguments
    }

    init(state: StormState, queue: Int, server: ServerIdentity, options: StormOptions, eventLoop: any EventLoop) {
        self.state = state
        self.queue = queue
        checker = OffsetChecker(
            readers: Self.readerCount, maxAge: state.queues[queue].hasRetention ? .seconds(Self.maxAgeSeconds) : nil)
        checker.allowsTrackingRecords = server.isRabbitMQ
        let stream = state.queues[queue].name
        for number in 0..<Self.readerCount {
            let first = queue + number
            let name = "storm reader \(number) of \(stream)"
            let reader: StreamReader
            if number == 1 && !options.streamAddresses.isEmpty {
                let addresses = AMQPProbeClient.rotated(options.streamAddresses, first: first, name: name)
                let client = StreamProbeClient(addresses: addresses, retryMilliseconds: 50, eventLoop: eventLoop)
                reader = StreamReader(stream: stream, probeClient: client)
            } else {
                let client = AMQPProbeClient(storm: options.addresses, first: first, name: name, eventLoop: eventLoop)
                reader = StreamReader(stream: stream, probeClient: client, prefetch: Self.prefetches[number])
            }
            reader.onMessage = { self.received($1, offset: $0, reader: number) }
            readers.append(reader)
        }
    }

    /// The clients of the readers that follow the stream throughout.
    var liveClients: [any ProbeClient] { readers.dropLast().map(\.probeClient) }
    var replayClient: any ProbeClient { readers[Self.readerCount - 1].probeClient }

    /// The first reader to receive an offset delivers and acknowledges its message in the ledger, which finds lost,
    /// duplicated and reordered messages as it does for a queue.
    private func received(_ body: UnsafeRawBufferPointer, offset: UInt64, reader: Int) {
        let stamp = state.stamp(of: body)
        let now = Instant.now()
        guard checker.record(stamp, offset: offset, reader: reader, now: now) else { return }
        // A slow reader may still receive messages that a faster one skipped because they had expired.
        let consumer = offset + 1 == checker.end ? 0 : 1 + reader
        guard let send = state.ledger.deliver(stamp, queue: queue, consumer: consumer, redelivered: false, at: now)
        else { return }
        state.ledger.acknowledge(send)
    }
}

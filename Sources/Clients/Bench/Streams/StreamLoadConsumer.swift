import NIOCore

/// One consumer that reads streams over the stream protocol. It lives on its event loop.
final class StreamLoadConsumer: LoadConsumer, @unchecked Sendable {
    private let counters: ConsumerCounters
    private let number: Int
    private let client: StreamClient

    init(counters: ConsumerCounters, number: Int, client: StreamClient) {
        self.counters = counters
        self.number = number
        self.client = client
    }

    func consume(_ queues: [String]) async throws {
        try await client.eventLoop.submit { [counters, number, client] in
            client.onClose = { counters.fail(consumer: number, $0) }
            client.onMessage = { counters.receive($2, offset: $1, stream: Int($0), reader: number) }
        }.get()
        for (index, stream) in queues.enumerated() {
            try await client.perform { $0.subscribe(UInt8(index), to: stream, from: nil, then: $1) }
        }
    }

    /// The stream protocol has no acknowledgements; the client grants credit for each chunk.
    func acknowledge() {}

    func close() async { await client.close() }
}

import NIOCore
import Primitives
import STOMP

/// One STOMP consumer with one or more subscriptions. It lives on its event loop.
final class STOMPLoadConsumer: LoadConsumer, @unchecked Sendable {
    private let counters: ConsumerCounters
    private let number: Int
    private let client: STOMPClient
    private let acknowledgeEvery: Int
    private let noAck: Bool
    private let prefetch: UInt16
    /// The `ack` header and the subscription of the latest message.
    private var lastID = ByteWriter()
    private var lastSubscription: UInt64 = 0
    private var unacknowledged = 0

    init(counters: ConsumerCounters, number: Int, client: STOMPClient, options: LoadOptions) {
        self.counters = counters
        self.number = number
        self.client = client
        acknowledgeEvery = options.acknowledgeEvery
        noAck = options.noAck
        prefetch = options.prefetch
    }

    func consume(_ queues: [String]) async throws {
        let first = try await client.eventLoop.submit { [self] in
            client.onClose = { self.counters.fail(consumer: self.number, $0) }
            client.onMessage = { self.handleMessage($0) }
            defer { counters.subscriptionCount += queues.count }
            return counters.subscriptionCount
        }.get()
        let mode = noAck ? "auto" : acknowledgeEvery > 1 ? "client" : "client-individual"
        for (index, queue) in queues.enumerated() {
            var headers: [(StaticString, String)] = [
                ("destination", "/amq/queue/\(queue)"), ("id", "\(first + index)"), ("ack", mode),
            ]
            if !noAck && prefetch > 0 { headers.append(("prefetch-count", "\(prefetch)")) }
            try await client.request(.subscribe, headers)
        }
    }

    private func handleMessage(_ frame: STOMPFrame) {
        guard let subscription = frame["subscription"]?.decimal else {
            return counters.fail(consumer: number, "a MESSAGE frame names no subscription")
        }
        counters.receive(
            frame.body, redelivered: frame["redelivered"]?.equals("true") == true, subscription: Int(subscription))
        guard !noAck else { return }
        guard let id = frame["ack"] else { return counters.fail(consumer: number, "a MESSAGE frame has no ack header") }
        // A cumulative ACK covers only one subscription.
        if subscription != lastSubscription { acknowledge() }
        lastSubscription = subscription
        lastID.removeAll()
        lastID.write(id)
        unacknowledged += 1
        if unacknowledged >= acknowledgeEvery { acknowledge() }
    }

    func acknowledge() {
        guard unacknowledged > 0 else { return }
        lastID.withUnsafeBytes { client.acknowledge($0) }
        unacknowledged = 0
    }

    func close() async {
        try? await client.eventLoop.submit { self.acknowledge() }.get()
        await client.close()
    }
}

import AMQP
import AMQPClient
import Bench
import NIOCore

/// Polls the number of ready messages in the queues that have a length limit. It lives on its event loop.
final class QueueLengthSampler: @unchecked Sendable {
    private let state: StormState
    private let eventLoop: any EventLoop
    private let queues: [Int]
    let client: AMQPProbeClient

    private var next = 0
    private var isPolling = false
    private(set) var measurements: UInt64 = 0

    init(state: StormState, options: StormOptions, eventLoop: any EventLoop) {
        self.state = state
        self.eventLoop = eventLoop
        queues = state.queues.indices.filter { state.queues[$0].feature?.hasLimit ?? false }
        client = AMQPProbeClient(storm: options.addresses, first: 1, name: "storm gauge", eventLoop: eventLoop)
        client.onTick = { self.pollLength() }
        client.onConnectionLoss = { self.isPolling = false }
    }

    private func pollLength() {
        guard !isPolling, let channel = client.channel, channel.isOpen, !queues.isEmpty else { return }
        isPolling = true
        let queue = queues[next % queues.count]
        next += 1
        Task {
            // A failure closes the channel, which `onConnectionLoss` handles.
            let answer = try? await channel.declareQueue(self.state.queues[queue].name, passive: true)
            self.eventLoop.execute {
                guard channel === self.client.channel else { return }
                self.isPolling = false
                guard let answer else { return }
                self.measurements += 1
                self.state.ledger.measure(UInt64(answer.messageCount), queue: queue, at: .now())
            }
        }
    }
}

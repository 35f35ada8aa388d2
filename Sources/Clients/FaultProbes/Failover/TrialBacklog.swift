import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// Confirmed messages that must survive a trial's fault. The measured queue is nearly empty, so they wait in a second
/// queue, declared through the node that will fail. Some are unacknowledged, and the newest are confirmed just before
/// the fault.
final class TrialBacklog: Sendable {
    let state: TrialState
    private let options: FailoverOptions
    private let eventLoop: any EventLoop
    private let queue: QueueSet
    private let publisher: FailoverPublisher
    private let holder: MessageHolder
    private let reader: FailoverConsumer

    /// - Parameter trial: the shared state of the measured queue.
    init(
        beside trial: TrialState, leader: Int, options trialOptions: FailoverOptions, eventLoop: any EventLoop
    ) throws(ClientError) {
        var options = trialOptions
        options.target = .queue
        options.interval = max(.milliseconds(10), options.interval * 10)
        self.options = options
        self.eventLoop = eventLoop
        state = TrialState(queue: trial.backlogQueue, run: ~trial.run, bodySize: options.bodySize, target: .queue)
        let route = TrialRoute(options, leader: leader)
        queue = QueueSet(
            names: [state.queue], addresses: route.all("backlog"),
            arguments: [state.queue: ["x-queue-leader-locator": .string("client-local")]])
        publisher = try FailoverPublisher(
            state: state, addresses: route.publisher("backlog publisher"), options: options,
            initialBurst: UInt64(options.backlogCount), eventLoop: eventLoop)
        holder = MessageHolder(
            state: state, count: UInt16(min(100, max(1, options.backlogCount / 2))),
            address: route.survivors("backlog holder")[0], eventLoop: eventLoop)
        options.clients = .survivor
        reader = FailoverConsumer(
            state: state, addresses: route.all("backlog reader"), options: options, eventLoop: eventLoop)
    }

    private var clients: [any ProbeClient] { [publisher.probeClient, holder.client, reader.client] }

    /// Returns once the backlog is confirmed. It keeps growing slowly until `stop`.
    func fill() async throws {
        _ = try await queue.declare(on: eventLoop)
        try await eventLoop.submit { [self] in
            publisher.probeClient.start()
            publisher.startTraffic()
            holder.client.start()
        }.get()
        let isFilled = try await state.wait(on: eventLoop, timeout: 30) { [self] in
            state.ledger.confirmedCount >= options.backlogCount && holder.isFull
        }
        guard !isFilled else { return }
        throw BenchError.setupFailed(
            "\(state.queue) did not take a backlog of \(options.backlogCount.withCommas) messages")
    }

    /// Call on the event loop.
    func stop() { publisher.stop() }

    /// Consumes all messages of the queue, and returns the broker's protocol violations.
    func drain() async throws -> [String] {
        try await eventLoop.submit { [self] in
            holder.client.close()
            reader.client.start()
        }.get()
        _ = try await state.wait(on: eventLoop, timeout: options.drainTimeout) { [state] in state.ledger.isComplete }
        return try await eventLoop.submit { [self] in clients.compactMap(\.violation) }.get()
    }

    func delete() async {
        try? await eventLoop.submit { [self] in for client in clients { client.close() } }.get()
        await queue.delete(on: eventLoop)
    }
}

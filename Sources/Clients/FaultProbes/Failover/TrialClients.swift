import AMQPClient
import Bench
import NIOCore
import Primitives

/// The addresses that the clients of a trial use, each list in the order in which they are tried.
struct TrialRoute {
    private static let connectTimeout: Int64 = 1_000

    private let options: FailoverOptions
    private let leader: Int

    init(_ options: FailoverOptions, leader: Int) {
        self.options = options
        self.leader = leader
    }

    private func settings(_ nodes: some Sequence<Int>, _ name: String) -> [ClientSettings] {
        nodes.map { options.clientAddresses[$0 - 1].named(name, connectTimeoutMilliseconds: Self.connectTimeout) }
    }

    /// All nodes, starting with the leader.
    func all(_ name: String) -> [ClientSettings] {
        settings(options.addresses.indices.map { (leader - 1 + $0) % options.addresses.count + 1 }, name)
    }

    /// The surviving nodes, or the leader if there is no other node.
    func survivors(_ name: String) -> [ClientSettings] {
        let nodes = options.survivors(leader: leader)
        return settings(nodes.isEmpty ? [leader] : nodes, name)
    }

    func publisher(_ name: String) -> [ClientSettings] { options.clients == .leader ? all(name) : survivors(name) }

    /// On the surviving nodes, the consumer starts at a different node than the publisher.
    func consumer(_ name: String) -> [ClientSettings] {
        let route = publisher(name)
        return options.clients == .leader ? route : Array(route.dropFirst()) + route.prefix(1)
    }
}

/// The clients of the measured queue.
final class TrialClients: @unchecked Sendable {
    private let state: TrialState
    private let options: FailoverOptions
    private let eventLoop: any EventLoop
    private let publisher: FailoverPublisher
    private let consumer: FailoverConsumer
    /// At the end, rereads the stream or resumes the offline MQTT session, starting at the node that had the fault.
    private var replay: FailoverConsumer?
    /// Keeps messages unacknowledged on the node that gets the fault.
    private var holder: MessageHolder?
    private let probes: [DeclarationProbe]
    private var probeTask: Task<Void, Never>?

    init(state: TrialState, leader: Int, options: FailoverOptions, eventLoop: any EventLoop) throws(ClientError) {
        self.state = state
        self.options = options
        self.eventLoop = eventLoop
        let route = TrialRoute(options, leader: leader)
        publisher = try FailoverPublisher(
            state: state, addresses: route.publisher("failover publisher"), options: options, eventLoop: eventLoop)
        consumer = FailoverConsumer(
            state: state, addresses: route.consumer("failover consumer"), options: options, eventLoop: eventLoop)
        if options.target != .queue {
            replay = FailoverConsumer(
                state: state, addresses: route.all("failover replay"), options: options, isReplay: true,
                eventLoop: eventLoop)
        } else if options.fault != .stall {
            // A node whose disk has stalled keeps serving its consumers, so its messages would not be redelivered.
            holder = MessageHolder(
                state: state, count: options.interval > .milliseconds(10) ? 1 : 10,
                address: route.all("failover holder")[0], eventLoop: eventLoop)
        }
        var amqpOptions = options
        amqpOptions.target = .queue
        let survivors = TrialRoute(amqpOptions, leader: leader).survivors("failover declarations")
        var requests = [DeclarationProbe.Request.declare(queue: state.redeclaredQueue)]
        if let queue = options.target != .mqtt ? state.queue : options.backlogCount > 0 ? state.backlogQueue : nil {
            requests += [.reconnect(queue: queue), .bind(queue: queue)]
        }
        probes = requests.map { DeclarationProbe($0, state: state, addresses: survivors, eventLoop: eventLoop) }
    }

    private var clients: [any ProbeClient] {
        [publisher.probeClient, consumer.client, replay?.client, holder?.client].compactMap(\.self)
    }

    /// Starts the clients, and returns once messages are being confirmed and delivered.
    func start() async throws {
        try await eventLoop.submit { [self] in
            holder?.client.start()
            consumer.client.start()
            publisher.probeClient.start()
        }.get()
        guard try await wait(on: eventLoop, seconds: 30, until: { [self] in consumer.isReady && publisher.isReady })
        else {
            let lastErrorText = try await eventLoop.submit { [self] in
                clients.compactMap(\.lastError).first ?? "no answer"
            }
            .get()
            throw BenchError.setupFailed("the clients cannot connect: \(lastErrorText)")
        }
        try await eventLoop.submit { [self] in publisher.startTraffic() }.get()
        let isTrafficFlowing = try await wait(on: eventLoop, seconds: 30) { [self] in
            state.ledger.confirmedCount >= 10 && state.ledger.reconciliation.deliveries.count >= 9
                && holder?.isFull != false
        }
        guard isTrafficFlowing else {
            throw BenchError.setupFailed("no messages passed through \(state.queue) before the fault")
        }
        probeTask = Task { [probes] in
            await withDiscardingTaskGroup { group in for probe in probes { group.addTask { await probe.run() } } }
        }
    }

    /// Closes the consumer on the failed node, as a real client does when its node stops responding.
    func releaseHeldMessages() async throws { try await eventLoop.submit { [self] in holder?.client.close() }.get() }

    /// Stops publishing, and waits for the messages in flight.
    func drain() async throws {
        probeTask?.cancel()
        await probeTask?.value
        try await eventLoop.submit { [self] in
            state.ledger.enter(.draining)
            publisher.stop()
            replay?.client.start()
        }.get()
        _ = try await state.wait(on: eventLoop, timeout: options.drainTimeout) { [state] in state.ledger.isComplete }
    }

    /// Closes the clients, and adds their results to a report.
    func finish(_ report: FailoverTrialReport) async throws -> FailoverTrialReport {
        try await eventLoop.submit { [self] in
            for client in clients { client.close() }
            var report = report
            report.connections.repeatedConfirms = publisher.probeClient.repeatedConfirms
            report.problems += clients.compactMap(\.violation)
            report.connections.losses = [
                publisher.probeClient.lastError.map { "publisher: \($0)" },
                consumer.client.lastError.map { "consumer: \($0)" },
            ].compactMap(\.self)
            report.connections.publisherReconnects = publisher.connections - 1
            report.connections.consumerReconnects = consumer.connections - 1
            report.record(state.ledger)
            return report
        }.get()
    }

    func close() async {
        probeTask?.cancel()
        await probeTask?.value
        try? await eventLoop.submit { [self] in for client in clients { client.close() } }.get()
    }
}

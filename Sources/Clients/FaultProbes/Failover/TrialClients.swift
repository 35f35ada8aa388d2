import AMQP
import AMQPClient
import Bench
import MQTT
import ManagementFormat
import NIOCore
import Primitives

/// The clients of a trial, which live on the load's event loop.
///
/// The measured queue is nearly empty, so a second queue has a backlog that must survive the fault. Some of it is
/// unacknowledged, and its newest messages are confirmed just before the fault.
final class TrialClients: @unchecked Sendable {
    /// After this many seconds without progress at the end, missing messages count as lost.
    private static let drainTimeout = 15.0

    let load: Load
    var timing = TrialTiming()
    private let backlog: Load
    private let options: FailoverOptions
    private let leader: Int
    private var publisher: Publisher?
    private var consumer: Consumer?
    /// Keeps messages unacknowledged on the node that gets the fault.
    private var holder: Consumer?
    private var backlogPublisher: Publisher?
    private var backlogHolder: Consumer?
    /// The messages of the MQTT session that is offline until the end of the trial.
    private var replayed = BitSet()
    private var atRisk: UInt64 = 0
    private var lastDelivery = Instant.zero
    private var probeTask: Task<Void, Never>?

    /// - Parameter queue: also the topic, and the client ID of the offline MQTT session.
    init(queue: String, leader: Int, options: FailoverOptions, server: ServerIdentity) {
        (self.options, self.leader) = (options, leader)
        load = Load(queues: [queue], sizes: [options.bodySize])
        backlog = Load(queues: [queue + "-backlog"], sizes: [options.bodySize])
        // Reader 0 follows the stream during the trial, and reader 1 replays it afterwards.
        if options.target.isStream { load.streams[0] = OffsetChecker(readers: 2) }
        load.streams[0]?.allowsTrackingRecords = server.isRabbitMQ
    }

    /// All nodes, starting with the leader.
    private var allNodes: [Int] { options.addresses.indices.map { (leader - 1 + $0) % options.addresses.count + 1 } }
    /// The surviving nodes, or the leader if there is no other node.
    private var survivors: [Int] { allNodes.count > 1 ? options.survivors(leader: leader) : allNodes }
    private var clientNodes: [Int] { options.clients == .leader ? allNodes : survivors }

    private func plan(_ role: String, at nodes: [Int], of load: Load, first: Int = 0) -> ClientPlan {
        let target = load === backlog ? .queue : options.target
        let addresses = nodes.map { (load === backlog ? options.addresses : options.clientAddresses)[$0 - 1] }
        let wire: WireProtocol =
            switch target {
            case .queue, .stream: .amqp
            case .streamProtocol: .stream(isNamed: true)
            case .mqtt: .mqtt(.exactlyOnce, isPersistent: true, prefetch: 500, resumes: role.isEmpty)
            }
        return ClientPlan(load.queues[0] + role, addresses, first: first, wire: wire, retryDelay: .milliseconds(5))
    }

    private func makePublisher(of load: Load, every interval: Interval) -> Publisher {
        var plan = plan("-publisher", at: clientNodes, of: load)
        if options.clients == .leader { plan.patience = Interval(inSeconds: options.silenceTimeout) }
        // Messages beyond the window are delayed, but their latency counts from when they were due.
        let own = Publisher.Options(
            queues: [0], rate: 1 / interval.inSeconds, window: 10_000, resendDelay: .milliseconds(5))
        return Publisher(plan, own, of: load)
    }

    /// A consumer that acknowledges nothing, and does not connect again.
    private func makeHolder(of load: Load, at node: Int, count: Int) -> Consumer {
        var plan = plan("-holder", at: [node], of: load)
        plan.retryDelay = nil
        return Consumer(plan, Consumer.Options(queues: [0], prefetch: UInt16(count), acknowledgeEvery: nil), of: load)
    }

    private static func isFull(_ holder: Consumer?) -> Bool {
        holder.map { $0.unacknowledgedCount >= $0.options.prefetch || $0.client.hasFailed } ?? true
    }

    /// Returns once the backlog is confirmed, in a queue on the node that will fail. It grows slowly until the fault.
    func fillBacklog() async throws {
        let (name, count) = (backlog.queues[0], options.backlogCount)
        let arguments = [name: ["x-queue-leader-locator": "client-local"] as FieldTable]
        try await QueueSet(names: [name], addresses: [options.addresses[leader - 1]], arguments: arguments).declare()
        try await backlog.ask { [self] in
            backlogPublisher = makePublisher(of: backlog, every: max(.milliseconds(10), options.interval * 10))
            backlogHolder = makeHolder(of: backlog, at: survivors[0], count: min(100, max(1, count / 2)))
            backlogPublisher?.burst(count)
            backlogPublisher?.begin()
            for client in backlog.clients { client.start() }
        }
        let isFilled = try await backlog.wait(seconds: 30, sinceProgress: true) { [self] in
            backlog.ledger.confirmed >= count && Self.isFull(backlogHolder)
        }
        guard isFilled else {
            throw BenchError.setupFailed("\(name) did not take a backlog of \(count.withCommas) messages")
        }
    }

    /// Starts the clients, and returns once messages are being confirmed and delivered.
    func start() async throws {
        try await load.ask { self.makeClients() }
        guard try await load.wait(seconds: 30, until: { self.load.clients.allSatisfy(\.isReady) }) else {
            throw BenchError.setupFailed(
                "the clients cannot connect: \(try await load.ask { self.load.lastError } ?? "no answer")")
        }
        try await load.ask { [self] in
            lastDelivery = .now()
            publisher?.begin()
        }
        let isTrafficFlowing = try await load.wait(seconds: 30) { [self] in
            load.ledger.confirmed >= 10 && load.ledger.deliveries >= 10 && Self.isFull(holder)
        }
        guard isTrafficFlowing else {
            throw BenchError.setupFailed("no messages passed through \(load.queues[0]) before the fault")
        }
        var requests = [DeclarationProbe.Request.declare(queue: load.queues[0] + "-redeclared")]
        if let queue = (options.target != .mqtt ? load : options.backlogCount > 0 ? backlog : nil)?.queues[0] {
            requests += [.reconnect(queue: queue), .bind(queue: queue)]
        }
        let addresses = survivors.map {
            options.addresses[$0 - 1].named("failover declarations", connectTimeoutMilliseconds: 1_000)
        }
        let probes = requests.map { DeclarationProbe($0, addresses: addresses) { [self] in timing.note($0, for: $1) } }
        probeTask = Task {
            await withDiscardingTaskGroup { group in for probe in probes { group.addTask { await probe.run() } } }
        }
    }

    private func makeClients() {
        publisher = makePublisher(of: load, every: options.interval)
        publisher?.onConfirm = { [self] in timing.confirm(due: $0, sentAt: $1, at: $2) }
        // On the surviving nodes, the consumer starts at a different node than the publisher.
        let plan = plan("-consumer", at: clientNodes, of: load, first: options.clients == .leader ? 0 : 1)
        let consumer = Consumer(plan, Consumer.Options(queues: [0], prefetch: 500), of: load)
        self.consumer = consumer
        consumer.onDelivery = { [self] _, stamp, isFirst in
            lastDelivery = .now()
            if let stamp { timing.deliver(stamp, isFirst: isFirst, at: lastDelivery) }
        }
        consumer.client.onReady = { [self] in lastDelivery = .now() }
        consumer.client.onTick = { [self] in
            guard options.clients == .leader, consumer.client.isReady, publisher?.isDone == false else { return }
            let silence = Instant.now() - lastDelivery
            if silence.inSeconds > options.silenceTimeout { consumer.client.drop("no delivery for \(silence.phrase)") }
        }
        // A node whose disk has stalled keeps serving its consumers, so its messages would not be redelivered.
        if options.target == .queue && options.fault != .stallDisk {
            holder = makeHolder(of: load, at: leader, count: options.interval > .milliseconds(10) ? 1 : 10)
            holder?.onDelivery = { [self] _, stamp, _ in if let stamp { timing.hold(Send(stamp)) } }
        }
        for client in load.clients { client.start() }
    }

    /// Call on the event loop.
    func noteFault(at now: Instant) {
        timing.fault(at: now)
        // For streams and MQTT, delivered messages stay at risk, because all are read again at the end.
        atRisk = backlog.ledger.pending + (options.target == .queue ? load.ledger.pending : load.ledger.confirmed)
        backlogPublisher?.stop()
    }

    /// Closes the consumer on the failed node, as a real client does when its node stops responding.
    func releaseHeldMessages() { Task { [holder] in await holder?.client.close() } }

    /// Stops publishing, and waits for every message. A stream or the offline MQTT session is read from the node that
    /// had the fault.
    func drain() async throws {
        await stopProbes()
        try await load.ask { [self] in
            timing.enter(.draining)
            publisher?.stop()
            guard options.target != .queue else { return }
            var own = Consumer.Options(queues: [0], prefetch: 500)
            own.reader = 1
            let replay = Consumer(plan("", at: allNodes, of: load), own, of: load)
            if options.target == .mqtt {
                replay.intercept = { [self] in
                    if let send = load.ledger.identify($1, queue: 0) { replayed.insert(send.sequence) }
                }
            }
            replay.client.start()
        }
        try await load.wait(seconds: Self.drainTimeout, sinceProgress: true) { [self] in
            publisher?.isDone == true && load.ledger.pending == 0 && load.areStreamsRead && missingReplays == 0
        }
        guard let backlogHolder else { return }
        await backlogHolder.client.close()
        try await backlog.ask { [self] in
            let options = Consumer.Options(queues: [0], prefetch: 500)
            Consumer(plan("-reader", at: allNodes, of: backlog), options, of: backlog).client.start()
        }
        try await backlog.wait(seconds: Self.drainTimeout, sinceProgress: true) { [self] in
            backlogPublisher?.isDone == true && backlog.ledger.pending == 0
        }
    }

    private var missingReplays: UInt64 {
        options.target == .mqtt ? load.ledger.confirmed - min(load.ledger.confirmed, replayed.count) : 0
    }

    /// Closes the clients, and adds their results to a report.
    func finish(_ report: FailoverTrialReport) async throws -> FailoverTrialReport {
        await close()
        return try await load.ask { [self] in
            var (report, counts, stored) = (report, load.integrity, backlog.integrity)
            counts.lost = max(counts.lost, missingReplays)
            // Only the backlog's violations count, because scripts expect the other counts to cover the measured queue.
            (stored.sent, stored.confirmed) = (stored.lost + stored.unconfirmed, stored.lost)
            (stored.deliveries, stored.duplicatesUnflagged) = (
                stored.duplicatesUnexplained, stored.duplicatesUnexplained
            )
            (stored.resent, stored.duplicatesFlagged, stored.reorderedFlagged) = (0, 0, 0)
            (report.integrity, report.atRisk) = (counts + stored, atRisk)
            report.nacks = (publisher?.refusals ?? 0) + (backlogPublisher?.refusals ?? 0)
            report.problems += (load.clients + backlog.clients).compactMap(\.violation)
            report.notes = load.ledger.findings + backlog.ledger.findings
            let (sender, receiver) = (publisher?.client, consumer?.client)
            report.connections = FailoverTrialReport.Connections(
                publisherReconnects: sender?.losses ?? 0, consumerReconnects: receiver?.losses ?? 0,
                repeatedConfirms: sender?.repeatedConfirms ?? 0,
                losses: [sender?.lastError.map { "publisher: \($0)" }, receiver?.lastError.map { "consumer: \($0)" }]
                    .compactMap(\.self))
            report.record(timing)
            return report
        }
    }

    private func stopProbes() async {
        probeTask?.cancel()
        await probeTask?.value
    }

    func close() async {
        await stopProbes()
        await load.close()
        await backlog.close()
    }
}

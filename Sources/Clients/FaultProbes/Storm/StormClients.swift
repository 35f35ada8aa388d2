import AMQP
import AMQPClient
import Bench
import Primitives

/// The clients of a storm's plain queues, its queues with features, and its streams, which are numbered in that order.
/// They live on the load's event loop.
final class StormClients: @unchecked Sendable {
    /// The size of the backlog that each publisher builds for the final check.
    private static let finalBacklog: UInt64 = 200
    /// The retention time of every second stream. It is short, so that messages expire during the faults.
    private static let maxAge = Interval.seconds(5)

    let options: StormOptions
    let load: Load
    let queueSet: QueueSet
    /// Indexed like the load's queues.
    let features: [StormFeature?]
    let firstKeyGroup: Int
    var checks: StormChecks
    var report: StormReport
    private let streams: Range<Int>
    private var publishers: [Publisher] = []
    private var consumers: [StormConsumer] = []
    /// The readers that replay the streams after the final restart.
    private var replays: [Consumer] = []

    /// The load's last two queues take the dead letters, and the messages that transactions move.
    private var deadLetterQueue: Int { streams.upperBound }
    var transactionTarget: Int { streams.upperBound + 1 }

    init(options: StormOptions, prefix: String) {
        (self.options, report) = (options, StormReport(options: options))
        let firstStream = options.queues + options.features.count
        streams = firstStream..<firstStream + options.streams
        let suffixes =
            (0..<options.queues).map(String.init) + options.features.map(\.rawValue)
            + (0..<options.streams).map { "stream-\($0)" } + ["dead", "transactions-end"]
        load = Load(queues: suffixes.map { "\(prefix)-\($0)" }, sizes: [64, 512, 4_096])
        features = suffixes.map(StormFeature.init)
        (checks, firstKeyGroup) = (
            StormChecks(rules: features.map { $0?.rule ?? PlainRule() }), load.reserveGroups(GroupRule.keys)
        )
        var set = QueueSet(names: load.queues.dropLast(options.features.isEmpty ? 2 : 0), addresses: options.addresses)
        for (name, feature) in zip(load.queues, features) {
            set.arguments[name] = feature?.arguments(deadLetters: "\(prefix)-dead")
        }
        // RabbitMQ removes only whole segments.
        let retention: FieldTable = [
            "x-queue-type": "stream", "x-max-age": .string("\(Self.maxAge.inSeconds.fixed(0))s"),
            "x-stream-max-segment-size-bytes": .int64(256 << 10),
        ]
        for (number, queue) in streams.enumerated() {
            set.arguments[load.queues[queue]] = number % 2 == 1 ? retention : ["x-queue-type": "stream"]
            load.streams[queue] = OffsetChecker(readers: 3, maxAge: number % 2 == 1 ? Self.maxAge : nil)
        }
        queueSet = set
    }

    func plan(_ name: String, first: Int) -> ClientPlan { ClientPlan("storm \(name)", options.addresses, first: first) }

    private func addPublisher(_ number: Int, to queue: Int) throws {
        let share = options.rate / Double(options.publishers + options.features.count + options.streams)
        var own = Publisher.Options(
            queues: [queue], rate: min(share, features[queue]?.highestPublishRate ?? share), window: 500,
            resendDelay: .milliseconds(100))
        (own.size, own.catchUp) = (number % 3, .milliseconds(100))
        func routes(_ count: Int, _ change: (inout BasicProperties, Int) -> Void) throws -> [PublishRoute] {
            try (0..<count).map { index in
                var properties = BasicProperties()
                properties.deliveryMode = 2
                change(&properties, index)
                return try PublishRoute(routingKey: load.queues[queue], properties: properties)
            }
        }
        if features[queue] == .priorities {
            own.routing = (
                try routes(PriorityRule.priorities.count) { $0.priority = PriorityRule.priorities[$1] },
                PriorityRule.level
            )
        } else if features[queue] == .groups {
            own.routing = (try routes(GroupRule.keys) { $0.correlationID = "key-\($1)" }, GroupRule.key)
        }
        var plan = plan("publisher \(number)", first: number)
        if number % 2 == 1 { plan.patience = .seconds(3) }
        publishers.append(Publisher(plan, own, of: load))
    }

    /// Two readers follow the stream throughout, one of them over the stream protocol if it has addresses.
    private func addReaders(of queue: Int) {
        load.streams[queue]?.allowsTrackingRecords = report.server.isRabbitMQ
        for (number, prefetch) in ([500, 100, 1_000] as [UInt16]).enumerated() {
            var (plan, own) = (
                plan("reader \(number) of \(queue)", first: queue + number),
                Consumer.Options(queues: [queue], prefetch: prefetch)
            )
            if number == 1 && !options.streamAddresses.isEmpty {
                plan = ClientPlan(
                    "storm reader of \(queue)", options.streamAddresses, first: queue, wire: .stream(isNamed: false))
            }
            own.reader = number
            let reader = Consumer(plan, own, of: load)
            if number == 2 { replays.append(reader) }
        }
    }

    /// Polls the number of ready messages in a queue that has a length limit.
    private func addLengthSampler(of queue: Int) {
        let client = LoadClient(plan("gauge", first: 1), of: load)
        client.onReady = { [self] in
            // A failure ends the connection, and the next one polls again.
            Task { [channel = client.channel] in
                while let length = try await channel?.declareQueue(load.queues[queue], passive: true).messageCount {
                    try await load.ask { [self] in
                        report.measurements += 1
                        checks.apply(in: queue) { $0.measure(UInt64(length)) }
                    }
                    try await pause(seconds: 0.04)
                }
            }
        }
    }

    private func makeClients() throws {
        let special = options.queues..<streams.upperBound
        let consumed =
            (0..<options.consumers).map { $0 % options.queues }
            + special.dropLast(streams.count).flatMap { repeatElement($0, count: StormFeature.consumers) }
        consumers = consumed.enumerated().map { StormConsumer($0, of: $1, among: self) }
        for queue in special {
            if streams.contains(queue) { addReaders(of: queue) }
            if features[queue]?.hasLimit == true { addLengthSampler(of: queue) }
            guard features[queue] == .transactions else { continue }
            _ = try StormTransactionMover(from: load.queues[queue], to: load.queues[transactionTarget], among: self)
        }
        for (number, queue) in ((0..<options.publishers).map { $0 % options.queues } + special).enumerated() {
            try addPublisher(number, to: queue)
        }
        guard !options.features.isEmpty else { return }
        Consumer(plan("dead letters", first: 0), deadLettersIn: deadLetterQueue, of: load).onDeadLetter = {
            [self] stamp, queue, reason, _ in
            checks.record(StormDeadLetter(Send(stamp), reason: reason, age: .now() - stamp.time), queue: queue)
        }
    }

    /// The clients that are in use while faults are injected.
    private var liveClients: [LoadClient] {
        load.clients.filter { client in !replays.contains { $0.client === client } }
    }

    /// Declares the queues, connects all clients, and returns once messages flow.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func start() async throws {
        report.server = try await queueSet.declare()
        try await load.ask { [self] in
            try makeClients()
            for client in liveClients { client.start() }
        }
        let isReady = try await load.wait(seconds: 30) { self.consumers.allSatisfy(\.consumer.client.isReady) }
        try await load.ask { for publisher in self.publishers { publisher.begin() } }
        let isTrafficFlowing = try await load.wait(seconds: 30) { [self] in
            publishers.allSatisfy { $0.count > 10 } && min(load.ledger.confirmed, load.ledger.deliveries) > 100
        }
        guard !isReady || !isTrafficFlowing else { return }
        let reason = try await load.ask { self.load.lastError }.map { ": \($0)" } ?? ""
        throw BenchError.setupFailed("no messages passed through the queues before the first fault\(reason)")
    }

    func disconnect(_ number: Int) async throws {
        try await load.ask { [self] in liveClients[number % liveClients.count].drop("dropped by the storm") }
    }

    private func waitWhileProgressing(until condition: @escaping @Sendable () -> Bool) async throws {
        try await load.wait(seconds: StormOptions.drainTimeout, sinceProgress: true, until: condition)
    }

    /// Starts a new consumer on each of these queues.
    private func startConsumers(of queues: some Sequence<Int> & Sendable) async throws -> [StormConsumer] {
        try await load.ask { [self] in
            let started = queues.map { StormConsumer(consumers.count + $0, of: $0, among: self) }
            for new in started { new.consumer.client.start() }
            return started
        }
    }

    /// Stops publishing, waits until all messages are confirmed, delivered and acknowledged, and returns the report.
    func drain() async throws -> StormReport {
        try await load.ask { for reader in self.replays { reader.client.start() } }
        // Some rules are checked on a backlog, which builds up while the queue has no consumers.
        let backlogged = features.indices.filter { features[$0]?.needsBacklog == true }
        for consumer in consumers where backlogged.contains(consumer.queue) { try await consumer.close() }
        let goals = try await load.ask {
            self.publishers.map { $0.count + (backlogged.contains($0.options.queues[0]) ? Self.finalBacklog : 0) }
        }
        try await load.wait(seconds: StormOptions.drainTimeout) {
            zip(self.publishers, goals).allSatisfy { $0.count >= $1 }
        }
        try await load.ask { for publisher in self.publishers { publisher.stop() } }
        try await waitWhileProgressing { self.publishers.allSatisfy(\.isDone) }
        try await load.ask { for queue in backlogged { self.checks.update(queue) { $0.beginDrain(at: .now()) } } }
        let drainers = try await startConsumers(of: backlogged)
        try await waitWhileProgressing { [self] in
            load.ledger.pending <= load.streams.reduce(0) { $0 + ($1?.expiredUnread ?? 0) } && load.areStreamsRead
        }
        // Unconfirmed messages and duplicates may still arrive.
        try await load.wait(seconds: 1, sinceProgress: true) { false }
        for consumer in consumers + drainers { try await consumer.close() }
        // New consumers take whatever is left. Finding an acknowledged message is a violation.
        let sweepers = try await startConsumers(of: 0..<streams.lowerBound)
        try await load.wait(seconds: 30) { sweepers.allSatisfy(\.consumer.client.isReady) }
        try await load.wait(seconds: 1, sinceProgress: true) { false }
        for consumer in sweepers { try await consumer.close() }
        await load.close()
        // A stream keeps the messages that were read.
        var drained = queueSet
        drained.names.removeAll(where: load.queues[streams].contains)
        report.left = try await drained.messageCount()
        return try await load.ask { self.finishReport() }
    }

    private func finishReport() -> StormReport {
        for queue in streams { load.ledger.expire(load.streams[queue]?.expiredUnread ?? 0, in: queue) }
        for queue in features.indices { checks.apply(in: queue) { [report] in $0.judge(after: .now() - report.began) } }
        (report.integrity, report.checks) = (load.integrity, checks)
        report.nacks = publishers.reduce(0) { $0 + $1.refusals }
        report.repeatedConfirms = load.clients.reduce(0) { $0 + $1.repeatedConfirms }
        report.connectionsLost = load.clients.reduce(0) { $0 + $1.losses }
        report.notes =
            checks.notes + load.ledger.findings + [report.integrity.offsets?.firstViolation].compactMap(\.self)
        report.problems = load.clients.compactMap(\.violation)
        return report
    }
}

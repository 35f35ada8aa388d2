import AMQPClient
import NIOCore
import NIOPosix
import Primitives

/// Drives a broker with publishers and consumers and measures rates, latencies and the server's CPU. All publishers
/// share one event loop, all consumers another.
package struct LoadBench: Sendable {
    private let options: LoadOptions

    /// - Throws: as `LoadOptions.validate`.
    package init(options: LoadOptions) throws(BenchError) {
        try options.validate()
        self.options = options
    }

    /// Runs the load once. The queues are deleted before this returns, even if the task is cancelled.
    ///
    /// - Throws: `BenchError` if the setup fails, `CancellationError`. Violations are in the report.
    package func run() async throws -> LoadReport {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
        let run = LoadRun(options: options, publisherLoop: group.next(), consumerLoop: group.next())
        let result: Result<LoadReport, any Error>
        do {
            result = .success(try await run.measure())
        } catch {
            result = .failure(error)
        }
        await Task { await run.cleanUp() }.value
        try? await group.shutdownGracefully()
        return try result.get()
    }
}

private final class LoadRun: @unchecked Sendable {
    private struct Counts: Sendable {
        var published: UInt64 = 0
        var confirmed: UInt64 = 0
        var nacked: UInt64 = 0
        var delivered: UInt64 = 0
        var distinct: UInt64 = 0
        var arePublishersDone = false
        /// Whether all readers of each stream have reached the same offset.
        var areReadersCaughtUp = true
        var failure: String?

        /// The count from which rates are computed.
        func accepted(_ options: LoadOptions) -> UInt64 { options.confirmWindow == 0 ? published : confirmed }
    }

    private let options: LoadOptions
    private let publisherLoop: any EventLoop
    private let consumerLoop: any EventLoop
    private let publisherCounters = PublisherCounters()
    private let consumerCounters: ConsumerCounters
    private let run: UInt32
    private let queues: [String]
    private var publishers: [LoadPublisher] = []
    private var consumers: [any LoadConsumer] = []
    private var ackTimer: RepeatedTask?
    private var report: LoadReport

    init(options: LoadOptions, publisherLoop: any EventLoop, consumerLoop: any EventLoop) {
        self.options = options
        self.publisherLoop = publisherLoop
        self.consumerLoop = consumerLoop
        let body = MessageBody(size: options.bodySize)
        run = .random(in: 0...body.highestRun)
        let prefix = "bench-\(String(run, radix: 16))"
        queues = (0..<options.queues).map { "\(prefix)-\($0)" }
        consumerCounters = ConsumerCounters(run: run, body: body, publishers: options.publishers)
        report = LoadReport(options: options)
        consumerCounters.keys = options.keys
    }

    func measure() async throws -> LoadReport {
        let idleUsage = ProcessUsage.total(options.processes)
        guard options.processes.isEmpty || idleUsage != nil else {
            throw BenchError.setupFailed("at least one of the processes \(options.processes) does not exist")
        }
        report.idleResidentBytes = idleUsage?.residentBytes
        if options.declaresOnly {
            try await declare()
            return report
        }
        do {
            report.server =
                options.usesMQTT
                ? try await ServerIdentity.ask(options.addresses[0], on: publisherLoop)
                : try await queueSet.declare(on: publisherLoop)
            try await keys?.bind(at: options.addresses[0], on: publisherLoop)
            if options.usesStreams && options.consumers > 0 { try await prepareStreams() }
            if options.backlog == 0 { try await connectConsumers() }
            try await connectPublishers()
        } catch let error as ClientError {
            throw BenchError.setupFailed("\(error)")
        }
        if options.backlog == 0 { try await runSteadyLoad() } else { try await fillAndDrain() }
        await collectResults()
        return report
    }

    /// Seconds between the last declaration and the memory sample.
    private static let memorySampleDelay = 30.0

    private func declare() async throws {
        let began = Instant.now()
        report.server = try await queueSet.declareOneByOne(on: publisherLoop)
        report.measured = Instant.now() - began
        report.declareMilliseconds = report.measured.inMilliseconds / Double(queues.count)
        guard let before = report.idleResidentBytes else { return }
        try await pause(seconds: LoadRun.memorySampleDelay)
        guard let after = ProcessUsage.total(options.processes) else { return }
        report.serverResidentBytes = after.residentBytes
        report.residentBytesPerQueue =
            (Double(after.residentBytes) - Double(before)) / Double(queues.count * options.processes.count)
    }

    // MARK: Preparation

    /// Assigns queues to one of `count` clients. Every queue gets a client and every client a queue, shared if needed.
    private func queueNames(of index: Int, among count: Int) -> [String] {
        count >= queues.count
            ? [queues[index % queues.count]] : stride(from: index, to: queues.count, by: count).map { queues[$0] }
    }

    private func prepareStreams() async throws {
        var checker = OffsetChecker(readers: options.consumers)
        checker.allowsTrackingRecords = report.server.isRabbitMQ
        consumerCounters.streams = queues.map { _ in checker }
        guard options.streamAddresses.isEmpty else { return }
        let addresses = options.consumerAddresses.isEmpty ? options.addresses : options.consumerAddresses
        try await queueSet.awaitReplicas(at: Array(addresses.prefix(options.consumers)), on: consumerLoop)
    }

    private func connectConsumer(_ number: Int) async throws -> any LoadConsumer {
        let name = "\(queues[0])-consumer-\(number)"
        if let client = try await options.mqttClient(number, named: name, on: consumerLoop) {
            return MQTTLoadConsumer(
                counters: consumerCounters, number: number, client: client, isShared: options.consumers > queues.count)
        }
        if let address = options.streamAddress(of: number) {
            let client = try await StreamClient.connect(address, on: consumerLoop)
            return StreamLoadConsumer(counters: consumerCounters, number: number, client: client)
        }
        if let address = options.stompAddress(of: number) {
            let client = try await STOMPClient.connect(address, on: consumerLoop)
            return STOMPLoadConsumer(counters: consumerCounters, number: number, client: client, options: options)
        }
        let addresses = options.consumerAddresses.isEmpty ? options.addresses : options.consumerAddresses
        let address = addresses[number % addresses.count].named("bench consumer \(number)")
        if options.usesAMQP10 {
            let client = try await AMQP10LoadClient.connect(address, on: consumerLoop)
            return AMQP10LoadConsumer(counters: consumerCounters, number: number, client: client, options: options)
        }
        let connection = try await AMQPConnection.connect(address, on: consumerLoop)
        let channel = try await connection.openChannel()
        if !options.noAck { try await channel.qos(prefetchCount: options.prefetch) }
        return AMQPLoadConsumer(
            counters: consumerCounters, number: number, connection: connection, channel: channel, options: options)
    }

    private func connectConsumers() async throws {
        for number in 0..<options.consumers {
            let consumer = try await connectConsumer(number)
            consumers.append(consumer)
            try await consumer.consume(options.usesStreams ? queues : queueNames(of: number, among: options.consumers))
        }
        guard options.acknowledgeEvery > 1, !options.noAck else { return }
        let all = consumers
        ackTimer = consumerLoop.scheduleRepeatedTask(initialDelay: .milliseconds(50), delay: .milliseconds(50)) {
            _ in
            for consumer in all { consumer.acknowledge() }
        }
    }

    private func connectPublishers() async throws {
        for number in 0..<options.publishers {
            let queues = queueNames(of: number, among: options.publishers)
            let connection = try await options.connectPublisher(number, queues: queues, keys: keys, on: publisherLoop)
            publishers.append(
                LoadPublisher(
                    counters: publisherCounters, run: run, number: number, connection: connection,
                    routeCount: queues.count,
                    options: options))
        }
    }

    // MARK: Load

    private func runSteadyLoad() async throws {
        try await publisherLoop.submit { [publisherCounters, publishers] in
            publisherCounters.start = .now()
            for publisher in publishers { publisher.begin() }
        }.get()
        guard try await keepRunning(options.warmup) else { return }
        let cpuBefore = ProcessUsage.total(options.processes)
        let ownCPUBefore = ProcessUsage.ownCPUSeconds
        let began = Instant.now()
        try await publisherLoop.submit { self.publisherCounters.isMeasuring = true }.get()
        try await consumerLoop.submit { self.consumerCounters.isMeasuring = true }.get()
        let first = try await counts()
        _ = try await keepRunning(options.seconds, sampling: first)
        let last = try await counts()
        report.measured = Instant.now() - began
        rates(from: first, to: last)
        try await publisherLoop.submit { self.publisherCounters.isStopped = true }.get()
        let end = try await drain()
        let cpuAfter = ProcessUsage.total(options.processes)
        report.clientCPUSeconds = ProcessUsage.ownCPUSeconds - ownCPUBefore
        guard let before = cpuBefore, let cpuAfter else { return }
        report.serverCPUSeconds = cpuAfter.cpuSeconds - before.cpuSeconds
        report.serverResidentBytes = cpuAfter.residentBytes
        let messages = end.accepted(options) - first.accepted(options)
        if messages > 0 {
            report.serverCPUPerMillion = (cpuAfter.cpuSeconds - before.cpuSeconds) * 1e6 / Double(messages)
        }
    }

    private func fillAndDrain() async throws {
        let before = ProcessUsage.total(options.processes)
        let began = Instant.now()
        try await publisherLoop.submit { [publisherCounters, publishers] in
            publisherCounters.start = .now()
            publisherCounters.isMeasuring = true
            for publisher in publishers { publisher.begin() }
        }.get()
        let options = options
        let countsAfterFill = try await progress(until: { $0.arePublishersDone }, of: { $0.accepted(options) })
        report.measured = Instant.now() - began
        rates(from: Counts(), to: countsAfterFill)
        let after = ProcessUsage.total(options.processes)
        report.serverResidentBytes = after?.residentBytes
        if let before, let after, countsAfterFill.published > 0 {
            report.serverCPUSeconds = after.cpuSeconds - before.cpuSeconds
            report.serverCPUPerMillion =
                (after.cpuSeconds - before.cpuSeconds) * 1e6 / Double(countsAfterFill.published)
        }
        guard countsAfterFill.failure == nil, options.consumers > 0 else { return }
        try await consumerLoop.submit { self.consumerCounters.isMeasuring = true }.get()
        let drainStart = Instant.now()
        do {
            try await connectConsumers()
        } catch let error as ClientError {
            throw BenchError.setupFailed("\(error)")
        }
        let end = try await progress(
            until: { $0.distinct >= countsAfterFill.accepted(options) && $0.areReadersCaughtUp }, of: { $0.delivered })
        let drainedCount = options.usesStreams ? end.delivered : end.distinct
        report.drainRate = Double(drainedCount) / max((Instant.now() - drainStart).inSeconds, 1e-9)
    }

    /// Waits until `isDone` holds, a client fails, or progress stalls.
    private func progress(
        until isDone: (Counts) -> Bool, of counter: (Counts) -> UInt64
    ) async throws -> Counts {
        var last: UInt64 = 0
        var lastProgressTime = Instant.now()
        while true {
            let now = try await counts()
            if now.failure != nil || isDone(now) { return now }
            if counter(now) != last {
                last = counter(now)
                lastProgressTime = .now()
            } else if Instant.now() - lastProgressTime > Interval(inSeconds: options.drainTimeout) {
                return now
            }
            try await pause(seconds: 0.003)
        }
    }

    /// Waits, and returns false if a client failed meanwhile. With `start`, it samples the counters every second.
    private func keepRunning(_ seconds: Double, sampling start: Counts? = nil) async throws -> Bool {
        let end = Instant.now() + Interval(inSeconds: seconds)
        var previous = start
        var nextSample = Instant.now() + .seconds(1)
        while Instant.now() < end {
            let wakeTime = start == nil ? end : min(end, nextSample)
            try await pause(seconds: min(0.1, (wakeTime - .now()).inSeconds))
            let now = try await counts()
            if now.failure != nil { return false }
            guard let before = previous, Instant.now() >= nextSample else { continue }
            report.confirmedPerSecond.append(now.accepted(options) - before.accepted(options))
            report.deliveredPerSecond.append(now.delivered - before.delivered)
            previous = now
            nextSample = nextSample + .seconds(1)
        }
        return true
    }

    private func rates(from first: Counts, to last: Counts) {
        let seconds = max(report.measured.inSeconds, 1e-9)
        report.publishRate = Double(last.published - first.published) / seconds
        report.confirmRate = Double(last.confirmed - first.confirmed) / seconds
        report.deliverRate = Double(last.delivered - first.delivered) / seconds
    }

    /// Waits for messages in flight until progress stalls.
    private func drain() async throws -> Counts {
        let options = options
        return try await progress(
            until: {
                $0.arePublishersDone && $0.areReadersCaughtUp
                    && (options.consumers == 0 || $0.distinct >= $0.accepted(options))
            },
            of: { $0.published + $0.confirmed + $0.delivered })
    }

    private func counts() async throws -> Counts {
        var counts = try await publisherLoop.submit { [publisherCounters, publishers] in
            Counts(
                published: publisherCounters.published, confirmed: publisherCounters.confirmed,
                nacked: publisherCounters.nacked,
                arePublishersDone: publishers.allSatisfy(\.isDone), failure: publisherCounters.failure)
        }.get()
        let consumed = try await consumerLoop.submit { [consumerCounters] in
            Counts(
                delivered: consumerCounters.delivered, distinct: consumerCounters.distinct,
                areReadersCaughtUp: consumerCounters.streams.allSatisfy(\.isCaughtUp), failure: consumerCounters.failure
            )
        }.get()
        counts.delivered = consumed.delivered
        counts.distinct = consumed.distinct
        counts.areReadersCaughtUp = consumed.areReadersCaughtUp
        counts.failure = counts.failure ?? consumed.failure
        return counts
    }

    // MARK: Results and cleanup

    private func collectResults() async {
        try? await publisherLoop.submit { [publisherCounters] in
            self.report.confirmLatency = publisherCounters.latencies.summary
            self.report.longestConfirmGap = publisherCounters.gaps.longest.length
            self.report.longestSendDelay = publisherCounters.longestSendDelay
            self.report.nacked = publisherCounters.nacked
            self.report.blockedCount = publisherCounters.blockedCount
        }.get()
        let sent = (try? await publisherLoop.submit { self.publishers.map(\.log) }.get()) ?? []
        try? await consumerLoop.submit { [consumerCounters] in
            self.report.deliveryLatency = consumerCounters.latencies.summary
            self.report.longestDeliveryGap = consumerCounters.gaps.longest.length
        }.get()
        let received = (try? await consumerLoop.submit { self.consumerCounters.logs }.get()) ?? []
        let withoutConfirms = options.confirmWindow == 0
        for (publishes, deliveries) in zip(sent, received) {
            var counts = Reconciliation(publishes: publishes, deliveries: deliveries)
                .integrity(withoutConfirms: withoutConfirms)
            if options.consumers == 0 {
                counts.lost = 0
                counts.firstLost = nil
            }
            report.integrity = report.integrity + counts
        }
        let (corrupt, foreign) =
            (try? await consumerLoop.submit { (self.consumerCounters.corrupt, self.consumerCounters.foreign) }.get())
            ?? (0, 0)
        report.integrity.corrupt = corrupt
        report.integrity.foreign = foreign
        let streams = (try? await consumerLoop.submit { self.consumerCounters.streams }.get()) ?? []
        report.integrity.offsets = OffsetFindings.sum(streams.map { $0.findings(now: .now()) })
        report.failure = (try? await counts())?.failure
    }

    func cleanUp() async {
        ackTimer?.cancel()
        for publisher in publishers { await publisher.close() }
        for consumer in consumers { await consumer.close() }
        if !options.usesMQTT { await queueSet.delete(on: publisherLoop) }
    }

    private var keys: LoadKeys? { options.keys == 0 ? nil : LoadKeys(count: options.keys, queues: queues) }

    private var queueSet: QueueSet {
        var set = QueueSet(names: queues, addresses: options.addresses, type: options.queueType)
        for queue in queues { set.arguments[queue] = keys?.queueArguments }
        return set
    }
}

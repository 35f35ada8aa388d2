import AMQPClient
import ManagementFormat
import NIOCore
import Primitives

/// A load without faults, which measures rates, latencies and the server's CPU. All publishers share one event loop,
/// all consumers another.
package final class LoadBench: @unchecked Sendable {
    /// What the clients of one event loop have measured.
    private final class Meter: @unchecked Sendable {
        /// False during the warm-up.
        var isOn = false
        var count: UInt64 = 0
        var latencies = Latencies()
        var gaps = GapMeter()

        func record(since start: Instant?, at now: @autoclosure () -> Instant) {
            count += 1
            guard isOn, let start, case let now = now() else { return }
            latencies.record(now - start)
            gaps.event(at: now)
        }
    }

    private struct Counts: Sendable {
        var published: UInt64 = 0
        var confirmed: UInt64 = 0
        var delivered: UInt64 = 0
        var arePublishersDone = false
        var isConsumed = false
        var failure: String?
    }

    /// Seconds between the last declaration and the memory sample.
    private static let memorySampleDelay = 30.0

    private let options: LoadOptions
    private let load: Load
    private let confirms = Meter()
    private let deliveries = Meter()
    private var publishers: [Publisher] = []
    private var consumers: [Consumer] = []
    private var report: LoadReport

    /// - Throws: as `LoadOptions.validate`.
    package init(options: LoadOptions) throws(BenchError) {
        try options.validate()
        self.options = options
        let prefix = Load.uniqueName("bench-")
        load = Load(queues: (0..<options.queues).map { "\(prefix)-\($0)" }, sizes: [options.bodySize], isSplit: true)
        load.ledger.ordersByConfirms = options.confirmWindow > 0 && !options.usesMQTT
        report = LoadReport(options: options)
    }

    /// Runs the load once. The queues are deleted before this returns, even if the task is cancelled.
    ///
    /// - Throws: `BenchError` if the setup fails, `CancellationError`. Violations are in the report.
    package func run() async throws -> LoadReport {
        var failure: (any Error)?
        do { try await measure() } catch { failure = error }
        await load.close()
        if !options.usesMQTT { await queueSet.delete() }
        if let failure { throw failure }
        return report
    }

    private var keys: LoadKeys? { options.keys == 0 ? nil : LoadKeys(count: options.keys, queues: load.queues) }

    private var queueSet: QueueSet {
        var set = QueueSet(names: load.queues, addresses: options.addresses, type: options.queueType)
        for queue in load.queues { set.arguments[queue] = keys?.queueArguments }
        return set
    }

    private func measure() async throws {
        let idleUsage = ProcessUsage.total(options.processes)
        guard options.processes.isEmpty || idleUsage != nil else {
            throw BenchError.setupFailed("at least one of the processes \(options.processes) does not exist")
        }
        report.idleResidentBytes = idleUsage?.residentBytes
        guard !options.declaresOnly else { return try await measureDeclarations() }
        report.server = try await options.usesMQTT ? ServerIdentity.ask(options.addresses[0]) : queueSet.declare()
        try await keys?.bind(at: options.addresses[0])
        if options.usesStreams && options.consumers > 0 { try await prepareStreams() }
        if options.backlog == 0 { try await connectConsumers() }
        try await connectPublishers()
        if options.backlog == 0 { try await runSteadyLoad() } else { try await fillAndDrain() }
        try await collectResults()
    }

    private func measureDeclarations() async throws {
        let began = Instant.now()
        report.server = try await queueSet.declareInTurn()
        report.measured = Instant.now() - began
        report.declareMilliseconds = report.measured.inMilliseconds / Double(options.queues)
        guard let before = report.idleResidentBytes else { return }
        try await pause(seconds: Self.memorySampleDelay)
        report.serverResidentBytes = ProcessUsage.total(options.processes)?.residentBytes
        report.residentBytesPerQueue = report.serverResidentBytes.map {
            (Double($0) - Double(before)) / Double(options.queues * options.processes.count)
        }
    }

    // MARK: Preparation

    /// Assigns queues to one of `count` clients. Every queue gets a client and every client a queue, shared if needed.
    private func queues(of index: Int, among count: Int) -> [Int] {
        count >= options.queues ? [index % options.queues] : Array(stride(from: index, to: options.queues, by: count))
    }

    private func prepareStreams() async throws {
        var checker = OffsetChecker(readers: options.consumers)
        checker.allowsTrackingRecords = report.server.isRabbitMQ
        load.streams = load.queues.map { _ in checker }
        guard options.streamAddresses.isEmpty else { return }
        let addresses = options.consumerAddresses.isEmpty ? options.addresses : options.consumerAddresses
        try await queueSet.awaitReplicas(at: Array(addresses.prefix(options.consumers)))
    }

    private func connectConsumers() async throws {
        for number in 0..<options.consumers {
            var own = Consumer.Options(
                queues: options.usesStreams ? Array(load.queues.indices) : queues(of: number, among: options.consumers),
                prefetch: options.prefetch, acknowledgeEvery: options.acknowledgeEvery)
            (own.noAck, own.usesGet, own.reader) = (options.noAck, options.usesGet, number)
            own.isShared = options.consumers > options.queues
            let name = "\(load.queues[0])-consumer-\(number)"
            let consumer = Consumer(
                options.plan(for: number, named: name, ownAddresses: options.consumerAddresses), own, of: load)
            consumer.onDelivery = { [deliveries] _, stamp, _ in deliveries.record(since: stamp?.time, at: .now()) }
            if options.keys > 0 { consumer.group = { [keys = options.keys] in LoadKeys.key(of: $0, among: keys) } }
            consumers.append(consumer)
            try await consumer.client.connect()
        }
    }

    private func connectPublishers() async throws {
        let routes = try keys?.routes(isPersistent: options.isPersistent)
        for number in 0..<options.publishers {
            var own = Publisher.Options(
                queues: queues(of: number, among: options.publishers), rate: options.rate / Double(options.publishers),
                window: options.confirmWindow, resendDelay: nil)
            (own.phase, own.isPersistent) = (Double(number) / Double(options.publishers), options.isPersistent)
            if options.backlog > 0 { own.limit = options.backlog / UInt64(options.publishers) }
            if let routes {
                // The key decides the queue.
                own.queues = Array(load.queues.indices.prefix(2))
                own.routing = (routes, { LoadKeys.key(of: $0, among: routes.count) })
            }
            let name = "\(load.queues[0])-publisher-\(number)"
            let publisher = Publisher(
                options.plan(for: number, named: name, ownAddresses: options.publisherAddresses), own, of: load)
            publisher.onConfirm = { [confirms] due, _, now in confirms.record(since: due, at: now) }
            publishers.append(publisher)
            try await publisher.client.connect()
        }
        // The ledger must know the connections before their first messages arrive.
        try await load.ask {}
    }

    // MARK: Load

    private func beginPublishing(isMeasured: Bool) {
        load.publisherLoop.execute { [self] in
            confirms.isOn = isMeasured
            let start = Instant.now()
            for publisher in publishers { publisher.begin(at: start) }
        }
    }

    private func runSteadyLoad() async throws {
        beginPublishing(isMeasured: false)
        guard try await keepRunning(options.warmup) else { return }
        let (before, ownCPU, began) = (ProcessUsage.total(options.processes), ProcessUsage.ownCPUSeconds, Instant.now())
        load.publisherLoop.execute { self.confirms.isOn = true }
        Load.eventLoop.execute { self.deliveries.isOn = true }
        let first = try await counts()
        _ = try await keepRunning(options.seconds, sampling: first)
        recordRates(from: first, to: try await counts(), since: began)
        load.publisherLoop.execute { for publisher in self.publishers { publisher.stop() } }
        let end = try await progress { $0.arePublishersDone && $0.isConsumed }
        report.clientCPUSeconds = ProcessUsage.ownCPUSeconds - ownCPU
        recordUsage(since: before, messages: accepted(end) - accepted(first))
    }

    private func fillAndDrain() async throws {
        let (before, began) = (ProcessUsage.total(options.processes), Instant.now())
        beginPublishing(isMeasured: true)
        let filled = try await progress(until: \.arePublishersDone)
        recordRates(from: Counts(), to: filled, since: began)
        recordUsage(since: before, messages: filled.published)
        guard filled.failure == nil, options.consumers > 0 else { return }
        deliveries.isOn = true
        let drainStart = Instant.now()
        try await connectConsumers()
        let end = try await progress(until: \.isConsumed)
        report.drainRate = Double(end.delivered) / max((Instant.now() - drainStart).inSeconds, 1e-9)
    }

    /// The count from which rates are computed.
    private func accepted(_ counts: Counts) -> UInt64 {
        options.confirmWindow == 0 ? counts.published : counts.confirmed
    }

    /// Waits until `isDone` holds, a client fails, or progress stalls.
    private func progress(until isDone: (Counts) -> Bool) async throws -> Counts {
        var (last, lastProgress): (UInt64, Instant) = (0, .now())
        while true {
            let now = try await counts()
            let total = now.published + now.confirmed + now.delivered
            if exchange(&last, with: total) != total { lastProgress = .now() }
            if now.failure != nil || isDone(now) || (.now() - lastProgress).inSeconds > options.drainTimeout {
                return now
            }
            try await pause(seconds: 0.003)
        }
    }

    /// Waits, and returns false if a client failed meanwhile. With `start`, it samples the counters every second.
    private func keepRunning(_ seconds: Double, sampling start: Counts? = nil) async throws -> Bool {
        let end = Instant.now() + Interval(inSeconds: seconds)
        var (previous, nextSample) = (start, Instant.now() + .seconds(1))
        while Instant.now() < end {
            try await pause(seconds: min(0.1, ((start == nil ? end : min(end, nextSample)) - .now()).inSeconds))
            let now = try await counts()
            if now.failure != nil { return false }
            guard let before = previous, Instant.now() >= nextSample else { continue }
            report.confirmedPerSecond.append(accepted(now) - accepted(before))
            report.deliveredPerSecond.append(now.delivered - before.delivered)
            (previous, nextSample) = (now, nextSample + .seconds(1))
        }
        return true
    }

    private func recordRates(from first: Counts, to last: Counts, since began: Instant) {
        report.measured = Instant.now() - began
        let seconds = max(report.measured.inSeconds, 1e-9)
        report.publishRate = Double(last.published - first.published) / seconds
        report.confirmRate = Double(last.confirmed - first.confirmed) / seconds
        report.deliverRate = Double(last.delivered - first.delivered) / seconds
    }

    private func recordUsage(since before: ProcessUsage?, messages: UInt64) {
        guard let before, let after = ProcessUsage.total(options.processes) else { return }
        (report.serverCPUSeconds, report.serverResidentBytes) = (
            after.cpuSeconds - before.cpuSeconds, after.residentBytes
        )
        if messages > 0 { report.serverCPUPerMillion = (after.cpuSeconds - before.cpuSeconds) * 1e6 / Double(messages) }
    }

    private func counts() async throws -> Counts {
        @Sendable func failure(of clients: [LoadClient]) -> String? {
            clients.lazy.compactMap { client in client.lastError.map { "\(client.plan.name): \($0)" } }.first
        }
        let published = try await load.publisherLoop.submit { [self] in
            Counts(
                published: publishers.reduce(0) { $0 + $1.count }, confirmed: confirms.count,
                arePublishersDone: publishers.allSatisfy(\.isDone), failure: failure(of: publishers.map(\.client)))
        }.get()
        return try await load.ask { [self] in
            var counts = published
            counts.delivered = deliveries.count
            let held = consumers.reduce(0) { $0 + UInt64($1.unacknowledgedCount) }
            if load.ledger.pending <= held { for consumer in consumers { consumer.acknowledge() } }
            counts.isConsumed = options.consumers == 0 || load.ledger.pending == 0 && load.areStreamsRead
            counts.failure = counts.failure ?? failure(of: consumers.map(\.client))
            return counts
        }
    }

    private func collectResults() async throws {
        report.failure = try await counts().failure
        try await load.publisherLoop.submit { [self] in
            for publisher in publishers { publisher.stop() }
            (report.confirmLatency, report.longestConfirmGap) = (
                confirms.latencies.summary, confirms.gaps.longest.length
            )
            report.longestSendDelay = publishers.map(\.longestLag).max() ?? .zero
            report.nacked = publishers.reduce(0) { $0 + $1.refusals }
            report.blockedCount = publishers.reduce(0) { $0 + $1.blockedCount }
        }.get()
        try await load.ask { [self] in
            report.deliveryLatency = deliveries.latencies.summary
            (report.longestDeliveryGap, report.integrity) = (deliveries.gaps.longest.length, load.integrity)
        }
        if options.confirmWindow == 0 { report.integrity.confirmed = 0 }
        if report.failure == nil && options.consumers > 0 && report.integrity.lost > 0 {
            report.failure = await reasonForMissingMessages()
        }
        // A message that is missing after a client has failed may well be in its queue.
        if report.failure != nil && options.consumers > 0 { report.integrity.unchecked = report.integrity.lost }
        if report.failure != nil || options.consumers == 0 {
            (report.integrity.lost, report.integrity.firstLost) = (0, nil)
        }
    }

    /// Why the broker may still have the messages that have not arrived; nil if they are lost.
    private func reasonForMissingMessages() async -> String? {
        let names = options.usesMQTT || options.usesStreams ? [] : load.queues
        for address in Set(options.addresses + options.consumerAddresses) {
            var queues = QueueSet(names: names, addresses: [address])
            queues.timeout = .seconds(5)
            guard let count = try? await queues.messageCount() else { return "\(address) does not answer" }
            if count > 0 { return "deliveries stopped with \(count.counted("message")) in the queues" }
        }
        for consumer in consumers where await !consumer.client.close() {
            return "\(consumer.client.plan.name): the broker does not answer"
        }
        return nil
    }
}

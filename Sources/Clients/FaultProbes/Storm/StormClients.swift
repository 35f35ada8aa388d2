import AMQPClient
import Bench
import NIOCore
import Primitives

/// The state that a storm's clients share on their event loop.
final class StormState: @unchecked Sendable {
    let queues: [StormQueue]
    let deadLetters: String
    /// The body formats, which are distinguished by size.
    let bodies = [64, 512, 4_096].map { MessageBody(size: $0) }
    var ledger: StormLedger
    /// Set while faults are injected.
    var timeline: ConfirmTimeline?
    /// Set at the end, when the consumers of the backlog queue stop lagging and drain it.
    var isDraining = false

    init(run: UInt32, options: StormOptions) {
        let prefix = "storm-\(String(run, radix: 16))"
        let streams = (0..<options.streams).map {
            StormQueue(name: "\(prefix)-stream-\($0)", isStream: true, hasRetention: $0 % 2 == 1)
        }
        queues =
            (0..<options.queues).map { StormQueue(name: "\(prefix)-\($0)") }
            + options.features.map { StormQueue(name: "\(prefix)-\($0.rawValue)", feature: $0) } + streams
            + [StormQueue(name: "\(prefix)-backlog", isBacklog: true)]
        deadLetters = "\(prefix)-dead"
        ledger = StormLedger(run: run, rules: queues.map { $0.feature?.rule ?? PlainRule() }, start: .now())
    }

    /// Returns the stamp of a delivered body; nil if the body is corrupt.
    func stamp(of body: UnsafeRawBufferPointer) -> MessageStamp? { bodies.first { $0.size == body.count }?.read(body) }

    func queueSet(_ addresses: [ClientSettings]) -> QueueSet {
        var set = QueueSet(names: queues.map(\.name), addresses: addresses)
        for queue in queues {
            if let feature = queue.feature { set.arguments[queue.name] = feature.arguments(deadLetters: deadLetters) }
        }
        if !set.arguments.isEmpty { set.names.append(deadLetters) }
        set.names += queues.filter { $0.end != $0.name }.map(\.end)
        for stream in queues where stream.isStream {
            set.arguments[stream.name] = StormStream.arguments(hasRetention: stream.hasRetention)
        }
        return set
    }
}

struct StormQueue: Sendable {
    let name: String
    var feature: StormFeature?
    var isStream = false
    /// Whether the queue is a stream whose messages expire.
    var hasRetention = false
    /// Whether the consumers lag, so that the queue has both ready and unacknowledged messages at every fault.
    var isBacklog = false

    /// The size of that backlog, and how many of its messages each consumer keeps unacknowledged.
    static let backlog: UInt64 = 400
    static let backlogPrefetch: UInt16 = 50
    /// The maximum publish rate of the backlog queue, per second.
    static let backlogRate = 200.0

    /// The queue from which the messages are consumed.
    var end: String { feature == .transactions ? "\(name)-end" : name }
}

/// All clients of a storm. Its `async` members may be called from anywhere.
final class StormClients: @unchecked Sendable {
    /// The size of the backlog that each publisher builds for the final check.
    private static let finalBacklog: UInt64 = 200

    private let options: StormOptions
    private let state: StormState
    private let eventLoop: any EventLoop
    private let publishers: [StormPublisher]
    private let consumers: [StormConsumer]
    private let lengthSampler: QueueLengthSampler?
    private let deadLetterConsumer: DeadLetterConsumer?
    private let movers: [StormTransactionMover]
    private let streams: [StormStream]

    init(options: StormOptions, state: StormState, server: ServerIdentity, eventLoop: any EventLoop) throws(ClientError)
    {
        self.options = options
        self.state = state
        self.eventLoop = eventLoop
        // The queues with features, the streams and the backlog follow the plain queues.
        let specialQueues = options.queues..<state.queues.count
        var publishers: [StormPublisher] = []
        for (number, queue) in ((0..<options.publishers).map { $0 % options.queues } + specialQueues).enumerated() {
            publishers.append(
                try StormPublisher(state: state, number: number, queue: queue, options: options, eventLoop: eventLoop))
        }
        self.publishers = publishers
        let consumedQueues =
            (0..<options.consumers).map { $0 % options.queues }
            + specialQueues.filter { !state.queues[$0].isStream }.flatMap {
                repeatElement($0, count: StormFeature.consumers)
            }
        consumers = consumedQueues.enumerated().map {
            StormConsumer(state: state, number: $0, queue: $1, options: options, eventLoop: eventLoop)
        }
        let isSpecial = !options.features.isEmpty
        lengthSampler =
            options.features.contains(where: \.hasLimit)
            ? QueueLengthSampler(state: state, options: options, eventLoop: eventLoop) : nil
        deadLetterConsumer = isSpecial ? DeadLetterConsumer(state: state, options: options, eventLoop: eventLoop) : nil
        var movers: [StormTransactionMover] = []
        for queue in state.queues where queue.end != queue.name {
            movers.append(
                try StormTransactionMover(from: queue.name, to: queue.end, options: options, eventLoop: eventLoop))
        }
        self.movers = movers
        streams = specialQueues.filter { state.queues[$0].isStream }.map {
            StormStream(state: state, queue: $0, server: server, options: options, eventLoop: eventLoop)
        }
    }

    /// The clients that are in use while faults are injected.
    private var liveClients: [any ProbeClient] {
        let amqp: [AMQPProbeClient] =
            publishers.map(\.client) + consumers.map(\.client) + movers.map(\.client)
            + [lengthSampler?.client, deadLetterConsumer?.client].compactMap(\.self)
        return amqp.map { $0 as any ProbeClient } + streams.flatMap(\.liveClients)
    }

    private var clients: [any ProbeClient] { liveClients + streams.map(\.replayClient) }

    /// Connects all clients, consumers first, and returns once messages flow.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func start() async throws {
        try await eventLoop.submit {
            for consumer in self.consumers { consumer.client.start() }
            self.lengthSampler?.client.start()
            self.deadLetterConsumer?.client.start()
            for mover in self.movers { mover.client.start() }
            for client in self.streams.flatMap(\.liveClients) { client.start() }
        }.get()
        let consume = try await wait(on: eventLoop, seconds: 30) { self.consumers.allSatisfy(\.isReady) }
        try await eventLoop.submit { for publisher in self.publishers { publisher.client.start() } }.get()
        let isTrafficFlowing = try await wait(on: eventLoop, seconds: 30) {
            self.publishers.allSatisfy { $0.count > 10 }
                && self.state.ledger.confirmed > 100 && self.state.ledger.deliveries > 100
                && self.state.ledger.confirmed(in: self.state.queues.count - 1) >= StormQueue.backlog
        }
        guard consume && isTrafficFlowing else {
            let lastErrorText = try await eventLoop.submit { self.clients.compactMap(\.lastError).first }.get()
            throw BenchError.setupFailed(
                "no messages passed through the queues before the first fault\(lastErrorText.map { ": \($0)" } ?? "")")
        }
    }

    func beginTimeline(at start: Instant) async throws {
        try await eventLoop.submit { self.state.timeline = ConfirmTimeline(start: start) }.get()
    }

    func endTimeline() async throws -> ConfirmTimeline? {
        try await eventLoop.submit {
            self.state.timeline?.extend(to: .now())
            return self.state.timeline.take()
        }.get()
    }

    /// The confirmed messages that no consumer has acknowledged.
    func messagesAtRisk() async throws -> UInt64 { try await eventLoop.submit { self.state.ledger.unackedCount }.get() }

    /// Waits for a new confirm from each queue, so that an ongoing outage is measured in full.
    func awaitService() async throws {
        let now = Instant.now()
        _ = try await wait(on: eventLoop, seconds: options.drainTimeout) { self.state.ledger.isServed(since: now) }
    }

    func disconnect(_ number: Int) async throws {
        try await eventLoop.submit {
            let clients = self.liveClients
            clients[number % clients.count].drop("dropped by the storm")
        }.get()
    }

    /// Returns the longest confirm gap of any queue in the round.
    ///
    /// - Parameter isOver: no more confirms are due.
    func endRound(isOver: Bool = false) async throws -> (queue: Int, gap: GapMeter.Gap) {
        try await eventLoop.submit { self.state.ledger.endRound(at: isOver ? nil : .now()) }.get()
    }

    /// Stops publishing, then waits until all messages are confirmed, delivered and acknowledged. Gives up after
    /// `drainTimeout` without progress. Returns the number of confirmed sends that are still unacknowledged.
    func drain() async throws -> UInt64 {
        let backloggedQueues = state.queues.indices.filter { state.queues[$0].feature?.needsBacklog == true }
        try await eventLoop.submit {
            self.state.isDraining = true
            for stream in self.streams { stream.replayClient.start() }
        }.get()
        try await buildBacklog(backloggedQueues)
        try await eventLoop.submit { for publisher in self.publishers { publisher.stop() } }.get()
        try await waitWhileProgressing { self.publishers.allSatisfy(\.isSettled) }
        let drainConsumers = backloggedQueues.map {
            StormConsumer(state: state, number: consumers.count + $0, queue: $0, options: options, eventLoop: eventLoop)
        }
        try await eventLoop.submit {
            for queue in backloggedQueues { self.state.ledger.beginDrain(queue: queue, at: .now()) }
            for consumer in drainConsumers { consumer.client.start() }
        }.get()
        try await waitWhileProgressing {
            self.state.ledger.unackedCount <= self.streams.reduce(0) { $0 + $1.checker.expiredUnread }
                && self.streams.allSatisfy(\.checker.isCaughtUp)
        }
        // Unconfirmed messages and duplicates may still arrive.
        try await waitForSilence(seconds: 1)
        let missing = try await eventLoop.submit {
            for stream in self.streams { self.state.ledger.expire(stream.checker.expiredUnread, queue: stream.queue) }
            return self.state.ledger.unackedCount
        }.get()
        try await close(consumers + drainConsumers)
        return missing
    }

    /// Publishes to these queues while they have no consumers.
    private func buildBacklog(_ queues: [Int]) async throws {
        guard !queues.isEmpty else { return }
        try await close(consumers.filter { queues.contains($0.queue) })
        let publishers = publishers.filter { queues.contains($0.queue) }
        let counts = try await eventLoop.submit { publishers.map(\.count) }.get()
        _ = try await wait(on: eventLoop, seconds: options.drainTimeout) {
            zip(publishers, counts).allSatisfy { $0.count >= $1 + Self.finalBacklog }
        }
    }

    /// Consumes any remaining messages. Finding an acknowledged one is a violation.
    func consumeLeftovers() async throws {
        let leftoverConsumers = state.queues.indices.filter { !state.queues[$0].isStream }.map {
            StormConsumer(state: state, number: $0, queue: $0, options: options, eventLoop: eventLoop)
        }
        try await eventLoop.submit { for leftoverConsumer in leftoverConsumers { leftoverConsumer.client.start() } }
            .get()
        _ = try await wait(on: eventLoop, seconds: 30) { leftoverConsumers.allSatisfy(\.isReady) }
        try await waitForSilence(seconds: 1)
        try await close(leftoverConsumers)
        if let deadLetterConsumer {
            await withCheckedContinuation { continuation in
                eventLoop.execute { deadLetterConsumer.client.close { _ in continuation.resume() } }
            }
        }
        try await eventLoop.submit { self.state.ledger.runFinalChecks(at: .now()) }.get()
    }

    private func waitWhileProgressing(until condition: @escaping @Sendable () -> Bool) async throws {
        while true {
            let lastProgress = try await eventLoop.submit { self.progress }.get()
            let hasProgressed = try await wait(on: eventLoop, seconds: options.drainTimeout) {
                condition() || self.progress != lastProgress
            }
            let isDone = try await eventLoop.submit(condition).get()
            if isDone || !hasProgressed { return }
        }
    }

    private func waitForSilence(seconds: Double) async throws {
        while true {
            let lastProgress = try await eventLoop.submit { self.progress }.get()
            let hasProgressed = try await wait(on: eventLoop, seconds: seconds) { self.progress != lastProgress }
            if !hasProgressed { return }
        }
    }

    /// Grows with every confirm and delivery.
    private var progress: UInt64 {
        let reads: UInt64 = streams.reduce(0) { $0 + $1.checker.reads }
        return state.ledger.confirmed + state.ledger.deliveries + state.ledger.deadLetterCounts.values.reduce(0, +)
            + reads
    }

    private func close(_ consumers: [StormConsumer]) async throws {
        for consumer in consumers {
            await withCheckedContinuation { continuation in
                eventLoop.execute { consumer.close { continuation.resume() } }
            }
        }
    }

    func fill(_ report: StormReport) async throws -> StormReport {
        try await eventLoop.submit {
            var report = report
            report.integrity = self.state.ledger.integrity
            report.integrity.resent = self.publishers.reduce(0) { $0 + $1.resends }
            report.messages = self.publishers.reduce(0) { $0 + $1.count }
            report.integrity.unconfirmed = self.publishers.reduce(0) { $0 + UInt64($1.unconfirmedCount) }
            report.redeliveries = self.state.ledger.redeliveries
            report.returned = self.consumers.reduce(0) { $0 + $1.returned }
            report.nacks = self.state.ledger.nacks
            report.acksUndone = self.state.ledger.acksUndone
            report.ruleViolations = self.state.ledger.ruleViolations
            report.deadLetterCounts = self.state.ledger.deadLetterCounts
            report.measurements = self.lengthSampler?.measurements ?? 0
            report.prefetchOverruns = self.consumers.reduce(0) { $0 + $1.prefetchOverruns }
            report.repeatedConfirms = self.clients.reduce(0) { $0 + $1.repeatedConfirms }
            report.connectionsLost = self.clients.reduce(0) { $0 + $1.losses }
            report.notes = self.state.ledger.notes + self.state.ledger.lostNames
            let findings = self.streams.map { $0.checker.findings(now: .now()) }
            report.integrity.offsets = OffsetFindings.sum(findings)
            for (stream, found) in zip(self.streams, findings) {
                if let violation = found.firstViolation { report.notes.append("queue \(stream.queue): \(violation)") }
            }
            report.problems += self.clients.compactMap(\.violation)
            return report
        }.get()
    }

    func close() async {
        try? await eventLoop.submit { for client in self.clients { client.close() } }.get()
    }
}

import AMQPClient
import Bench
import NIOCore
import Primitives

/// A load that runs until it is stopped: one publisher with confirms and one consumer. Each moves to the next address
/// when its connection fails. The load lives on its event loop.
///
/// The consumer lags behind, so that the queue has both ready and unacknowledged messages at every fault. A message
/// counts as delivered only when it is acknowledged, so the broker has to keep both kinds.
package final class CheckedLoad: @unchecked Sendable {
    /// The saved state of a stopped load, from which another process can continue.
    package struct Checkpoint: Codable, Sendable {
        fileprivate let prefix: String
        fileprivate let ledger: LoadLedger.Checkpoint
    }

    package enum Order { case run, pause, stop }

    /// Called with each period in which a client waited for a confirm or a delivery.
    var onWait: (OutageLog.Wait) -> Void = { _ in }
    var onConfirm: (Interval, Instant) -> Void = { _, _ in }
    var order = Order.run {
        didSet { if order == .stop && oldValue != .stop { beginDrain() } }
    }
    /// Set when the broker reports that the queue does not exist.
    var lacksQueue = false
    private(set) var server: ServerIdentity?
    private(set) var lastConfirm = Instant.now()

    private let eventLoop: any EventLoop
    private let shape: LoadShape
    private let bodies: LoadBodies
    private let route: PublishRoute
    private let publisher: AMQPProbeClient
    private let consumer: LaggingConsumer
    private var ledger: LoadLedger
    private var gaps = ConfirmGaps()
    /// The numbers of the current channel's unconfirmed messages, by publish sequence number.
    private var unconfirmed: [UInt64: UInt64] = [:]
    private var toResend: [UInt64]
    /// The number of new messages that the rate allows now.
    private var sendCredit = 0.0
    private var lastTick = Instant.now()
    private var nextTick = Instant.distantFuture
    /// The latest period in which this process was not scheduled.
    private var lastStall = Instant.zero..<Instant.zero
    private(set) var longestPause = Interval.zero
    /// Nil while the publisher has no channel in confirm mode.
    private var lastProgress: Instant?
    private var hasLostConnection = false
    /// Set by a nack or a return. Messages are then sent one at a time, so that a full queue is not flooded.
    private var isRefused = false

    init(queue: LoadQueue, shape: LoadShape, from checkpoint: Checkpoint? = nil, eventLoop: any EventLoop) throws {
        self.eventLoop = eventLoop
        self.shape = shape
        bodies = LoadBodies(prefix: checkpoint?.prefix, size: shape.bodySize)
        ledger =
            checkpoint.map { LoadLedger($0.ledger, at: .now()) } ?? LoadLedger(rate: shape.rate, backlog: shape.backlog)
        toResend = ledger.unconfirmed
        route = try queue.route()
        publisher = queue.client("publisher", first: 1, shape: shape, eventLoop: eventLoop)
        consumer = LaggingConsumer(of: queue, shape: shape, bodies: bodies, eventLoop: eventLoop)
        publisher.onOpen = { [self] channel in
            server = publisher.server
            channel.onConfirm = { [self] in if channel === publisher.channel { confirmed($0, isPositive: $1) } }
            channel.onReturn = { [self] in if channel === publisher.channel { handleReturn($1.body) } }
            channel.confirmSelect(publisher.then { [self] in lastProgress = .now() })
        }
        publisher.onConnectionLoss = { [self] in
            toResend = (toResend + unconfirmed.values).sorted()
            (unconfirmed, lastProgress, hasLostConnection) = ([:], nil, true)
        }
        consumer.onDelivery = { [self] wait in
            if let wait { report(wait) }
            acknowledge()
        }
        consumer.client.onConnectionLoss = { [self] in
            consumer.recordConnectionLoss()
            ledger.noteDisconnectedConsumer()
            if consumer.client.lacksQueue { lacksQueue = true }
        }
    }

    /// Runs the light load on an existing queue. At the end, waits up to three seconds for messages in flight.
    ///
    /// - Parameters:
    ///   - checkpoint: the state to continue from.
    ///   - report: receives the totals ten times a second, and returns whether to run, pause or stop.
    ///   - save: receives the final state.
    package static func run(
        queue: LoadQueue, from checkpoint: Checkpoint?, report: (LoadTotals) throws -> Order,
        save: (Checkpoint) throws -> Void
    ) async throws {
        try await withEventLoop { eventLoop in
            let load = try CheckedLoad(queue: queue, shape: .light, from: checkpoint, eventLoop: eventLoop)
            eventLoop.execute { load.start() }
            while true {
                let order = try report(try await eventLoop.submit({ load.totals() }).get())
                eventLoop.execute { load.order = order }
                if order == .stop { break }
                try await pause(seconds: order == .run ? 0.1 : 0.3)
            }
            for _ in 0..<150 {
                if try await eventLoop.submit({ load.ledger.isSettled }).get() { break }
                try await pause(seconds: 0.02)
            }
            let (totals, savedState) = try await eventLoop.submit { load.finish() }.get()
            _ = try report(totals)
            try save(savedState)
            await load.close()
        }
    }

    func start() {
        publisher.start()
        consumer.client.start()
        tick()
    }

    var isFilled: Bool { ledger.newestConfirmed >= shape.backlog && sendCredit < 2 && consumer.hasReceived }
    var hasUnconfirmed: Bool { !unconfirmed.isEmpty || !toResend.isEmpty }
    var sent: UInt64 { ledger.sent }

    var placement: String {
        let (sender, receiver) = (publisher.channel?.connection.settings, consumer.client.channel?.connection.settings)
        guard let sender, let receiver, "\(sender)" != "\(receiver)" else { return "" }
        return " The publisher begins at \(sender), and the consumer at \(receiver)."
    }

    /// Why the load makes no progress, if that is known.
    var blockingReason: String? {
        if isRefused { return "the broker refuses the messages" }
        if publisher.channel == nil { return publisher.lastError }
        return consumer.hasReceived && consumer.client.channel != nil ? nil : consumer.client.lastError
    }

    func currentWaits(at now: Instant) -> [OutageLog.Wait] {
        let confirm = gaps.waitingSince.map {
            OutageLog.Wait(
                .confirm, from: Instant(nanoseconds: $0 * 1_000), to: now, hasLostConnection: hasLostConnection)
        }
        return [confirm, consumer.wait(until: now)].compactMap(\.self)
    }

    /// The time until which the broker may keep messages for a lost connection of the consumer.
    var heldUntil: Instant? { consumer.lastLoss.map { $0 + LoadLedger.holdTime } }

    func totals() -> LoadTotals {
        let now = Instant.now()
        // Keep the totals of a paused load constant, so that the caller need not save them again.
        if order != .pause { gaps.measuredAt = now.nanoseconds / 1_000 }
        if let heldUntil, now > heldUntil, now - lastConfirm < .seconds(1) { ledger.noteReturnedMessages() }
        var totals = ledger.totals(at: now)
        totals.gaps = gaps
        totals.serverBuild = server?.build
        (totals.publisherPort, totals.consumerPort) = (publisher.port, consumer.client.port)
        return totals
    }

    /// Stops counting, and returns the final state. Later deliveries stay in the queue for the next load.
    func finish() -> (totals: LoadTotals, checkpoint: Checkpoint) {
        consumer.isFinished = true
        var totals = totals()
        (totals.gaps, totals.publisherPort, totals.consumerPort) = (nil, nil, nil)
        return (totals, Checkpoint(prefix: bodies.prefix, ledger: ledger.checkpoint))
    }

    func close() async {
        for client in [publisher, consumer.client] {
            await withCheckedContinuation { done in eventLoop.execute { client.close { _ in done.resume() } } }
        }
    }

    /// Sends a marker message after the stop. Once it is delivered, earlier messages that are missing count as lost.
    func sendEndMarker() { if !hasUnconfirmed { toResend.append(ledger.send(at: .now())) } }

    private func beginDrain() {
        sendCredit = 0
        consumer.beginDrain()
    }

    private func acknowledge() {
        let limit = ledger.newestConfirmed - min(ledger.newestConfirmed, UInt64(shape.backlog))
        // Also acknowledge a number that was never sent, which would otherwise block the messages behind it.
        while let number = consumer.acknowledge(if: { $0 <= limit || order == .stop || !ledger.wasSent($0) }) {
            ledger.deliver(number)
        }
        consumer.expect(through: ledger.newestConfirmed)
    }

    private func detectStall(at now: Instant) {
        guard now - nextTick > .milliseconds(20) else { return }
        // On a busy machine, short stalls follow a long one, and must not displace it.
        let previous = lastStall.upperBound - lastStall.lowerBound
        if max(now - nextTick, now - lastStall.upperBound) > previous { lastStall = nextTick..<now }
        longestPause = max(longestPause, now - nextTick)
    }

    /// Excludes this process's own pause from a wait: a response read right after it may have arrived at its start.
    private func earliestArrival(of now: Instant) -> Instant {
        detectStall(at: now)
        return now - lastStall.upperBound < .milliseconds(5) ? lastStall.lowerBound : now
    }

    /// Deducts this process's own pause from a wait, unless the wait went on for as long again afterwards.
    private func report(_ wait: OutageLog.Wait) {
        detectStall(at: wait.to)
        let stalled = lastStall.upperBound - max(lastStall.lowerBound, wait.from)
        var end = wait.to
        if end - lastStall.upperBound < stalled { end.nanoseconds -= stalled.nanoseconds }
        onWait(OutageLog.Wait(wait.kind, from: wait.from, to: end, hasLostConnection: wait.hasLostConnection))
    }

    private func tick() {
        guard !publisher.isClosed else { return }
        let isIdle = order == .pause || order == .run && sendCredit < 1 && !hasUnconfirmed
        let period = order == .pause ? .idlePeriod : min(shape.interval, isIdle ? .idlePeriod : .milliseconds(5))
        eventLoop.scheduleTask(in: .nanoseconds(Int64(max(period.nanoseconds, 1_000_000)))) { self.tick() }
        let now = Instant.now()
        detectStall(at: now)
        nextTick = now + period
        acknowledge()
        if order == .run { createDueMessages(at: now) }
        lastTick = now
        if !toResend.isEmpty { gaps.sent(at: now.nanoseconds / 1_000) }
        guard let progress = lastProgress, let channel = publisher.channel, channel.isOpen else { return }
        if unconfirmed.isEmpty {
            lastProgress = now
        } else if now - progress > shape.silenceTimeout {
            return publisher.drop("no confirm")
        }
        let count = !isRefused ? toResend.count : unconfirmed.isEmpty ? min(1, toResend.count) : 0
        for number in toResend.prefix(count) {
            bodies.body(number).withUnsafeBytes { unconfirmed[channel.publish(route, body: $0)] = number }
        }
        toResend.removeFirst(count)
        channel.flush()
    }

    /// Creates the messages that are due. It does so even without a connection, so that their wait shows the outage.
    private func createDueMessages(at now: Instant) {
        let windowSpace = ledger.hasCapacity ? shape.window - unconfirmed.count - toResend.count : 0
        if windowSpace > 0 { sendCredit += min(now - lastTick, .idlePeriod * 2).inSeconds * shape.rate }
        // The first messages fill the backlog at once.
        if ledger.isSettled { sendCredit = max(sendCredit, Double(shape.backlog)) }
        let count = max(0, min(windowSpace, Int(sendCredit)))
        for _ in 0..<count { toResend.append(ledger.send(at: now)) }
        sendCredit -= Double(count)
    }

    /// Resends a returned message. The broker confirms it too, although no queue has stored it.
    private func handleReturn(_ body: Bytes) {
        lacksQueue = true
        let number = body.withUnsafeBytes(bodies.number)
        guard let (tag, number) = unconfirmed.first(where: { $0.value == number }) else { return }
        (unconfirmed[tag], isRefused) = (nil, true)
        toResend.append(number)
    }

    private func confirmed(_ run: ClosedRange<UInt64>, isPositive: Bool) {
        let now = Instant.now()
        lastProgress = now
        let numbers = run.compactMap { unconfirmed.removeValue(forKey: $0) }
        guard !numbers.isEmpty else { return }
        isRefused = !isPositive
        guard isPositive else {
            toResend = (numbers + toResend).sorted()
            return
        }
        let arrival = earliestArrival(of: now)
        for number in numbers { if let latency = ledger.confirm(number, at: arrival) { onConfirm(latency, now) } }
        for wait in currentWaits(at: now) where wait.kind == .confirm { report(wait) }
        (lastConfirm, hasLostConnection) = (now, false)
        gaps.confirmed(at: now.nanoseconds / 1_000, isWaiting: hasUnconfirmed)
        consumer.switchNodeIfStarved(at: now)
    }
}

extension Interval {
    /// The longest time between two ticks of a load.
    fileprivate static let idlePeriod = Interval.milliseconds(100)
}

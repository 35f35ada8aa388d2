import AMQPClient
import Bench
import NIOCore
import Primitives

/// A light load that runs until it is stopped: one publisher with confirms and one consumer, which both move to the
/// next node when theirs fails. It lives on its event loop.
///
/// The consumer stays a second behind, so that every fault finds confirmed messages both ready and unacknowledged. A
/// message counts as delivered only when it is acknowledged, so the broker has to keep both kinds.
package final class CheckedLoad: @unchecked Sendable {
    /// The account of a load that has stopped.
    package struct Checkpoint: Codable, Sendable {
        fileprivate let prefix: String
        fileprivate let ledger: LoadLedger.Checkpoint
    }

    package enum Order { case run, pause, stop }

    package static let rate = 200
    /// The number of confirmed messages that stay in the queue. The consumer holds half of them.
    package static let backlog = rate
    /// How long the publisher waits for a confirm before it tries the next node.
    private static let confirmTimeout = Interval.seconds(2)
    /// The most unconfirmed messages.
    private static let window = 1_000
    /// After this many confirms without a delivery, the consumer tries the next node, because its own may be cut off.
    private static let starvationLimit = 2 * rate

    private let eventLoop: any EventLoop
    private let route: PublishRoute
    /// Tells this account's messages from those of earlier ones and of other publishers.
    private let prefix: String
    private let publisher: AMQPProbeClient
    private let consumer: AMQPProbeClient
    private var ledger: LoadLedger
    private var gaps = ConfirmGaps()
    private var serverBuild: String?
    private var confirmsSinceDelivery = 0
    /// The unconfirmed messages of the present channel, by their publish numbers.
    private var unconfirmed: [UInt64: UInt64] = [:]
    private var toResend: [UInt64]
    /// Nil while the publisher has no channel in confirm mode.
    private var lastProgress: Instant?
    /// The deliveries of the present channel that have not been acknowledged.
    private var held = Ring<(tag: UInt64, number: UInt64)>()
    private var order = Order.run
    /// Once the account is closed, deliveries are left to the next load.
    private var isFinished = false

    private init(queue: LoadQueue, from checkpoint: Checkpoint?, eventLoop: any EventLoop) throws {
        prefix = checkpoint?.prefix ?? "load \(String(UInt32.random(in: 0 ... .max), radix: 16)) message "
        ledger = checkpoint.map { LoadLedger($0.ledger, at: .now()) } ?? LoadLedger()
        toResend = ledger.unconfirmed
        self.eventLoop = eventLoop
        route = try queue.route()
        publisher = AMQPProbeClient(storm: queue.addresses, first: 1, name: "load publisher", eventLoop: eventLoop)
        consumer = AMQPProbeClient(storm: queue.addresses, first: 2, name: "load consumer", eventLoop: eventLoop)
        publisher.onOpen = { [self] channel in
            serverBuild = publisher.server?.build
            channel.onConfirm = { [self] in if channel === publisher.channel { confirmed($0, isPositive: $1) } }
            channel.confirmSelect(publisher.then { [self] in lastProgress = .now() })
        }
        publisher.onLoss = { [self] in
            toResend = (toResend + unconfirmed.values).sorted()
            unconfirmed = [:]
            lastProgress = nil
        }
        consumer.onOpen = { [self] channel in
            consumer.consume(queue.name, prefetch: UInt16(CheckedLoad.backlog / 2)) { [self] delivery in
                guard !isFinished else { return }
                confirmsSinceDelivery = 0
                let text = String(decoding: delivery.body, as: UTF8.self)
                guard text.hasPrefix(prefix), let number = UInt64(text.dropFirst(prefix.count)) else {
                    return channel.ack(delivery.deliveryTag)
                }
                held.append((delivery.deliveryTag, number))
                acknowledge()
            }
        }
        consumer.onLoss = { [self] in
            held.removeAll()
            ledger.noteDisconnectedConsumer()
        }
    }

    private func acknowledge() {
        guard let channel = consumer.channel, !isFinished else { return }
        let due = ledger.newestConfirmed - min(ledger.newestConfirmed, UInt64(CheckedLoad.backlog))
        // A number that was never sent would otherwise hold up those behind it.
        while let (tag, number) = held.first, number <= due || order == .stop || !ledger.wasSent(number) {
            held.popFirst()
            ledger.deliver(number)
            channel.ack(tag)
        }
    }

    /// Runs the load on a queue that exists. At the end it waits up to three seconds for what is on its way.
    ///
    /// - Parameters:
    ///   - checkpoint: the account to continue.
    ///   - report: gets the totals ten times a second, and returns how to go on.
    ///   - save: gets the account at the end.
    package static func run(
        queue: LoadQueue, from checkpoint: Checkpoint?, report: (LoadTotals) throws -> Order,
        save: (Checkpoint) throws -> Void
    ) async throws {
        try await withEventLoop { eventLoop in
            let load = try CheckedLoad(queue: queue, from: checkpoint, eventLoop: eventLoop)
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
            let (totals, account) = try await eventLoop.submit { load.finish() }.get()
            _ = try report(totals)
            try save(account)
            await load.close()
        }
    }

    private func start() {
        publisher.start()
        consumer.start()
        tick()
    }

    private func totals() -> LoadTotals {
        let now = Instant.now()
        // The totals of a paused load stay the same, so that nobody has to store them again.
        if order != .pause { gaps.measuredAt = now.nanoseconds / 1_000 }
        var totals = ledger.totals(at: now)
        totals.gaps = gaps
        totals.serverBuild = serverBuild
        (totals.publisherPort, totals.consumerPort) = (publisher.port, consumer.port)
        return totals
    }

    private func finish() -> (LoadTotals, Checkpoint) {
        isFinished = true
        var totals = totals()
        (totals.gaps, totals.publisherPort, totals.consumerPort) = (nil, nil, nil)
        return (totals, Checkpoint(prefix: prefix, ledger: ledger.checkpoint))
    }

    private func close() async {
        for client in [publisher, consumer] {
            await withCheckedContinuation { done in eventLoop.execute { client.close { _ in done.resume() } } }
        }
    }

    private func tick() {
        guard !publisher.isClosed else { return }
        let period = order == .pause ? 100 : Int64(1_000 / CheckedLoad.rate)
        eventLoop.scheduleTask(in: .milliseconds(period)) { self.tick() }
        acknowledge()
        let now = Instant.now()
        // A message that is due while there is no connection waits too, so that the outage shows.
        if order == .run && ledger.hasCapacity && unconfirmed.count + toResend.count < CheckedLoad.window {
            // The first messages fill the backlog at once.
            for _ in 0..<(ledger.isSettled ? CheckedLoad.backlog : 1) { toResend.append(ledger.send(at: now)) }
        }
        if !toResend.isEmpty { gaps.sent(at: now.nanoseconds / 1_000) }
        guard let progress = lastProgress, let channel = publisher.channel, channel.isOpen else { return }
        if unconfirmed.isEmpty {
            lastProgress = now
        } else if now - progress > CheckedLoad.confirmTimeout {
            return publisher.drop("no confirm")
        }
        for number in toResend {
            Bytes("\(prefix)\(number)").withUnsafeBytes { unconfirmed[channel.publish(route, body: $0)] = number }
        }
        toResend = []
        channel.flush()
    }

    private func confirmed(_ run: ClosedRange<UInt64>, isPositive: Bool) {
        let now = Instant.now()
        lastProgress = now
        for (tag, number) in unconfirmed where run.contains(tag) {
            unconfirmed[tag] = nil
            if isPositive { ledger.confirm(number, at: now) } else { toResend.append(number) }
        }
        guard isPositive else { return }
        gaps.confirmed(at: now.nanoseconds / 1_000, isWaiting: !unconfirmed.isEmpty || !toResend.isEmpty)
        confirmsSinceDelivery += 1
        guard confirmsSinceDelivery >= CheckedLoad.starvationLimit else { return }
        confirmsSinceDelivery = 0
        if consumer.channel != nil { consumer.drop("no delivery") }
    }
}

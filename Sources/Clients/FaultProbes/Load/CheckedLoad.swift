import AMQP
package import AMQPClient
import Bench
import NIOCore
import Primitives

/// A light load that runs until it is stopped: one publisher with confirms and one consumer, which both move to the
/// next node when theirs fails. It lives on its event loop.
package final class CheckedLoad: @unchecked Sendable {
    package static let rate = 200
    /// How long the publisher waits for a confirm before it tries the next node.
    private static let confirmTimeout = Interval.seconds(2)
    /// The most unconfirmed messages.
    private static let window = 1_000

    private let eventLoop: any EventLoop
    private let route: PublishRoute
    /// Tells this run's messages from those of earlier runs and of other publishers.
    private let prefix = "load \(String(UInt32.random(in: 0 ... .max), radix: 16)) message "
    private let publisher: AMQPProbeClient
    private let consumer: AMQPProbeClient
    private var ledger = LoadLedger()
    /// The unconfirmed messages of the present channel, by their publish numbers.
    private var unconfirmed: [UInt64: UInt64] = [:]
    private var toResend: [UInt64] = []
    /// Nil while the publisher has no channel in confirm mode.
    private var lastProgress: Instant?
    private var isStopping = false

    private init(queue: String, addresses: [ClientSettings], eventLoop: any EventLoop) throws {
        self.eventLoop = eventLoop
        var properties = BasicProperties()
        properties.deliveryMode = 2
        route = try PublishRoute(routingKey: queue, properties: properties)
        publisher = AMQPProbeClient(storm: addresses, first: 1, name: "load publisher", eventLoop: eventLoop)
        consumer = AMQPProbeClient(storm: addresses, first: 2, name: "load consumer", eventLoop: eventLoop)
        publisher.onOpen = { [self] channel in
            channel.onConfirm = { [self] in if channel === publisher.channel { confirmed($0, isPositive: $1) } }
            channel.confirmSelect(publisher.then { [self] in lastProgress = .now() })
        }
        publisher.onLoss = { [self] in
            toResend = (toResend + unconfirmed.values).sorted()
            unconfirmed = [:]
            lastProgress = nil
        }
        consumer.onOpen = { [self] channel in
            consumer.consume(queue, prefetch: 100) { [self] delivery in
                let text = String(decoding: delivery.body, as: UTF8.self)
                if text.hasPrefix(prefix), let number = UInt64(text.dropFirst(prefix.count)) { ledger.deliver(number) }
                channel.ack(delivery.deliveryTag)
            }
        }
    }

    /// Declares the queue and runs the load. At the end it waits up to three seconds for what is on its way.
    ///
    /// - Parameter report: gets the totals ten times a second, and returns whether to go on.
    package static func run(
        queue: String, addresses: [ClientSettings], report: (LoadTotals) throws -> Bool
    ) async throws {
        try await withEventLoop { eventLoop in
            _ = try await QueueSet(names: [queue], addresses: addresses).declare(on: eventLoop)
            let load = try CheckedLoad(queue: queue, addresses: addresses, eventLoop: eventLoop)
            eventLoop.execute { load.start() }
            func totals() async throws -> LoadTotals {
                try await eventLoop.submit { load.ledger.totals(at: .now()) }.get()
            }
            while try report(try await totals()) { try await pause(seconds: 0.1) }
            eventLoop.execute { load.isStopping = true }
            for _ in 0..<150 {
                if try await eventLoop.submit({ load.ledger.isSettled }).get() { break }
                try await pause(seconds: 0.02)
            }
            _ = try report(try await totals())
            await load.close()
        }
    }

    private func start() {
        publisher.start()
        consumer.start()
        tick()
    }

    private func close() async {
        for client in [publisher, consumer] {
            await withCheckedContinuation { done in eventLoop.execute { client.close { _ in done.resume() } } }
        }
    }

    private func tick() {
        guard !publisher.isClosed else { return }
        eventLoop.scheduleTask(in: .milliseconds(Int64(1_000 / CheckedLoad.rate))) { self.tick() }
        let now = Instant.now()
        // A message that is due while there is no connection waits too, so that the outage shows.
        if !isStopping && ledger.hasCapacity && unconfirmed.count + toResend.count < CheckedLoad.window {
            toResend.append(ledger.send(at: now))
        }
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
    }
}

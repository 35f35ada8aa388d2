import AMQPClient
import NIOCore
import Primitives

/// The counters that all consumers of a load share on their event loop.
final class ConsumerCounters: @unchecked Sendable {
    let run: UInt32
    let body: MessageBody
    /// False during the warm-up.
    var isMeasuring = false
    var delivered: UInt64 = 0
    /// Messages delivered at least once.
    var distinct: UInt64 = 0
    var corrupt: UInt64 = 0
    var foreign: UInt64 = 0
    var latencies = Latencies()
    var gaps = GapMeter()
    /// Indexed by publisher.
    var logs: [DeliveryLog]
    /// Indexed by stream; empty for queues.
    var streams: [OffsetChecker] = []
    var subscriptionCount = 0
    /// If this is not 0, order is checked for each key over all subscriptions.
    var keys = 0
    /// Why a connection ended unexpectedly.
    var failure: String?

    init(run: UInt32, body: MessageBody, publishers: Int) {
        self.run = run
        self.body = body
        logs = [DeliveryLog](repeating: DeliveryLog(), count: publishers)
    }

    func fail(consumer: Int, _ reason: String) { failure = failure ?? "consumer \(consumer): \(reason)" }

    func receive(_ message: UnsafeRawBufferPointer, redelivered: Bool, subscription: Int) {
        delivered += 1
        countDelivery(body.read(message), redelivered: redelivered, subscription: subscription)
    }

    /// Records a message of a stream. Only the first reader of an offset counts towards losses, duplicates and order.
    func receive(_ message: UnsafeRawBufferPointer, offset: UInt64, stream: Int, reader: Int) {
        delivered += 1
        let stamp = body.read(message)
        if streams[stream].record(stamp, offset: offset, reader: reader, now: .now()) {
            countDelivery(stamp, redelivered: false, subscription: stream)
        } else if let stamp {
            measure(stamp)
        }
    }

    private func countDelivery(_ stamp: MessageStamp?, redelivered: Bool, subscription: Int) {
        guard let stamp else {
            corrupt += 1
            return
        }
        guard stamp.run == run, Int(stamp.publisher) < logs.count else {
            foreign += 1
            return
        }
        let publisher = Int(stamp.publisher)
        let before = logs[publisher].seen.count
        let orderingGroup = keys == 0 ? subscription : LoadKeys.key(of: stamp, among: keys)
        guard logs[publisher].deliver(stamp.sequence, redelivered: redelivered, subscription: orderingGroup) else {
            corrupt += 1
            return
        }
        distinct += logs[publisher].seen.count - before
        measure(stamp)
    }

    private func measure(_ stamp: MessageStamp) {
        guard isMeasuring else { return }
        let now = Instant.now()
        latencies.record(now - stamp.time)
        gaps.event(at: now)
    }
}

/// The interface through which a run controls a consumer of any protocol. Deliveries go directly to `ConsumerCounters`.
protocol LoadConsumer: Sendable {
    func consume(_ queues: [String]) async throws
    /// Acknowledges an incomplete batch, so that the last messages do not wait forever. Call it on the event loop.
    func acknowledge()
    func close() async
}

/// One AMQP consumer with one or more subscriptions. It lives on its event loop.
final class AMQPLoadConsumer: LoadConsumer, @unchecked Sendable {
    private let counters: ConsumerCounters
    private let number: Int
    private let connection: AMQPConnection
    private let channel: AMQPChannel
    private let acknowledgeEvery: Int
    private let noAck: Bool
    private let readsStreams: Bool
    private let usesGet: Bool
    private var lastTag: UInt64 = 0
    private var unacknowledged = 0

    init(
        counters: ConsumerCounters, number: Int, connection: AMQPConnection, channel: AMQPChannel, options: LoadOptions
    ) {
        self.counters = counters
        self.number = number
        self.connection = connection
        self.channel = channel
        acknowledgeEvery = options.acknowledgeEvery
        noAck = options.noAck
        readsStreams = options.usesStreams
        usesGet = options.usesGet
    }

    func consume(_ queues: [String]) async throws {
        await connection.onLoop { connection in
            connection.onClose = { self.fail("\($0)") }
            self.channel.onClose = { self.fail("\($0)") }
        }
        for (index, queue) in queues.enumerated() {
            let subscription = await connection.onLoop { _ in
                defer { self.counters.subscriptionCount += 1 }
                return self.counters.subscriptionCount
            }
            if usesGet {
                await connection.onLoop { _ in self.fetch(from: queue, subscription: subscription) }
                continue
            }
            _ = try await channel.consume(
                queue, options: readsStreams ? .stream(from: nil) : ConsumeOptions(noAck: noAck),
                deliver: { self.delivered($0, queue: index, subscription: subscription) },
                cancelled: { self.fail("the server cancelled the consumer of \(queue)") })
        }
    }

    private func fail(_ why: String) { counters.fail(consumer: number, why) }

    private func delivered(_ delivery: Delivery, queue: Int, subscription: Int) {
        if readsStreams {
            guard let offset = delivery.streamOffset else { return fail("a delivery has no x-stream-offset header") }
            counters.receive(delivery.body, offset: offset, stream: queue, reader: number)
        } else {
            counters.receive(delivery.body, redelivered: delivery.redelivered, subscription: subscription)
        }
        processed(delivery.deliveryTag)
    }

    private func fetch(from queue: String, subscription: Int) {
        channel.get(queue, noAck: noAck) { result in
            if case .failure(let error) = result { return self.fail("\(error)") }
            guard case .success(let message?) = result else { return }
            message.body.withUnsafeBytes {
                self.counters.receive($0, redelivered: message.redelivered, subscription: subscription)
            }
            self.processed(message.deliveryTag)
            self.fetch(from: queue, subscription: subscription)
        }
    }

    private func processed(_ tag: UInt64) {
        guard !noAck else { return }
        lastTag = tag
        unacknowledged += 1
        if unacknowledged >= acknowledgeEvery { acknowledge() }
    }

    func acknowledge() {
        guard unacknowledged > 0 else { return }
        channel.ack(lastTag, multiple: unacknowledged > 1)
        unacknowledged = 0
    }

    func close() async {
        await connection.onLoop { connection in
            connection.onClose = nil
            self.channel.onClose = nil
            self.acknowledge()
        }
        await connection.close()
    }
}

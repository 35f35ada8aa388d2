import AMQP
import AMQPClient
import NIOCore
package import Primitives

/// Consumes queues or reads streams, and records every message in the load's ledger. It lives on its event loop. After
/// a lost connection, it continues each stream after the last offset that it received.
package final class Consumer: @unchecked Sendable {
    package struct Options: Sendable {
        /// Indexes into the load's queues.
        package var queues: [Int]
        /// 0 is no limit.
        package var prefetch: UInt16
        /// The number of deliveries per acknowledgement; nil if the owner calls `acknowledge`.
        package var acknowledgeEvery: Int?
        /// The consumer's number among the readers of its streams.
        package var reader = 0
        /// The queue to which the messages were published, if something has moved them since.
        package var origin: Int?
        var noAck = false
        var usesGet = false
        /// Whether other MQTT subscribers have the same topics, so that each message must reach only one of them.
        var isShared = false

        package init(queues: [Int], prefetch: UInt16, acknowledgeEvery: Int? = 1) {
            (self.queues, self.prefetch, self.acknowledgeEvery) = (queues, prefetch, acknowledgeEvery)
        }
    }

    package let client: LoadClient
    package let options: Options
    /// Replaces the ledger for this consumer's messages, which get their stamps unless they are corrupt.
    package var intercept: ((Arrival, MessageStamp?) -> Void)?
    /// Returns the ordering group of a message. By default, each subscription is one.
    package var group: ((Send) -> Int?)?
    /// Whether a message says in some other way than by its flag that it may have been delivered before.
    package var isMarkedRepeated: ((Arrival) -> Bool)?
    /// Called after the ledger has recorded a message. The stamp is nil if it matches no send.
    package var onDelivery: (Arrival, MessageStamp?, _ isFirst: Bool) -> Void = { _, _, _ in }
    package var onAcknowledge: ((_ tag: UInt64) -> Void)?
    /// Gets the queue that a dead letter has left, and whether the broker still owed the message.
    package var onDeadLetter: (MessageStamp, _ queue: Int, _ reason: String, _ isNew: Bool) -> Void = { _, _, _, _ in }
    /// Like `LoadClient.onLoss`.
    package var onLoss: (_ isUnnoticed: Bool) -> Void = { _ in }
    /// The latest time of sending among the acknowledged messages that had no redelivered flag.
    package private(set) var acknowledgedThrough = Instant.zero

    private let load: Load
    private let firstGroup: Int
    private var unacknowledged = Ring<(tag: UInt64, send: Send?, time: Instant)>()
    private var readsStreams = false
    private var nextOffsets: [UInt64?]

    package init(_ plan: ClientPlan, _ options: Options, of load: Load) {
        (self.options, self.load, firstGroup) = (options, load, load.reserveGroups(options.queues.count))
        nextOffsets = options.queues.map { _ in nil }
        client = LoadClient(plan, of: load)
        client.observe = { [self] in ($0.onMessage, readsStreams) = (receive, load.streams[options.queues[0]] != nil) }
        client.prepare = { [self] connection in
            let offsets = try await connection.eventLoop.submit { self.readsStreams ? self.nextOffsets : nil }.get()
            try await connection.subscribe(
                Subscriptions(queues: options.queues.map { load.queues[$0] }, offsets: offsets, options: options))
        }
        client.onLoss = { [self] in
            unacknowledged.removeAll()
            onLoss($0)
        }
        // The last messages must not wait for their batch to fill.
        if options.acknowledgeEvery != nil { client.onTick = { [self] in acknowledge() } }
    }

    /// Consumes dead letters, each of which finishes its message in the ledger.
    package convenience init(_ plan: ClientPlan, deadLettersIn queue: Int, of load: Load) {
        self.init(plan, Options(queues: [queue], prefetch: 0), of: load)
        intercept = { [self] arrival, stamp in
            guard !load.isStranger(arrival.body) else { return }
            // The newest `x-death` entry comes first.
            var death = FieldTable()
            let headers = arrival.properties.flatMap { try? BasicProperties(decoding: $0) }?.headers
            if case .array(let deaths)? = headers?["x-death"], case .table(let newest)? = deaths.first {
                death = newest
            }
            let source = load.queues.firstIndex { $0 == death["queue"]?.text } ?? queue
            guard let send = load.ledger.identify(stamp, queue: source), let stamp else { return }
            let isNew = load.ledger.finish(send)
            onDeadLetter(stamp, source, death["reason"]?.text ?? "nothing", isNew)
        }
    }

    package var unacknowledgedCount: Int { unacknowledged.count }

    private func receive(_ arrival: Arrival) {
        load.progress += 1
        let queue = options.queues[arrival.subscription]
        var (arrival, stamp, send, isFirst) = (arrival, load.stamp(of: arrival.body), Send?.none, false)
        var ownGroup: Int? = firstGroup + arrival.subscription
        if readsStreams {
            guard let offset = arrival.offset else { return client.fail("a delivery has no x-stream-offset header") }
            nextOffsets[arrival.subscription] = offset &+ 1
            // Only the first read of an offset is a delivery. A slow reader may be the first to get what a faster one
            // skipped because it had expired.
            let isNew = load.streams[queue]?.record(stamp, offset: offset, reader: options.reader, now: .now()) == true
            ownGroup = !isNew ? nil : offset &+ 1 == load.streams[queue]?.end ? queue : ownGroup
        }
        if let intercept {
            intercept(arrival, stamp)
        } else if ownGroup != nil, !load.isStranger(arrival.body) {
            if isMarkedRepeated?(arrival) == true { arrival.redelivered = true }
            send = load.ledger.identify(stamp, queue: options.origin ?? queue)
            if let send, let stamp {
                let group = group == nil ? ownGroup : group?(send)
                isFirst = load.ledger.deliver(stamp, redelivered: arrival.redelivered, group: group)
            }
        }
        if send == nil && ownGroup != nil { stamp = nil }
        if options.noAck {
            if let send { load.ledger.finish(send) }
        } else {
            unacknowledged.append((arrival.tag, send, arrival.redelivered ? .zero : stamp?.time ?? .zero))
        }
        onDelivery(arrival, stamp, isFirst)
        if unacknowledged.count >= options.acknowledgeEvery ?? .max { acknowledge() }
    }

    /// Acknowledges the oldest messages, and returns whether there were any.
    @discardableResult
    package func acknowledge(_ count: Int = .max) -> Bool {
        guard let first = unacknowledged.first?.tag, count > 0, !client.isClosed else { return false }
        var last = first
        for _ in 0..<min(count, unacknowledged.count) {
            guard let (tag, send, time) = unacknowledged.popFirst() else { break }
            if let send { load.ledger.finish(send) }
            (last, acknowledgedThrough) = (tag, max(acknowledgedThrough, time))
            onAcknowledge?(tag)
        }
        client.connection?.acknowledge(first, through: last)
        return true
    }

    /// Returns the newest message to its queue with AMQP 0-9-1, and acknowledges those before it.
    package func requeueNewest(isRejection: Bool) {
        guard let tag = unacknowledged.popLast()?.tag else { return }
        acknowledge()
        if isRejection { client.channel?.reject(tag, requeue: true) } else { client.channel?.nack(tag) }
    }

    /// Ends the subscriptions of AMQP 0-9-1, acknowledges everything and closes, so that no message is redelivered.
    ///
    /// - Returns: whether the broker has answered, and has therefore processed the acknowledgements.
    package func leave() async -> Bool {
        let connection = try? await load.ask { [self] in client.isReady ? client.connection : nil }
        let timer = Load.eventLoop.scheduleTask(in: .seconds(3)) { connection?.end("no answer") }
        try? await (connection as? AMQPLoadConnection)?.unsubscribe()
        timer.cancel()
        _ = try? await load.ask { self.acknowledge() }
        return await client.close()
    }
}

import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// Publishes to one queue with confirms at a steady rate. After a lost connection, or a confirm timeout if it has one,
/// it moves to the next node and resends unconfirmed messages in order. It lives on its event loop.
final class StormPublisher: @unchecked Sendable {
    private struct Pending {
        let message: UInt64
        let sentAt: Instant
        var isSettled = false
    }

    /// Every second publisher moves to the next node after this long without a confirm.
    private static let confirmTimeout = Interval.seconds(3)
    /// The most ticks that a delayed publisher catches up on.
    private static let maximumArrears = 5.0
    private static let ticksPerSecond = 50.0
    /// The backoff after a nack.
    private static let rest = Interval.milliseconds(100)

    private let board: StormBoard
    private let number: Int
    let queue: Int
    private let window: Int
    private let perTick: Double
    /// The messages that are sent at once, whatever the rate.
    private let headStart: UInt64
    private let route: PublishRoute
    /// By level of priority; empty where messages have none.
    private let priorities: [Bytes]
    /// The properties for each key; empty where messages have none.
    private let keys: [Bytes]
    private let body: MessageBody
    private let buffer: UnsafeMutableRawBufferPointer
    let client: AMQPProbeClient

    /// The number of the present connection in the ledger, once it sends.
    private var connection: UInt32?
    /// Sends of this connection from confirm number `firstPending` on.
    private var pending = Ring<Pending>()
    private var firstPending: UInt64 = 1
    /// Messages to be sent again.
    private var backlog = Ring<UInt64>()
    private var allowance = 0.0
    private var isStopped = false
    /// The end of the backoff from a full queue.
    private var restsUntil = Instant.zero

    /// Messages, each counted once.
    private(set) var count: UInt64 = 0
    /// Sends beyond the first of each message.
    private(set) var resends: UInt64 = 0

    init(
        board: StormBoard, number: Int, queue: Int, options: StormOptions, eventLoop: any EventLoop
    ) throws(ClientError) {
        self.board = board
        self.number = number
        self.queue = queue
        window = options.window
        let feature = board.queues[queue].feature
        let share = options.rate / Double(options.publishers + options.features.count + options.streams)
        let isBacklog = board.queues[queue].isBacklog
        perTick =
            min(share, isBacklog ? StormQueue.backlogRate : feature?.highestPublishRate ?? share) / Self.ticksPerSecond
        headStart = isBacklog ? StormQueue.backlog : 0
        var properties = BasicProperties()
        properties.deliveryMode = 2
        route = try PublishRoute(routingKey: board.queues[queue].name, properties: properties)
        let levels = feature == .priorities ? PriorityRule.priorities : []
        priorities = levels.map {
            properties.priority = $0
            return properties.encoded()
        }
        keys = (0..<(feature == .groups ? GroupRule.keys : 0)).map {
            properties.correlationID = "key-\($0)"
            return properties.encoded()
        }
        body = board.bodies[number % board.bodies.count]
        buffer = body.makeBuffer()
        client = AMQPProbeClient(
            storm: options.addresses, first: number, name: "storm publisher \(number)", eventLoop: eventLoop)
        client.onOpen = { self.opened($0) }
        client.onLoss = { self.lost() }
        client.onTick = { self.tick() }
    }

    deinit { buffer.deallocate() }

    /// Everything that was sent is confirmed.
    var isSettled: Bool { unconfirmedCount == 0 }
    var unconfirmedCount: Int { backlog.count + pending.count { !$0.isSettled } }

    private func opened(_ channel: AMQPChannel) {
        channel.onConfirm = { if channel === self.client.channel { self.confirmed($0, positive: $1) } }
        channel.confirmSelect(
            client.then {
                self.connection = self.board.ledger.open(publisher: self.number, queue: self.queue, at: .now())
                self.tick()
            })
    }

    private func lost() {
        connection = nil
        var unconfirmed = Ring<UInt64>()
        for send in pending where !send.isSettled { unconfirmed.append(send.message) }
        for message in backlog { unconfirmed.append(message) }
        backlog = unconfirmed
        pending.removeAll()
        firstPending = 1
    }

    private func tick() {
        if number % 2 == 1, let oldest = pending.first, Instant.now() - oldest.sentAt > Self.confirmTimeout {
            client.drop("no confirm")
        }
        allowance = min(allowance + perTick, perTick * Self.maximumArrears + 1)
        guard let connection, let channel = client.channel, channel.isOpen, channel.connection.isWritable,
            Instant.now() >= restsUntil
        else { return }
        while pending.count < window, let message = backlog.popFirst() {
            resends += 1
            write(message, on: connection, channel)
        }
        while !isStopped && backlog.isEmpty && pending.count < window && (allowance >= 1 || count < headStart) {
            allowance = max(0, allowance - 1)
            count += 1
            write(count - 1, on: connection, channel)
        }
        channel.flush()
    }

    private func write(_ message: UInt64, on connection: UInt32, _ channel: AMQPChannel) {
        let now = Instant.now()
        let stamp = board.ledger.send(on: connection, at: now)
        body.stamp(stamp, into: buffer)
        let send = StormLedger.Send(connection: connection, sequence: stamp.sequence)
        var properties: Bytes?
        if !priorities.isEmpty { properties = priorities[PriorityRule.level(of: send)] }
        if !keys.isEmpty { properties = keys[GroupRule.key(of: send)] }
        // A channel that has just closed drops the message. The close handler schedules the resend.
        channel.publish(route, properties: properties, body: UnsafeRawBufferPointer(buffer))
        pending.append(Pending(message: message, sentAt: now))
    }

    private func confirmed(_ run: ClosedRange<UInt64>, positive: Bool) {
        guard let connection else { return }
        let now = Instant.now()
        for number in run where number >= firstPending && number - firstPending < UInt64(pending.count) {
            let index = Int(number - firstPending)
            pending[index].isSettled = true
            let send = StormLedger.Send(connection: connection, sequence: number - 1)
            if positive {
                board.ledger.confirm(send, at: now)
                board.timeline?.record(now - pending[index].sentAt, at: now)
            } else {
                board.ledger.refuse(send)
                restsUntil = now + Self.rest
                backlog.append(pending[index].message)
            }
        }
        while let first = pending.first, first.isSettled {
            pending.popFirst()
            firstPending += 1
        }
    }

    /// Stops publishing new messages. Unconfirmed ones are still resent.
    func stop() { isStopped = true }
}

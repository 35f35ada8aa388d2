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
    private static let maximumMissedTicks = 5.0
    private static let ticksPerSecond = 50.0
    private static let nackBackoff = Interval.milliseconds(100)

    private let state: StormState
    private let number: Int
    let queue: Int
    private let window: Int
    private let messagesPerTick: Double
    /// The number of messages that are sent at once at the start, regardless of the rate.
    private let initialBurst: UInt64
    private let route: PublishRoute
    /// The encoded properties for each priority level; empty if the queue has no priorities.
    private let priorities: [Bytes]
    /// The encoded properties for each group key; empty if the queue has no groups.
    private let keys: [Bytes]
    private let body: MessageBody
    private let buffer: UnsafeMutableRawBufferPointer
    let client: AMQPProbeClient

    /// The current connection's number in the ledger, once it is ready to publish.
    private var connection: UInt32?
    /// The sends on the current connection, starting at confirm number `firstPending`.
    private var pending = Ring<Pending>()
    private var firstPending: UInt64 = 1
    private var toResend = Ring<UInt64>()
    private var sendCredit = 0.0
    private var isStopped = false
    private var backoffEnd = Instant.zero

    /// The number of distinct messages published.
    private(set) var count: UInt64 = 0
    private(set) var resends: UInt64 = 0

    init(
        state: StormState, number: Int, queue: Int, options: StormOptions, eventLoop: any EventLoop
    ) throws(ClientError) {
        self.state = state
        self.number = number
        self.queue = queue
        window = options.window
        let feature = state.queues[queue].feature
        let ratePerPublisher = options.rate / Double(options.publishers + options.features.count + options.streams)
        let isBacklog = state.queues[queue].isBacklog
        messagesPerTick =
            min(ratePerPublisher, isBacklog ? StormQueue.backlogRate : feature?.highestPublishRate ?? ratePerPublisher)
            / Self.ticksPerSecond
        initialBurst = isBacklog ? StormQueue.backlog : 0
        var properties = BasicProperties()
        properties.deliveryMode = 2
        route = try PublishRoute(routingKey: state.queues[queue].name, properties: properties)
        let levels = feature == .priorities ? PriorityRule.priorities : []
        priorities = levels.map {
            properties.priority = $0
            return properties.encoded()
        }
        keys = (0..<(feature == .groups ? GroupRule.keys : 0)).map {
            properties.correlationID = "key-\($0)"
            return properties.encoded()
        }
        body = state.bodies[number % state.bodies.count]
        buffer = body.makeBuffer()
        client = AMQPProbeClient(
            storm: options.addresses, first: number, name: "storm publisher \(number)", eventLoop: eventLoop)
        client.onOpen = { self.handleOpen($0) }
        client.onConnectionLoss = { self.handleLoss() }
        client.onTick = { self.tick() }
    }

    deinit { buffer.deallocate() }

    var isSettled: Bool { unconfirmedCount == 0 }
    var unconfirmedCount: Int { toResend.count + pending.count { !$0.isSettled } }

    private func handleOpen(_ channel: AMQPChannel) {
        channel.onConfirm = { if channel === self.client.channel { self.handleConfirms($0, positive: $1) } }
        channel.confirmSelect(
            client.then {
                self.connection = self.state.ledger.open(publisher: self.number, queue: self.queue, at: .now())
                self.tick()
            })
    }

    private func handleLoss() {
        connection = nil
        var unconfirmed = Ring<UInt64>()
        for send in pending where !send.isSettled { unconfirmed.append(send.message) }
        for message in toResend { unconfirmed.append(message) }
        toResend = unconfirmed
        pending.removeAll()
        firstPending = 1
    }

    private func tick() {
        if number % 2 == 1, let oldest = pending.first, Instant.now() - oldest.sentAt > Self.confirmTimeout {
            client.drop("no confirm")
        }
        sendCredit = min(sendCredit + messagesPerTick, messagesPerTick * Self.maximumMissedTicks + 1)
        guard let connection, let channel = client.channel, channel.isOpen, channel.connection.isWritable,
            Instant.now() >= backoffEnd
        else { return }
        while pending.count < window, let message = toResend.popFirst() {
            resends += 1
            write(message, on: connection, channel)
        }
        while !isStopped && toResend.isEmpty && pending.count < window && (sendCredit >= 1 || count < initialBurst) {
            sendCredit = max(0, sendCredit - 1)
            count += 1
            write(count - 1, on: connection, channel)
        }
        channel.flush()
    }

    private func write(_ message: UInt64, on connection: UInt32, _ channel: AMQPChannel) {
        let now = Instant.now()
        let stamp = state.ledger.send(on: connection, at: now)
        body.stamp(stamp, into: buffer)
        let send = StormLedger.Send(connection: connection, sequence: stamp.sequence)
        var properties: Bytes?
        if !priorities.isEmpty { properties = priorities[PriorityRule.level(of: send)] }
        if !keys.isEmpty { properties = keys[GroupRule.key(of: send)] }
        // A channel that has just closed drops the message. The close handler schedules the resend.
        channel.publish(route, properties: properties, body: UnsafeRawBufferPointer(buffer))
        pending.append(Pending(message: message, sentAt: now))
    }

    private func handleConfirms(_ run: ClosedRange<UInt64>, positive: Bool) {
        guard let connection else { return }
        let now = Instant.now()
        for number in run where number >= firstPending && number - firstPending < UInt64(pending.count) {
            let index = Int(number - firstPending)
            pending[index].isSettled = true
            let send = StormLedger.Send(connection: connection, sequence: number - 1)
            if positive {
                state.ledger.confirm(send, at: now)
                state.timeline?.record(now - pending[index].sentAt, at: now)
            } else {
                state.ledger.refuse(send)
                backoffEnd = now + Self.nackBackoff
                toResend.append(pending[index].message)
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

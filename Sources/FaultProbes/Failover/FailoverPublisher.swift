import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// A trial's ledger, shared by its clients on their event loop.
final class TrialBoard: @unchecked Sendable {
    var ledger: TrialLedger
    let body: MessageBody
    let queue: String
    /// Messages are being sent, and so to be confirmed and delivered.
    var isFlowing = false

    init(queue: String, run: UInt32, bodySize: Int) {
        self.queue = queue
        ledger = TrialLedger(run: run)
        body = MessageBody(size: bodySize)
    }
}

/// Sends a message whenever one is due, whatever became of the ones before. It lives on its event loop. When its
/// connection is lost it connects to the next address and sends again, in order, what was not confirmed.
final class FailoverPublisher: @unchecked Sendable {
    private struct Pending {
        let sequence: UInt64
        let sentAt: Instant
        var isSettled = false
    }

    static let retryMilliseconds: Int64 = 5

    private let eventLoop: any EventLoop
    private let board: TrialBoard
    private let route: PublishRoute
    private let interval: Interval
    private let maximumUnconfirmed: UInt64
    private let patience: Interval?
    private let buffer: UnsafeMutableRawBufferPointer
    let link: ClientLink

    /// The link's, once it confirms.
    private var channel: AMQPChannel?
    /// Sends of this connection from confirm number `firstPending` on.
    private var pending = Ring<Pending>()
    private var firstPending: UInt64 = 1
    /// Nacked messages and when to send them again.
    private var retries = Ring<(sequence: UInt64, at: Instant)>()
    private var start = Instant.zero
    /// The last confirm, or the connection's start.
    private var lastHeard = Instant.zero
    private var isStarted = false
    private var isStopped = false

    /// Connections on which it published.
    private(set) var connections = 0

    init(
        board: TrialBoard, addresses: [ClientSettings], options: FailoverOptions, eventLoop: any EventLoop
    ) throws(ClientError) {
        self.board = board
        self.eventLoop = eventLoop
        var properties = BasicProperties()
        properties.deliveryMode = 2
        route = try PublishRoute(routingKey: board.queue, properties: properties)
        interval = options.interval
        maximumUnconfirmed = UInt64(options.maximumUnconfirmed)
        patience = options.clients == .leader ? Interval(inSeconds: options.patience) : nil
        buffer = board.body.makeBuffer()
        link = ClientLink(addresses: addresses, retryMilliseconds: Self.retryMilliseconds, eventLoop: eventLoop)
        link.onOpen = { channel in channel.confirmSelect(self.link.then { self.opened(channel) }) }
        link.onLoss = { self.channel = nil }
    }

    deinit { buffer.deallocate() }

    /// Messages can leave.
    var isReady: Bool { channel?.isOpen ?? false }

    private func opened(_ channel: AMQPChannel) {
        self.channel = channel
        channel.connection.onWritabilityChanged = { if $0 { self.send() } }
        channel.onConfirm = { if channel === self.link.channel { self.confirmed($0, positive: $1) } }
        lastHeard = .now()
        connections += 1
        pending.removeAll()
        firstPending = 1
        retries.removeAll()
        for sequence in board.ledger.oldestUnconfirmed..<board.ledger.count where !board.ledger.isConfirmed(sequence) {
            board.ledger.resend(sequence, behind: false)
            write(sequence, to: channel)
        }
        send()
    }

    /// The first message is due now.
    func startTraffic() {
        precondition(!isStarted)
        isStarted = true
        board.isFlowing = true
        start = .now()
        lastHeard = start
        tick()
    }

    private func tick() {
        guard !link.isClosed else { return }
        send()
        let now = Instant.now()
        if let patience, channel != nil, board.ledger.unconfirmedCount > 0, now - lastHeard > patience {
            link.drop("no confirm for \(patience.text) ms")
        }
        let due = dueTime(board.ledger.count)
        let next = due > now ? due : now + interval
        eventLoop.scheduleTask(deadline: .uptimeNanoseconds(next.nanoseconds)) { self.tick() }
    }

    private func dueTime(_ sequence: UInt64) -> Instant { start + interval * sequence }

    private func send() {
        guard isStarted, !link.isClosed, let channel, channel.isOpen, channel.connection.isWritable else { return }
        let now = Instant.now()
        while let retry = retries.first, retry.at <= now {
            retries.popFirst()
            guard !board.ledger.isConfirmed(retry.sequence) else { continue }
            board.ledger.resend(retry.sequence, behind: retry.sequence + 1 < board.ledger.count)
            write(retry.sequence, to: channel)
        }
        while !isStopped && board.ledger.unconfirmedCount < maximumUnconfirmed {
            let due = dueTime(board.ledger.count)
            let now = Instant.now()
            guard due <= now, channel.isOpen, channel.connection.isWritable else { break }
            write(board.ledger.publish(due: due, at: now), to: channel)
        }
        channel.flush()
    }

    private func write(_ sequence: UInt64, to channel: AMQPChannel) {
        board.body.stamp(board.ledger.stamp(of: sequence), into: buffer)
        let number = channel.publish(route, body: UnsafeRawBufferPointer(buffer))
        // A channel that has just ended numbers nothing; its `onClose` sees to it that the message is sent again.
        guard number == firstPending + UInt64(pending.count) else { return }
        pending.append(Pending(sequence: sequence, sentAt: .now()))
    }

    private func confirmed(_ run: ClosedRange<UInt64>, positive: Bool) {
        let now = Instant.now()
        lastHeard = now
        for number in run where number >= firstPending && number - firstPending < UInt64(pending.count) {
            let index = Int(number - firstPending)
            let message = pending[index]
            pending[index].isSettled = true
            if positive {
                board.ledger.confirm(message.sequence, sentAt: message.sentAt, at: now)
            } else {
                board.ledger.nack(message.sequence)
                retries.append((message.sequence, now + .milliseconds(5)))
            }
        }
        while let first = pending.first, first.isSettled {
            pending.popFirst()
            firstPending += 1
        }
    }

    /// No new messages; what was sent is still seen through.
    func stop() {
        isStopped = true
        board.isFlowing = false
    }
}

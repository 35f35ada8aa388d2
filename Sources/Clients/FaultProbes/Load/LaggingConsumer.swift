import AMQPClient
import Bench
import NIOCore
import Primitives

/// The consumer of a ``CheckedLoad``, which holds its deliveries until the load lets it acknowledge them. It lives on
/// its event loop.
final class LaggingConsumer {
    private static let drainPrefetch = 500

    let client: AMQPProbeClient
    /// Called for each delivery, with the wait that it ended, if any.
    var onDelivery: (OutageLog.Wait?) -> Void = { _ in }
    var isFinished = false
    private(set) var lastLoss: Instant?

    private let queue: String
    private let bodies: LoadBodies
    private let silenceTimeout: Interval
    private var prefetch: Int
    private var isDraining = false
    private var unacked = Ring<(tag: UInt64, number: UInt64)>()
    private var newestReceived: UInt64 = 0
    /// Since when the consumer has had free prefetch while a confirmed message was undelivered.
    private var waitingSince: Instant?
    /// The time of the first confirm during that wait. A confirm shows that the queue is available.
    private var starvedSince: Instant?
    private var hasLostConnection = false

    init(of queue: LoadQueue, shape: LoadShape, bodies: LoadBodies, eventLoop: any EventLoop) {
        self.queue = queue.name
        self.bodies = bodies
        silenceTimeout = shape.silenceTimeout
        prefetch = shape.prefetch
        client = queue.client("consumer", first: 2, shape: shape, eventLoop: eventLoop)
        client.onOpen = { [self] _ in subscribe() }
    }

    var hasReceived: Bool { newestReceived > 0 }

    func wait(until now: Instant) -> OutageLog.Wait? {
        waitingSince.map { OutageLog.Wait(.delivery, from: $0, to: now, hasLostConnection: hasLostConnection) }
    }

    private func subscribe() {
        client.consume(queue, prefetch: UInt16(prefetch)) { [self] delivery in
            guard !isFinished, let channel = client.channel else { return }
            guard let number = bodies.number(of: delivery.body) else { return channel.ack(delivery.deliveryTag) }
            unacked.append((delivery.deliveryTag, number))
            newestReceived = max(newestReceived, number)
            let wait = wait(until: .now())
            (waitingSince, starvedSince, hasLostConnection) = (nil, nil, false)
            onDelivery(wait)
        }
    }

    /// Acknowledges the oldest delivery if its number meets the condition, and returns that number.
    func acknowledge(if isDue: (UInt64) -> Bool) -> UInt64? {
        guard !isFinished, let channel = client.channel, let (tag, number) = unacked.first, isDue(number) else {
            return nil
        }
        unacked.popFirst()
        channel.ack(tag)
        return number
    }

    /// Starts a wait if a confirmed message is outstanding. During the drain, a missing message is a loss, not a wait.
    func expect(through confirmed: UInt64) {
        if waitingSince == nil, !isDraining, unacked.count < prefetch, confirmed > newestReceived {
            waitingSince = .now()
        }
    }

    /// Moves to the next address if confirms arrive but deliveries do not: the consumer's node may be partitioned.
    func switchNodeIfStarved(at now: Instant) {
        guard waitingSince != nil || isDraining, client.channel != nil else { return }
        guard let since = starvedSince else {
            starvedSince = now
            return
        }
        if now - since > silenceTimeout { client.drop("no delivery") }
    }

    func recordConnectionLoss() {
        unacked.removeAll()
        (starvedSince, hasLostConnection, lastLoss) = (nil, true, .now())
    }

    /// Adds a second consumer if the prefetch count is 1, because the drain would take a round trip per message.
    func beginDrain() {
        isDraining = true
        guard prefetch == 1 else { return }
        prefetch = Self.drainPrefetch
        subscribe()
    }
}

import AMQPClient
import Bench
import NIOCore
import Primitives

/// A queue under a steady load, with a *lane*, a publisher and a consumer, on each address. It times the queue and
/// each lane, and lives on the load's event loop. See <doc:FaultProbes#Lanes>.
final class CheckedQueue: @unchecked Sendable {
    final class Lane {
        let number: Int
        fileprivate(set) var publisher: Publisher
        fileprivate(set) var consumer: Consumer
        /// Tries the lane's own address while the lane is elsewhere.
        fileprivate var probe: Publisher?
        fileprivate var lastProbe = Instant.zero
        /// Where the lane last got a confirm, and a delivery.
        fileprivate var addresses: [OutageLog.Wait.Kind: ClientSettings] = [:]
        /// Since when the consumer has had room for a ready message, and the queue's `servedTime` then.
        fileprivate var starved: (since: Instant, servedTime: Interval, hasGivenUp: Bool)?
        fileprivate var lastLoss = Instant.zero

        fileprivate init(_ number: Int, _ publisher: Publisher, _ consumer: Consumer) {
            (self.number, self.publisher, self.consumer) = (number, publisher, consumer)
        }

        var isAway: Bool { publisher.client.hasFailed || consumer.client.hasFailed }
    }

    /// How long a serving queue may keep the messages of a lost consumer. RabbitMQ takes two minutes.
    static let defaultHoldTime = Interval.seconds(180)

    let index: Int
    let shape: LoadShape
    /// Called with each period in which the queue or a lane was not served.
    var onWait: (OutageLog.Wait) -> Void = { _ in }
    var onConfirm: (_ latency: Interval, Instant) -> Void = { _, _ in }
    var holdTime = CheckedQueue.defaultHoldTime
    private(set) var lanes: [Lane] = []
    private(set) var lastConfirm = Instant.now()
    /// The longest time for which a consumer on a failed node has kept a message from the others.
    private(set) var longestHold = Interval.zero

    private let load: Load
    private let addresses: [ClientSettings]
    /// Whether each lane has an address of its own, to which it returns.
    private let hasHomes: Bool
    /// Publishers that have been replaced, and still wait for confirms.
    private var retired: [Publisher] = []
    private var leavingConsumers = 0
    private var confirmedCount = 0
    /// The latest times of sending among the confirmed and among the delivered messages.
    private var newest = (confirmed: Instant.zero, delivered: Instant.zero)
    private var stalledSince: Instant?
    /// When the consumers that have lost their connections were last served, oldest first.
    private var failures: [Instant] = []
    /// A clock that runs only while the queue confirms messages.
    private var servedTime = Interval.zero
    private var heldUntil = Interval.zero
    private var nextToAcknowledge = 0
    private var isRunning = false
    private var isDraining = false
    private var ticks: RepeatedTask?

    /// A single lane begins with its publisher at the second address and its consumer at the third.
    init(_ index: Int, of load: Load, at addresses: [ClientSettings], shape: LoadShape) {
        (self.index, self.load, self.addresses, self.shape) = (index, load, addresses, shape)
        hasHomes = shape.lanes > 1 && addresses.count > 1
        lanes = (0..<shape.lanes).map { number in
            let (publisher, consumer) = shape.lanes == 1 ? (1, 2) : (number, number)
            return Lane(number, makePublisher(at: publisher), makeConsumer(at: consumer, prefetch: shape.prefetch))
        }
        for lane in lanes {
            attachPublisher(of: lane)
            attachConsumer(of: lane)
        }
    }

    // MARK: Clients

    private func plan(_ role: String, at first: Int) -> ClientPlan {
        ClientPlan("\(load.queues[index]) \(role)", addresses, first: first, patience: shape.patience)
    }

    private func makePublisher(at first: Int) -> Publisher {
        // All unconfirmed messages are resent after a failure, so their total size is bounded too.
        let window = min(max(1_000, Int(shape.rate)), (16 << 20) / load.largestBody) / shape.lanes
        var options = Publisher.Options(
            queues: [index], rate: shape.rate / Double(shape.lanes), window: max(1, window), resendDelay: nil)
        (options.phase, options.catchUp) = (Double(first % shape.lanes) / Double(shape.lanes), .milliseconds(200))
        options.isMandatory = true
        return Publisher(plan("publisher", at: first), options, of: load)
    }

    private func makeConsumer(at first: Int, prefetch: Int) -> Consumer {
        let options = Consumer.Options(queues: [index], prefetch: UInt16(prefetch), acknowledgeEvery: nil)
        return Consumer(plan("consumer", at: first), options, of: load)
    }

    private func attachPublisher(of lane: Lane) {
        lane.publisher.options.resendDelay = .milliseconds(100)
        lane.publisher.onServed = { [self] in served(lane, at: $0) }
        lane.publisher.onLoss = { lane.lastLoss = .now() }
        lane.publisher.onConfirm = { [self] due, _, now in
            (confirmedCount, newest.confirmed) = (confirmedCount + 1, max(newest.confirmed, due))
            onConfirm(now - due, now)
        }
    }

    private func attachConsumer(of lane: Lane) {
        lane.consumer.onDelivery = { [self] arrival, stamp, _ in
            delivered(stamp, redelivered: arrival.redelivered, to: lane)
        }
        lane.consumer.onLoss = { [self] isUnnoticed in
            lane.lastLoss = .now()
            lane.starved?.servedTime = servedTime
            failures = failures.suffix(100) + [lane.starved?.since ?? .now()]
            if isUnnoticed { noteLostConsumer() }
        }
    }

    /// What the next confirm adds to `servedTime`.
    private func timeSinceConfirm(at now: Instant) -> Interval {
        min(now - lastConfirm, max(.seconds(1), shape.interval))
    }

    func noteLostConsumer() { heldUntil = servedTime + timeSinceConfirm(at: .now()) + holdTime }

    func start() {
        for lane in lanes {
            lane.consumer.client.start()
            lane.publisher.client.start()
            lane.publisher.burst((shape.backlog + lane.number) / shape.lanes)
        }
        ticks = Load.eventLoop.scheduleRepeatedTask(initialDelay: .zero, delay: .milliseconds(50)) { _ in self.tick() }
        setRunning(true)
    }

    func setRunning(_ isOn: Bool) {
        guard exchange(&isRunning, with: isOn) != isOn else { return }
        for lane in lanes { if isOn { lane.publisher.begin() } else { lane.publisher.stop() } }
    }

    func stop() { ticks?.cancel() }

    private func tick() {
        for publisher in retired where publisher.isDone { Task { await publisher.client.close() } }
        retired.removeAll(where: \.isDone)
        for lane in lanes where hasHomes && isRunning && lane.isAway {
            if let probe = lane.probe {
                if probe.isDone { probe.burst(1) }
            } else if .now() - lane.lastProbe > .seconds(1) {
                let probe = makePublisher(at: lane.number)
                (lane.probe, lane.lastProbe, probe.client.isPinned) = (probe, .now(), true)
                probe.onServed = { [self] in bringHome(lane, probe, at: $0) }
                probe.client.start()
            }
        }
    }

    /// The new clients begin before the old ones end, and those finish their messages.
    private func bringHome(_ lane: Lane, _ probe: Publisher, at now: Instant) {
        served(lane, at: now)
        let old = exchange(&lane.publisher, with: probe)
        (old.onServed, old.onLoss) = ({ _ in }, {})
        old.stop()
        retired.append(old)
        (lane.probe, lane.addresses, probe.client.isPinned, probe.client.hasFailed) = (nil, [:], false, false)
        attachPublisher(of: lane)
        Load.eventLoop.execute { if self.isRunning { probe.begin() } }
        replaceConsumer(of: lane, at: lane.number, prefetch: shape.prefetch)
    }

    private func replaceConsumer(of lane: Lane, at first: Int, prefetch: Int) {
        let old = exchange(&lane.consumer, with: makeConsumer(at: first, prefetch: prefetch))
        attachConsumer(of: lane)
        lane.consumer.client.start()
        leavingConsumers += 1
        Task { [wasReady = old.client.isReady] in
            let isAnswered = await old.leave()
            Load.eventLoop.execute { [self] in
                if wasReady && !isAnswered { noteLostConsumer() }
                // Its acknowledgements have shortened the backlog, so no delivery is due for a while.
                (leavingConsumers, stalledSince) = (leavingConsumers - 1, nil)
            }
        }
    }

    // MARK: Timing

    private func served(_ lane: Lane, at now: Instant) {
        for wait in [confirmWait(of: lane, at: now), queueConfirmWait(at: now)] { wait.map(onWait) }
        lane.addresses[.confirm] = lane.publisher.client.address
        (servedTime, lastConfirm) = (servedTime + timeSinceConfirm(at: now), now)
        let hasAcknowledged = acknowledge()
        guard isDraining || newest.confirmed > newest.delivered else { return }
        let withRoom = lanes.filter { $0.consumer.unacknowledgedCount < $0.consumer.options.prefetch }
        if hasAcknowledged || withRoom.count == lanes.count { stalledSince = stalledSince ?? now }
        for lane in withRoom {
            lane.starved = lane.starved ?? (now, servedTime, false)
            guard lane.consumer.client.isReady, let starved = lane.starved,
                servedTime > starved.servedTime + max(shape.patience, isDraining ? .zero : shape.interval * 3)
            else { continue }
            lane.starved?.hasGivenUp = true
            lane.consumer.client.drop("no delivery for \(shape.patience.phrase)")
        }
    }

    /// Lets the consumers acknowledge in turn until only the backlog is left, and returns whether any did.
    @discardableResult
    private func acknowledge() -> Bool {
        var (hasAcknowledged, idleCount) = (false, 0)
        while isDraining || load.ledger.pending(in: index) > shape.backlog, idleCount < lanes.count {
            nextToAcknowledge = (nextToAcknowledge + 1) % lanes.count
            idleCount = lanes[nextToAcknowledge].consumer.acknowledge(1) ? 0 : idleCount + 1
            hasAcknowledged = hasAcknowledged || idleCount == 0
        }
        return hasAcknowledged
    }

    private func delivered(_ stamp: MessageStamp?, redelivered: Bool, to lane: Lane) {
        let now = Instant.now()
        for wait in [deliveryWait(of: lane, at: now), stall(at: now)] { wait.map(onWait) }
        let silence = now - (lane.starved.take()?.since ?? now)
        (stalledSince, lane.addresses[.delivery]) = (nil, lane.consumer.client.address)
        if let stamp {
            if redelivered, let failure = failures.first(where: { $0 >= stamp.time }) {
                longestHold = max(longestHold, now - failure)
            } else if stamp.time < newest.delivered, let confirmed = load.ledger.confirmTime(of: Send(stamp)) {
                longestHold = max(longestHold, min(silence, newest.delivered - confirmed))
            }
            newest.delivered = max(newest.delivered, stamp.time)
        }
        acknowledge()
    }

    private func wait(_ kind: OutageLog.Wait.Kind, of lane: Lane?, from: Instant, to: Instant) -> OutageLog.Wait {
        let affected = lane.map { [$0] } ?? lanes
        var wait = OutageLog.Wait(kind, from: from, to: to)
        wait.lane = lane.map { ($0.number, "\($0.addresses[kind] ?? $0.publisher.client.plan.addresses[0])") }
        // A connection ends a moment before the next message is due.
        wait.hasLostConnection = affected.contains { $0.lastLoss + (lane == nil ? shape.interval * 2 : .zero) >= from }
        wait.reason = affected.lazy.compactMap(\.publisher.obstacle).first
        return wait
    }

    private func confirmWait(of lane: Lane, at now: Instant) -> OutageLog.Wait? {
        var wait = lane.publisher.waitingSince.map { self.wait(.confirm, of: lane, from: $0, to: now) }
        wait?.hasGivenUp = lane.publisher.hasGivenUp
        if lane.publisher.client.hasFailed && !lane.publisher.client.isReady { wait?.hasLostConnection = true }
        return wait
    }

    private func deliveryWait(of lane: Lane, at now: Instant) -> OutageLog.Wait? {
        guard let starved = lane.starved else { return nil }
        var wait = wait(.delivery, of: lane, from: starved.since, to: now)
        wait.hasGivenUp = starved.hasGivenUp
        return wait
    }

    /// The time for which more than half of the lanes have had no confirm, or all of them behind one address.
    private func queueConfirmWait(at now: Instant) -> OutageLog.Wait? {
        let atHome = lanes.filter { hasHomes && !$0.publisher.client.hasFailed }
        let counted = atHome.isEmpty ? lanes : atHome
        let starts = counted.compactMap(\.publisher.waitingSince).sorted()
        let deciding = hasHomes ? counted.count / 2 : counted.count - 1
        return deciding < starts.count ? wait(.confirm, of: nil, from: starts[deciding], to: now) : nil
    }

    private func stall(at now: Instant) -> OutageLog.Wait? {
        stalledSince.map { wait(.delivery, of: nil, from: $0, to: now) }
    }

    /// The waits that have not ended.
    func waits(at now: Instant) -> [OutageLog.Wait] {
        let ofLanes = lanes.flatMap { [confirmWait(of: $0, at: now), deliveryWait(of: $0, at: now)] }
        return ([queueConfirmWait(at: now), stall(at: now)] + ofLanes).compactMap(\.self)
    }

    // MARK: Checking

    var isFilled: Bool {
        confirmedCount >= shape.backlog && newest.delivered > .zero
            && lanes.allSatisfy { $0.addresses[.confirm] != nil && $0.consumer.client.isReady }
    }

    var unconfirmedCount: Int { (lanes.map(\.publisher) + retired).reduce(0) { $0 + $1.unconfirmedCount } }

    /// Why the load makes no progress, if that is known.
    var obstacle: String? {
        let clients = lanes.flatMap { [$0.publisher.client, $0.consumer.client] }.filter { !$0.isReady }
        return (lanes.compactMap(\.publisher.obstacle) + clients.compactMap(\.lastError)).first
    }

    /// Every consumer has acknowledged a message that was sent at this time or later.
    var horizon: Instant { lanes.map(\.consumer.acknowledgedThrough).min() ?? .zero }
    /// The confirmed messages that later ones have overtaken at every consumer.
    var overdueCount: UInt64 { load.ledger.pending(in: index, confirmedBefore: horizon) }
    /// For how long the queue has yet to serve before it must have returned the messages of lost consumers.
    var remainingHold: Interval { (.zero + heldUntil) - (.zero + servedTime) }
    var lostCount: UInt64 { remainingHold > .zero || leavingConsumers > 0 ? 0 : overdueCount }

    /// Stops publishing, and lets the consumers catch up.
    func beginDrain() {
        setRunning(false)
        isDraining = true
        for lane in lanes {
            if let probe = lane.probe.take() { Task { await probe.client.close() } }
            // Otherwise each message would take a round trip.
            if lanes.count == 1 && shape.prefetch == 1 { replaceConsumer(of: lane, at: 2, prefetch: 500) }
        }
        acknowledge()
    }

    /// Sends a message on each lane, whose delivery shows that those before it are overdue.
    func sendMarkers() { for lane in lanes where lane.publisher.isDone { lane.publisher.burst(1) } }
}

import LogStore
import NIOConcurrencyHelpers
import NIOCore
import PeerLink
import Primitives
import Synchronization

/// Runs a worker on an event loop of its own, with its timer and its peer connections.
///
/// A lock guards the worker, so that the main loop can access it through `withShard`. The worker's loop takes the lock
/// once for each input and each tick, and never waits for the main loop while it holds it.
final class WorkerLoop: @unchecked Sendable {
    private enum Input {
        case batch(WorkerBatch)
        case completions([LogCompletion])
        case task(@Sendable (Shard) -> Void)
    }

    /// If more bytes than this are queued for the worker, the main loop blocks, which also pauses its socket reads.
    private static let mailboxLimit = 16 << 20
    private static let trafficInterval = Interval.milliseconds(100)

    let eventLoop: any EventLoop
    let reports: WorkerFlowControl
    private let io: ShardIO
    private let report: @Sendable (WorkerReport) -> Void
    private let mailbox = NIOLockedValueBox<(items: [Input], bytes: Int)>(([], 0))
    /// Whether new inputs are dropped because the event loop is about to be shut down.
    private let isClosed = Atomic(false)
    private let lastTraffic = NIOLockedValueBox<[(peer: NodeID, traffic: PeerTraffic)]>([])

    private let worker: WorkerShard
    private let lock = NIOLock()
    /// A fairness lock, taken first, so that a busy worker cannot retake its lock while the main loop waits for it.
    private let fairnessLock = NIOLock()
    // Only the main event loop accesses the next two properties.
    private var isInsideWithShard = false
    private var pauseCount = 0

    // Only the worker's event loop accesses the remaining properties.
    private var connections: WorkerConnections?
    private let timer: ShardTimer
    private var isFlushScheduled = false
    private var isStopped = false
    private var nextTrafficSampleAt = Instant.zero

    /// - Parameter report: is called on the worker's loop with each report for the main shard.
    init(
        _ worker: WorkerShard, on eventLoop: any EventLoop, io: ShardIO,
        report: @escaping @Sendable (WorkerReport) -> Void
    ) {
        self.worker = worker
        self.eventLoop = eventLoop
        self.io = io
        reports = WorkerFlowControl(limit: worker.shard.configuration.tickBytesLimit)
        self.report = report
        timer = ShardTimer(on: eventLoop)
    }

    /// Sets up the worker's peer connections. Must be called before the first batch of inputs is posted.
    func start(number: Int, links: PeerLinkConfiguration, heartbeats: HeartbeatService) {
        eventLoop.execute { [self] in
            connections = WorkerConnections(
                worker: number, configuration: links, heartbeats: heartbeats, eventLoop: eventLoop)
            connections?.delegate = self
        }
    }

    /// Flushes for the last time and closes the connections.
    func stop() -> EventLoopFuture<Void> {
        isClosed.store(true, ordering: .relaxed)
        return eventLoop.submit { [self] in
            flush()
            isStopped = true
            timer.cancel()
            connections?.shutdown()
        }
    }

    /// Takes over an accepted peer connection. Safe on any thread.
    func adopt(_ descriptor: CInt) { eventLoop.execute { [self] in connections?.adopt(descriptor) } }

    /// Tells the worker that its log records are durable. Safe on any thread.
    func completed(_ completions: [LogCompletion]) { add(.completions(completions)) }

    /// The traffic counters of the worker's connections, sampled every `trafficInterval`. Safe on any thread.
    var traffic: [(peer: NodeID, traffic: PeerTraffic)] { lastTraffic.withLockedValue { $0 } }

    // MARK: Mailbox and lock

    /// Queues an input for the worker, and returns the total number of queued bytes.
    @discardableResult
    private func add(_ item: Input, bytes: Int = 0) -> Int {
        guard !isClosed.load(ordering: .relaxed) else { return 0 }
        let (isFirst, queuedBytes) = mailbox.withLockedValue { mailbox in
            mailbox.items.append(item)
            mailbox.bytes += bytes
            return (mailbox.items.count == 1, mailbox.bytes)
        }
        if isFirst { eventLoop.execute { [self] in flush() } }
        return queuedBytes
    }

    /// Processes the mailbox and runs `body` while holding the worker's lock. Called on the worker's event loop.
    func withWorker<Value>(_ body: (WorkerShard) -> Value) -> Value {
        fairnessLock.withLockVoid { lock.lock() }
        defer { lock.unlock() }
        drainMailbox()
        return body(worker)
    }

    /// Processes the mailbox, which must precede any other input. The caller holds the lock.
    private func drainMailbox() {
        let items = mailbox.withLockedValue { mailbox in
            defer { mailbox = ([], 0) }
            return mailbox.items
        }
        for item in items {
            switch item {
            case .batch(let batch): worker.handle(batch, now: .now)
            case .completions(let completions): worker.shard.logCompleted(completions, now: .now)
            case .task(let task): task(worker.shard)
            }
        }
    }

    // MARK: Ticks

    func setNeedsFlush() {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        eventLoop.execute { [self] in
            isFlushScheduled = false
            flush()
        }
    }

    private func flush(isTimerDue: Bool = false) {
        guard !isStopped else { return }
        let deliveredBytes = flushWorker(isTimerDue: isTimerDue)
        if nextTrafficSampleAt <= .now {
            nextTrafficSampleAt = .now + Self.trafficInterval
            lastTraffic.withLockedValue { $0 = connections?.traffic ?? [] }
        }
        if deliveredBytes > 0 { reports.sent(deliveredBytes) }
    }
}

extension WorkerLoop: WorkerShell {
    var now: Instant { .now }
    var wall: WallTime { .now }
    func inspect(_ output: ShardOutput) {}
    func setRoute(_ route: PeerRoute?, to peer: NodeID) { connections?.setRoute(route, to: peer) }
    func post(_ report: WorkerReport) { self.report(report) }
    func flushConnections() -> [PeerRoute] { connections?.flush() ?? [] }

    func perform(_ work: ShardOutput) {
        io.perform(work) { [self] in add(.task($0)) }
        for (peer, payload) in work.payloads { connections?.send(payload, to: peer) }
    }

    func setTimer(by time: Instant) {
        if time < timer.deadline { timer.set(time) { [self] in flush(isTimerDue: true) } }
    }
}

extension WorkerLoop: WorkerPort {
    func post(_ batch: WorkerBatch) {
        if add(.batch(batch), bytes: batch.byteCount) > Self.mailboxLimit { withShard { _ in } }
    }

    func withShard<Value>(_ body: (Shard) throws -> Value) rethrows -> Value {
        if isInsideWithShard { return try body(worker.shard) }
        pause()
        isInsideWithShard = true
        defer {
            isInsideWithShard = false
            resume()
        }
        return try lock.withLock {
            drainMailbox()
            return try body(worker.shard)
        }
    }

    func pause() {
        if pauseCount == 0 { fairnessLock.lock() }
        pauseCount += 1
    }

    func resume() {
        precondition(pauseCount > 0, "the worker is not paused")
        pauseCount -= 1
        if pauseCount == 0 { fairnessLock.unlock() }
    }
}

extension WorkerLoop: WorkerConnectionsDelegate {
    func received(_ payload: Bytes, over route: PeerRoute) {
        withWorker { $0.receive(payload, over: route, now: .now) }
        setNeedsFlush()
    }

    func drained(_ route: PeerRoute) {
        if withWorker({ $0.setBackedUp(route, false, now: .now) }) { setNeedsFlush() }
    }

    func lost(_ route: PeerRoute, _ reason: PeerLinkDownReason) {
        withWorker { $0.connectionLost(route, reason) }
        setNeedsFlush()
    }
}

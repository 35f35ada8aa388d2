import Gateway
import LogStore
import PeerLink
import Primitives
import QueueHost
import Replication

/// A worker shard of a simulated process, driven as `WorkerLoop` drives it.
///
/// The worker's inputs and reports have separate delays. It pauses and stalls together with the main loop.
final class SimulatedWorker {
    private unowned let process: SimulatedProcess
    private let worker: WorkerShard
    private var random: SeededRandom
    private var mail: [(WorkerShard) -> Void] = []
    private var isFlushScheduled = false
    private var timerDeadline = Instant.distantFuture
    private var lastReport = Instant.zero
    private var routes: [NodeID: PeerRoute] = [:]
    /// Payloads of peer links that the worker does not know yet. A real connection would not have opened yet.
    private var early: [(route: PeerRoute, payload: Bytes)] = []

    init(_ worker: WorkerShard, of process: SimulatedProcess, seed: UInt64) {
        self.worker = worker
        self.process = process
        random = SeededRandom(seed: seed)
    }

    var shard: Shard { worker.shard }
    var isHoldingOutput: Bool { worker.isHoldingOutput }

    private func delay() -> Interval {
        let isLate = random.oneIn(32) && !process.simulation.plan.load.isSteady
        let longest: Interval = isLate ? .milliseconds(4) : .microseconds(60)
        return Interval(nanoseconds: random.next(below: longest.nanoseconds))
    }

    // MARK: Inputs

    /// Gives the worker an input from another thread.
    func add(_ input: @escaping (WorkerShard) -> Void) {
        mail.append(input)
        setNeedsFlush()
    }

    private func handleMail() {
        let inputs = mail
        mail = []
        for input in inputs { input(worker) }
    }

    func received(_ payload: Bytes, over route: PeerRoute) {
        guard routes[route.peer.node] == route else { return early.append((route, payload)) }
        handleMail()
        worker.receive(payload, over: route, now: process.now)
        setNeedsFlush()
    }

    func setBackedUp(_ route: PeerRoute, _ isBackedUp: Bool) {
        handleMail()
        if worker.setBackedUp(route, isBackedUp, now: process.now) { setNeedsFlush() }
    }

    // MARK: Ticks

    private func setNeedsFlush() {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        process.loop(after: delay()) { [unowned self] in
            isFlushScheduled = false
            flush()
        }
    }

    func flush(isTimerDue: Bool = false) {
        guard process.isAlive else { return }
        handleMail()
        process.plantBugs(in: shard)
        if isTimerDue { shard.tick(now: process.now) }
        let output = worker.route(process.flush(shard))
        for (peer, route) in output.routes { routes[peer] = route }
        for work in output.work { process.start(work, of: shard) }
        if let report = output.report {
            lastReport = max(lastReport, process.now + delay())
            process.loop(at: lastReport) { [unowned process] in process.handle(report) }
        }
        if !output.routes.isEmpty { receiveEarly() }
        if shard.hasPostponedWork { setNeedsFlush() }
        setTimer()
    }

    private func receiveEarly() {
        let payloads = early.filter { $0.route.attempt >= routes[$0.route.peer.node]?.attempt ?? 0 }
        early = []
        for (route, payload) in payloads { received(payload, over: route) }
    }

    private func setTimer() {
        let deadline = shard.nextDeadline
        guard deadline < timerDeadline else { return }
        timerDeadline = deadline
        process.loop(at: max(deadline, process.now)) { [unowned self] in
            guard timerDeadline == deadline else { return }
            timerDeadline = .distantFuture
            flush(isTimerDue: true)
        }
    }

    /// Whether the worker's connection to a peer belongs to this peer link.
    func uses(_ route: PeerRoute) -> Bool { routes[route.peer.node] == route }
}

extension SimulatedWorker: WorkerPort {
    func post(_ batch: WorkerBatch) { add { [unowned process] in $0.handle(batch, now: process.now) } }

    func withShard<Value>(_ body: (Shard) throws -> Value) rethrows -> Value {
        handleMail()
        return try body(shard)
    }

    // Nothing else runs during a call of the main shard.
    func pause() {}
    func resume() {}
}

// The shards of a process, as the checker and the faults see them: without the main shard's help, and without delay.
extension SimulatedProcess {
    var shards: [Shard] { [shard] + workers.map(\.shard) }

    func shard(of group: GroupID) -> Shard {
        let number = shard.layout.shard(of: group)
        return number == 0 ? shard : workers[number - 1].shard
    }

    /// The groups that have a replica on any shard, ascending.
    var replicaGroups: [GroupID] { workers.isEmpty ? shard.replicaGroups : shards.flatMap(\.replicaGroups).sorted() }

    /// Gives a shard the result of work that another thread has done for it.
    func answer(_ asking: Shard, _ input: @escaping () -> Void) {
        guard asking === shard else { return workers[asking.number - 1].add { _ in input() } }
        input()
        setNeedsFlush()
    }

    /// The main loop handles the report of a worker.
    func handle(_ report: WorkerReport) {
        let events = shard.workers.handle(report, frame: log.lastFrame, now: now)
        start(events.output, of: shard)
        deliver(events.output, events.output.workerQueues)
        for peer in events.drained { broker.handle(.peerLinkDrained(peer)) }
        for (peer, reason) in events.resets { simulation.fail("peer protocol", "\(node) resets \(peer): \(reason)") }
        setNeedsFlush()
    }
}

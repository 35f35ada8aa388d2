import Gateway
import LogStore
import PeerLink
import Primitives
import QueueHost
import Replication

/// The thread of a worker shard in a simulated process.
///
/// The worker's inputs and reports have separate delays. It pauses and stalls together with the main loop.
final class SimulatedWorker {
    private unowned let process: SimulatedProcess
    private let worker: WorkerShard
    private var random: SeededRandom
    private var pendingInputs: [(WorkerShard) -> Void] = []
    private var isFlushScheduled = false
    private var timerDeadline = Instant.distantFuture
    private var lastReportAt = Instant.zero
    private var routes: [NodeID: PeerRoute] = [:]
    /// Payloads from peer links that the worker does not know yet. A real worker's connection would not be open yet.
    private var earlyPayloads: [(route: PeerRoute, payload: Bytes)] = []

    init(_ worker: WorkerShard, of process: SimulatedProcess, seed: UInt64) {
        self.worker = worker
        self.process = process
        random = SeededRandom(seed: seed)
    }

    var shard: Shard { worker.shard }

    private func delay() -> Interval {
        let isLate = random.oneIn(32) && !process.simulation.plan.load.isSteady
        let longest: Interval = isLate ? .milliseconds(4) : .microseconds(60)
        return Interval(nanoseconds: random.next(below: longest.nanoseconds))
    }

    // MARK: Inputs

    func add(_ input: @escaping (WorkerShard) -> Void) {
        pendingInputs.append(input)
        setNeedsFlush()
    }

    private func runPendingInputs() {
        let inputs = pendingInputs
        pendingInputs = []
        for input in inputs { input(worker) }
    }

    func received(_ payload: Bytes, over route: PeerRoute) {
        guard routes[route.peer.node] == route else { return earlyPayloads.append((route, payload)) }
        runPendingInputs()
        worker.receive(payload, over: route, now: process.now)
        setNeedsFlush()
    }

    func drained(_ route: PeerRoute) {
        if withWorker({ $0.setBackedUp(route, false, now: now) }) { setNeedsFlush() }
    }

    private func receiveEarly() {
        let payloads = earlyPayloads.filter { $0.route.attempt >= routes[$0.route.peer.node]?.attempt ?? 0 }
        earlyPayloads = []
        for (route, payload) in payloads { received(payload, over: route) }
    }

    private func flush(isTimerDue: Bool) {
        runPendingInputs()
        process.prepare(shard)
        flushWorker(isTimerDue: isTimerDue)
        if !earlyPayloads.isEmpty { receiveEarly() }
    }
}

extension SimulatedWorker: WorkerShell {
    var now: Instant { process.now }
    var wall: WallTime { process.wall }

    func withWorker<Value>(_ body: (WorkerShard) -> Value) -> Value {
        runPendingInputs()
        return body(worker)
    }

    func inspect(_ output: ShardOutput) { process.inspect(output, of: shard) }
    func setRoute(_ route: PeerRoute?, to peer: NodeID) { routes[peer] = route }

    func perform(_ work: ShardOutput) {
        process.perform(work, of: shard)
        for (peer, payload) in work.payloads where isConnected(to: peer) {
            process.send(payload, to: peer, fromShard: shard.number)
        }
    }

    /// Whether the worker's connection to a peer belongs to the present peer link.
    private func isConnected(to peer: NodeID) -> Bool { routes[peer] != nil && routes[peer] == process.route(to: peer) }

    func post(_ report: WorkerReport) {
        lastReportAt = max(lastReportAt, now + delay())
        process.loop(at: lastReportAt) { [unowned process] in process.driver.handle(report) }
    }

    func flushConnections() -> [PeerRoute] {
        process.peers.compactMap { process.isBackedUp($0) && isConnected(to: $0) ? routes[$0] : nil }
    }

    func setNeedsFlush() {
        guard !isFlushScheduled else { return }
        isFlushScheduled = true
        process.loop(after: delay()) { [unowned self] in
            isFlushScheduled = false
            flush(isTimerDue: false)
        }
    }

    func setTimer(by time: Instant) {
        guard time < timerDeadline else { return }
        timerDeadline = time
        process.loop(at: time) { [unowned self] in
            guard timerDeadline == time else { return }
            timerDeadline = .distantFuture
            flush(isTimerDue: true)
        }
    }
}

extension SimulatedWorker: WorkerPort {
    func post(_ batch: WorkerBatch) { add { [unowned process] in $0.handle(batch, now: process.now) } }

    func withShard<Value>(_ body: (Shard) throws -> Value) rethrows -> Value {
        runPendingInputs()
        return try body(shard)
    }

    // Nothing else runs during a call of the main shard.
    func pause() {}
    func resume() {}
}

// Direct access to the shards of a process, for the checkers and the fault injectors.
extension SimulatedProcess {
    var shards: [Shard] { [shard] + workers.map(\.shard) }

    func shard(of group: GroupID) -> Shard {
        let number = shard.layout.shard(of: group)
        return number == 0 ? shard : workers[number - 1].shard
    }

    func state(of group: GroupID) -> ReplicaState? { shard(of: group).replicaState(of: group) }
    func serves(_ group: GroupID) -> Bool { state(of: group)?.isServing ?? false }
    func base(of group: GroupID) -> LogIndex { shard(of: group).inspector.base(of: group) }
    func term(of group: GroupID, at index: LogIndex) -> Term? { shard(of: group).inspector.term(of: group, at: index) }
    func location(of group: GroupID, at index: LogIndex) -> EntryLocation? {
        shard(of: group).inspector.location(of: group, at: index)
    }
    func configurations(of group: GroupID) -> [GroupConfiguration] {
        shard(of: group).inspector.configurations(of: group)
    }

    var replicaGroups: [GroupID] { workers.isEmpty ? shard.groups : shards.flatMap(\.groups).sorted() }

    /// Gives a shard the result of work that another thread has done for it.
    func answer(_ requester: Shard, _ input: @escaping () -> Void) {
        guard requester === shard else { return workers[requester.number - 1].add { _ in input() } }
        input()
        setNeedsFlush()
    }
}

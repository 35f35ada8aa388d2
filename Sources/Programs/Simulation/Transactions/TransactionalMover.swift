import Gateway
import Primitives
import Topology

/// A worker that takes jobs, and replaces them with results in transactions. While there are faults, it sometimes
/// sends a result that must be refused, outlasts the consumer timeout, rolls back, or leaves during a commit.
final class TransactionalMover {
    static let prefetch = 3

    private struct Job {
        let delivery: String
        let message: UInt64
        let receivedAt: Instant
    }

    private let connection: any MoverConnection
    private unowned let workload: TransactionWorkload
    private var random: SeededRandom
    private var jobs: [Job] = []
    /// The open transaction, from its request to its outcome. It covers a prefix of `jobs`.
    private var move: MoveChecker.Move?
    private var hasLeft = false

    var process: SimulatedProcess { connection.socket.process }
    private var simulation: Simulation { workload.simulation }

    init(_ connection: any MoverConnection, _ workload: TransactionWorkload, seed: UInt64) {
        self.connection = connection
        self.workload = workload
        random = SeededRandom(seed: seed)
        connection.onEvent = { [unowned self] in if !hasLeft { handle($0) } }
    }

    /// Whether both the client and the broker have ended the connection.
    var isGone: Bool { hasLeft && connection.gateway.adapter == nil }
    var isOpen: Bool { !hasLeft }
    var isInTransaction: Bool { !hasLeft && move != nil }

    /// Starts a transaction if there are jobs, or leaves if the connection has failed.
    func nextStep() {
        guard !hasLeft, move == nil else { return }
        guard connection.socket.isConnected, !connection.hasDetachedLink else { return disconnect() }
        guard !jobs.isEmpty else { return }
        let count = 1 + Int(random.next(below: UInt64(jobs.count)))
        move = workload.checker.begin(jobs: jobs.prefix(count).map(\.message))
        connection.begin()
    }

    private func disconnect() {
        hasLeft = true
        connection.socket.disconnect()
    }

    /// Ends the connection of a process that has died, so that no reference cycle is left in memory.
    func crash() {
        connection.socket.read()
        disconnect()
        connection.gateway.adapter?.shutDown("the process has died")
        connection.gateway.disconnected()
    }

    private func handle(_ event: MoverEvent) {
        switch event {
        case .delivered(let delivery, let isRedelivered, let body):
            guard let queue = workload.queue(TransactionWorkload.jobs),
                let message = simulation.queueChecker.delivered(
                    queue.group, by: process, SimulatedConsumer("mover", prefetch: Self.prefetch),
                    isRedelivered: isRedelivered, body)
            else { return }
            jobs.append(Job(delivery: delivery, message: message, receivedAt: simulation.now))
            after(.milliseconds(random.next(below: 20))) { $0.nextStep() }
        case .begun: processJobs()
        case .ended(let outcome):
            guard let move = move.take() else { return }
            workload.checker.ended(move, outcome)
            if move.isCommitRequested && outcome != .committed { checkCause(ofFailed: move) }
            if outcome == .committed || !connection.keepsJobsAfterRollback { jobs.removeFirst(move.jobs.count) }
            connection.request(jobs: max(0, Self.prefetch - jobs.count))
            after(.milliseconds(random.next(below: 20))) { $0.nextStep() }
        case .closed(let failsCommit):
            if failsCommit, let move { checkCause(ofFailed: move) }
            disconnect()
        }
    }

    private func checkCause(ofFailed move: MoveChecker.Move) {
        guard !move.hasFlaw, let oldest = jobs.first?.receivedAt else { return }
        // The consumer timeout begins when the broker sends a job, and a slow client reads it much later. The broker
        // then detaches the link.
        let mayHaveTimedOut = simulation.now - oldest > .milliseconds(TransactionWorkload.consumerTimeout / 2)
        guard !mayHaveTimedOut, !connection.hasDetachedLink else { return }
        simulation.refusals.refused(move.results, by: process, isLeaving: false)
    }

    private func after(_ delay: Interval, _ action: @escaping (TransactionalMover) -> Void) {
        guard process.isAlive else { return }
        process.loop(after: delay) { [weak self] in if let self, !hasLeft { action(self) } }
    }

    private func misbehaves(oneIn chance: UInt64) -> Bool { simulation.hasFaults && random.oneIn(chance) }

    /// Accepts the jobs and sends their results, in either order and sometimes with a long pause between.
    private func processJobs() {
        guard let move else { return }
        let acceptsFirst = random.oneIn(2)
        if acceptsFirst { accept(move) } else { sendResults(of: move) }
        let pause = misbehaves(oneIn: 12) ? TransactionWorkload.consumerTimeout + 1_000 : random.next(below: 5)
        after(.milliseconds(pause)) { mover in
            if acceptsFirst { mover.sendResults(of: move) } else { mover.accept(move) }
            move.isCommitRequested = !mover.misbehaves(oneIn: 8)
            mover.connection.end(commits: move.isCommitRequested)
            guard move.isCommitRequested, mover.misbehaves(oneIn: 12) else { return }
            mover.after(.microseconds(mover.random.next(below: 5_000))) { $0.abandon(move) }
        }
    }

    private func abandon(_ move: MoveChecker.Move) {
        disconnect()
        workload.checker.abandoned(move, on: process)
    }

    /// Sometimes accepts in reverse order, so that the first cumulative acknowledgement covers the later ones.
    private func accept(_ move: MoveChecker.Move) {
        let deliveries = jobs.prefix(move.jobs.count).map(\.delivery)
        for delivery in random.oneIn(2) ? deliveries : deliveries.reversed() { connection.accept(delivery) }
    }

    private func sendResults(of move: MoveChecker.Move) {
        // A transaction that sends only to the job queue is a single log entry.
        let names =
            misbehaves(oneIn: 6) ? [TransactionWorkload.jobs] : TransactionWorkload.targets.prefix(random.pick(1, 2))
        for queue in move.jobs.flatMap({ _ in names }).compactMap(workload.queue) {
            let flaw: ResultFlaw? = misbehaves(oneIn: 16) ? random.pick(.oversized, .invalidAddress) : nil
            if flaw != nil {
                move.hasFlaw = true
                simulation.coverage.add(.moveFlaw)
            }
            let size = flaw == .oversized ? TransactionWorkload.maxMessageSize + 1 : MessageStamp.size
            let stamp = workload.checker.newResult(of: move, in: queue.group)
            connection.send(stamp.body(count: size), to: queue.name, flaw: flaw)
        }
    }
}

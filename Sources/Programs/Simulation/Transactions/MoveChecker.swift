import Primitives
import QuorumQueue

/// The invariants of transactions that replace jobs with results. It compares what movers were told with the committed
/// logs of the queues.
final class MoveChecker {
    /// One transaction. Messages are named by the checker's numbers.
    final class Move {
        let jobs: [UInt64]
        /// All messages sent in the transaction, including those that the broker had to refuse.
        fileprivate(set) var results: [UInt64] = []
        var isCommitRequested = false
        /// Whether the broker had to refuse one of the results.
        var hasFlaw = false
        fileprivate var outcome: TransactionOutcome?

        fileprivate init(jobs: [UInt64]) { self.jobs = jobs }
    }

    private unowned let simulation: Simulation
    private var moves: [Move] = []
    private var committedJobs: Set<UInt64> = []

    init(_ simulation: Simulation) { self.simulation = simulation }

    private var checker: QueueChecker { simulation.queueChecker }

    func begin(jobs: [UInt64]) -> Move {
        let move = Move(jobs: jobs)
        moves.append(move)
        return move
    }

    func newResult(of move: Move, in group: GroupID) -> MessageStamp {
        let stamp = checker.newMessage(checker.newPublisher(of: group), PublishOptions())
        move.results.append(stamp.message)
        return stamp
    }

    /// Checks that every publish and every acknowledgement of a committed transaction has taken effect.
    func ended(_ move: Move, _ outcome: TransactionOutcome) {
        move.outcome = outcome
        simulation.trace.log("the move of \(move.jobs) to \(move.results) is \(outcome)")
        if outcome == .failed { simulation.coverage.add(.moveRefusedByQueue) }
        guard outcome == .committed else { return }
        if let result = move.results.first(where: { !isStored($0) }) {
            fail("commits store every message", "jobs \(move.jobs) were committed without their result \(result)")
        }
        for job in move.jobs where !isSettled(job) || !committedJobs.insert(job).inserted {
            fail("commits settle every delivery", "a commit succeeded, but it has not removed job \(job)")
        }
        for result in move.results { checker.confirmed(result) }
    }

    /// Checks that an abandoned commit which has stored its results also settles its jobs, unless there is a fault.
    func abandoned(_ move: Move, on process: SimulatedProcess) {
        let since = simulation.ago(.seconds(1))
        simulation.scheduler.after(.seconds(1)) { [unowned self, weak process] in
            guard process?.isAlive == true, simulation.isUndisturbed, simulation.areLiveNodesStable(since: since),
                move.results.allSatisfy(isStored)
            else { return }
            simulation.coverage.add(.abandonedCommit)
            guard let job = move.jobs.first(where: { job in moves.last { $0.jobs.contains(job) } !== move }) else {
                return
            }
            fail(ClientScenarios.commitInvariant, "job \(job) came again, although its results are stored")
        }
    }

    /// Checks that a job is settled only if all results of one of its transactions are stored.
    func checkFinalState() {
        let completeMoves = moves.filter { $0.isCommitRequested && $0.outcome != .rolledBack }
            .filter { $0.results.allSatisfy(isStored) }
        let replacedJobs = Set(completeMoves.flatMap(\.jobs))
        for move in moves {
            if let job = move.jobs.first(where: { isSettled($0) && !replacedJobs.contains($0) }) {
                fail("transactions", "job \(job) was removed, but its results are not stored")
            }
            if !move.isCommitRequested || move.outcome == .rolledBack, let result = move.results.first(where: isStored)
            {
                fail("transactions", "result \(result) was stored, but its transaction was rolled back")
            }
        }
    }

    private func fail(_ invariant: String, _ detail: String) { simulation.fail(invariant, detail) }

    /// The outer optional is nil if the message is not in its queue's log, and the inner one while the queue has it.
    private func fate(of message: UInt64) -> QueueModel.MessageOutcome?? {
        checker.models[checker.published[Int(message) - 1].group]?.outcomes[message]
    }

    private func isStored(_ message: UInt64) -> Bool { fate(of: message).map { $0 != .refused } ?? false }

    private func isSettled(_ message: UInt64) -> Bool { fate(of: message).map { $0 == .settled } ?? false }
}

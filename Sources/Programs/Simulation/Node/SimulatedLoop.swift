import Gateway
import Primitives

/// How many event loops the nodes of a seed have, and how late the tasks that the loops send each other can run.
struct LoopPlan {
    /// The most loops that a process has. Each start draws its own number.
    private(set) var mostLoops: UInt64 = 1
    /// The longest that a busy loop serves its sockets before it runs its tasks.
    private(set) var longestDelay = Interval.zero

    init(_ options: SimulationOptions, isSteady: Bool) {
        var random = SeededRandom(seed: options.seed ^ 0x100F_5EED)
        // The other planted bugs have nothing to do with event loops.
        guard options.plant == .answeredForMainLoop || options.plant == nil && random.oneIn(3) else { return }
        mostLoops = 2 + random.next(below: 3)
        longestDelay = isSteady ? .microseconds(100) : .milliseconds(1 + random.next(below: 30))
    }
}

/// An event loop of a simulated process. Its tasks run in order, but late by a delay of their own, while its clients'
/// bytes are handled at once. All loops of a process pause and stall together.
///
/// A simulation runs on one thread, so nothing here is shared between threads.
final class SimulatedLoop: LoopExecutor, @unchecked Sendable {
    private unowned let process: SimulatedProcess
    private let longestDelay: Interval
    private var random: SeededRandom
    /// When the last task that was submitted runs.
    private var lastTask = Instant.zero

    init(_ process: SimulatedProcess, plan: LoopPlan, seed: UInt64) {
        self.process = process
        longestDelay = plan.longestDelay
        random = SeededRandom(seed: seed)
    }

    var isCurrent: Bool { true }

    func execute(_ task: @escaping @Sendable () -> Void) {
        let longest = random.oneIn(8) ? longestDelay : .microseconds(60)
        lastTask = max(lastTask, process.now + Interval(nanoseconds: random.next(below: longest.nanoseconds + 1)))
        process.loop(at: lastTask, task)
    }

    func schedule(after delay: Interval, _ action: @escaping () -> Void) { process.loop(after: delay, action) }
    var instant: Instant { process.now }
    var wallTime: WallTime { process.wall }
    func newSecret() -> String { process.secret }
    func newSeed() -> UInt64 { random.next() }
}

import Gateway
import Loops
import Primitives

/// An event loop of a simulated process. Its tasks run in order after a random delay, while its clients' bytes are
/// handled at once. It pauses and stalls with its process, and can also stall alone.
///
/// A simulation runs on one thread, so nothing here is shared between threads.
final class SimulatedLoop: LoopExecutor, @unchecked Sendable {
    private unowned let process: SimulatedProcess
    /// The longest that the loop serves its sockets before it runs its tasks.
    private let longestDelay: Interval
    private var random: SeededRandom
    private var lastTaskAt = Instant.zero
    private(set) var stalledUntil = Instant.zero
    /// The work that became due during a stall, in order.
    private var backlog = Ring<() -> Void>()

    init(_ process: SimulatedProcess, longestDelay: Interval, seed: UInt64) {
        self.process = process
        self.longestDelay = longestDelay
        random = SeededRandom(seed: seed)
    }

    /// False from the start of a stall until the loop runs its backlog.
    private(set) var isRunning = true

    func stall(until time: Instant) {
        stalledUntil = max(stalledUntil, time)
        isRunning = false
        process.loop(at: time) { [self] in
            isRunning = process.now >= stalledUntil
            while isRunning, let work = backlog.popFirst() { work() }
        }
    }

    func run(_ work: @escaping () -> Void) {
        if isRunning { work() } else { backlog.append(work) }
    }

    /// Releases the waiting work, which refers to the loop, when the process ends.
    func crash() { backlog.removeAll() }

    var isCurrent: Bool { true }

    func execute(_ task: @escaping @Sendable () -> Void) { submit(task) }

    func submit(_ task: @escaping () -> Void) {
        let maxDelay = random.oneIn(8) ? longestDelay : .microseconds(60)
        lastTaskAt = max(lastTaskAt, process.now + Interval(nanoseconds: random.next(below: maxDelay.nanoseconds + 1)))
        process.loop(at: lastTaskAt) { [self] in run(task) }
    }

    func schedule(after delay: Interval, _ action: @escaping () -> Void) {
        process.loop(after: delay) { [self] in run(action) }
    }

    var instant: Instant { process.now }
    var wallTime: WallTime { process.wall }
    func newSecret() -> String { process.secret }
    func newSeed() -> UInt64 { random.next() }
}

import Glibc
import Primitives

/// Measures the processor time of an event loop's turns, without the work that a server does on other threads.
final class TurnMeter {
    /// False under a tool that counts instructions. All times are zero then, so every run takes the same steps.
    private let readsClock: Bool
    /// The thread's processor time when the current turn began, moved forward by what was done off the loop. Nil
    /// between turns.
    private var turnBegan: Instant?
    private(set) var total = Interval.zero
    private(set) var longest = Interval.zero

    init(readsClock: Bool) { self.readsClock = readsClock }

    private var threadTime: Instant {
        guard readsClock else { return .zero }
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }

    /// How long the current turn has taken so far.
    var elapsed: Interval { turnBegan.map { threadTime - $0 } ?? .zero }

    func reset() { (total, longest) = (.zero, .zero) }

    /// Runs one turn, and returns how long it took.
    func turn(_ body: () throws -> Void) rethrows -> Interval {
        turnBegan = threadTime
        defer { turnBegan = nil }
        try body()
        let time = elapsed
        total = total + time
        longest = max(longest, time)
        return time
    }

    /// Runs work that does not count towards the current turn.
    func offLoop<Result>(_ body: () throws -> Result) rethrows -> Result {
        let start = threadTime
        defer { turnBegan = turnBegan.map { $0 + (threadTime - start) } }
        return try body()
    }
}

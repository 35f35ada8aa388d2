/// Converts monotonic instants to wall-clock times, using one simultaneous reading of both clocks.
public struct WallClock: Sendable {
    private let monotonic: Instant
    /// The wall-clock time at `monotonic`, since 1970.
    private let nanoseconds: UInt64

    /// Reads both clocks. `nanoseconds` returns the wall-clock time since 1970.
    public init(monotonic: () -> Instant, nanoseconds: () -> UInt64) {
        var best = (before: Instant.zero, after: Instant.distantFuture, wall: UInt64(0))
        // Keep the fastest of three readings, because the thread may be preempted between the two clocks.
        for _ in 0..<3 {
            let before = monotonic()
            let wall = nanoseconds()
            let after = monotonic()
            guard after - before < best.after - best.before else { continue }
            best = (before, after, wall)
        }
        self.monotonic = best.before
        self.nanoseconds = best.wall
    }

    /// Microseconds since 1970.
    public func microseconds(at instant: Instant) -> UInt64 {
        let past = (monotonic - instant).nanoseconds
        let ahead = (instant - monotonic).nanoseconds
        return (nanoseconds - min(past, nanoseconds) + ahead) / 1_000
    }
}

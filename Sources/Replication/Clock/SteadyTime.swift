import Primitives

/// Wall time of a group that neither goes back nor stands still: earlier leaders may have been ahead. Lives and delays
/// of messages are measured in it, and so they end in time whatever is done to clocks.
struct SteadyTime {
    private var anchor = Instant.zero
    private var base: UInt64 = 0

    /// An entry is of this time.
    mutating func adjust(to wall: WallTime, at now: Instant) {
        guard wall > self[now] else { return }
        anchor = now
        // A peer's word, which no sum may overflow.
        base = min(wall.milliseconds, 1 << 60)
    }

    subscript(now: Instant) -> WallTime {
        WallTime(milliseconds: base + (now - anchor).nanoseconds / 1_000_000)
    }
}

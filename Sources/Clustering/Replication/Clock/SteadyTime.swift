import Primitives

/// A group's wall time, which never goes back or stops, even if an earlier leader's clock was ahead. Message TTLs and
/// delays are measured in it, so setting a clock back does not prolong them.
struct SteadyTime {
    private var anchor = Instant.zero
    private var base: UInt64 = 0

    /// Advances the time to an entry's timestamp, if that is later.
    mutating func adjust(to wall: WallTime, at now: Instant) {
        guard wall > self[now] else { return }
        anchor = now
        // The value may come from a peer, so clamp it to prevent overflow.
        base = min(wall.milliseconds, 1 << 60)
    }

    subscript(now: Instant) -> WallTime {
        WallTime(milliseconds: base + (now - anchor).nanoseconds / 1_000_000)
    }
}

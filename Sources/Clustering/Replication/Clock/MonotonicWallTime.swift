import Primitives

/// A group's wall time, which never goes back or stops, even if an earlier leader's clock was ahead. Message TTLs and
/// delays are measured in it, so setting a clock back does not prolong them.
struct MonotonicWallTime {
    private var anchorInstant = Instant.zero
    private var anchorMilliseconds: UInt64 = 0

    /// Advances the time to an entry's timestamp, if that is later.
    mutating func adjust(to wall: WallTime, at now: Instant) {
        guard wall > self[now] else { return }
        anchorInstant = now
        // The value may come from a peer, so clamp it to prevent overflow.
        anchorMilliseconds = min(wall.milliseconds, 1 << 60)
    }

    subscript(now: Instant) -> WallTime {
        WallTime(milliseconds: anchorMilliseconds + (now - anchorInstant).nanoseconds / 1_000_000)
    }
}

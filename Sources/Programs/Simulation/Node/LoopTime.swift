import Primitives

/// Tracks when the event loops of a process, which share one processor, can run their next task.
struct LoopTime {
    private static let probeInterval = Interval.milliseconds(200)

    private var stalledUntil = Instant.zero
    private var workingSince = Instant.zero
    private var workingUntil = Instant.zero
    private var probedAt = Instant.zero
    private var isProbeWaiting = false

    var freeAt: Instant { max(stalledUntil, workingUntil) }

    mutating func stall(until time: Instant) { stalledUntil = max(stalledUntil, time) }

    /// Adds work, and returns how long the loops will then have been working without a break.
    mutating func charge(_ cost: Interval, now: Instant) -> Interval {
        if now > workingUntil { workingSince = now }
        workingUntil = max(workingUntil, now) + cost
        return workingUntil - workingSince
    }

    /// Returns whether the heartbeat thread should give the loop a task that calls `probeAnswered`.
    mutating func beginProbe(now: Instant) -> Bool {
        guard !isProbeWaiting, now - probedAt >= LoopTime.probeInterval else { return false }
        isProbeWaiting = true
        probedAt = now
        return true
    }

    mutating func probeAnswered() { isProbeWaiting = false }

    /// The age that a heartbeat reports, as `LoopStallProbe` measures it in a server.
    func age(now: Instant) -> Interval { isProbeWaiting ? now - probedAt : .zero }
}

package import Primitives
package import Raft

/// Which followers of a group get entries at once, and what is held back from the others. It outlives a leadership, as
/// a follower that was slow still is.
package struct Thrift {
    /// Since when a follower that the quorum does without lacks entries, and how many bytes.
    package private(set) var heldSince: Instant?
    package private(set) var heldBytes = 0
    /// Which followers the quorum does with; another one's turn comes where it was slow.
    private var turn: UInt64 = 0
    /// Until then all followers get entries at once.
    private var pausedUntil = Instant.zero
    /// How long that was the last time; grows with each time that the quorum was slow.
    private var pause = Interval.zero

    package init() {}

    package func recipients(at now: Instant) -> RaftCore.Recipients { now >= pausedUntil ? .quorum(turn: turn) : .all }

    package mutating func hold(bytes: Int, at now: Instant) {
        heldBytes += bytes
        if heldSince == nil { heldSince = now }
    }

    /// All followers were sent everything.
    package mutating func release() { (heldSince, heldBytes) = (nil, 0) }

    package mutating func quorumWasQuick() { pause = .zero }

    package mutating func quorumWasSlow(at now: Instant, _ configuration: ShardConfiguration) {
        turn += 1
        pause = min(max(pause * 2, configuration.spareDelay), ShardConfiguration.thriftPauseLimit)
        pausedUntil = now + pause
    }
}

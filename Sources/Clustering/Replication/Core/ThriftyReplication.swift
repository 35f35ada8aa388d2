package import Primitives
package import Raft

/// A group's state for thrifty replication: which followers are sent entries immediately, and how much is deferred for
/// the others. It outlives a leadership, because a slow follower is likely to stay slow.
package struct ThriftyReplication {
    /// When the oldest deferred entry was appended; nil if none is deferred.
    package private(set) var deferredSince: Instant?
    package private(set) var heldBytes = 0
    /// Selects which followers are sent entries immediately. It is incremented after a slow commit, to try others.
    private var turn: UInt64 = 0
    /// After a slow commit, all followers are sent entries immediately until this time.
    private var pausedUntil = Instant.zero
    /// How long deferring was last suspended. The time doubles with each consecutive slow quorum.
    private var pauseLength = Interval.zero

    package init() {}

    package func recipients(at now: Instant) -> RaftCore.Recipients { now >= pausedUntil ? .quorum(turn: turn) : .all }

    package mutating func hold(bytes: Int, at now: Instant) {
        heldBytes += bytes
        if deferredSince == nil { deferredSince = now }
    }

    package mutating func release() {
        deferredSince = nil
        heldBytes = 0
    }

    package mutating func quorumWasQuick() { pauseLength = .zero }

    package mutating func quorumWasSlow(at now: Instant, _ configuration: ShardConfiguration) {
        turn += 1
        pauseLength = min(
            max(pauseLength * 2, ShardConfiguration.deferredAppendDelay), ShardConfiguration.thriftyPauseLimit)
        pausedUntil = now + pauseLength
    }
}

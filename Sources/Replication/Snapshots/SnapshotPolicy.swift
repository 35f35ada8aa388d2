package import Primitives

/// Decides when to inspect a replica's log, and whether a snapshot is worth its cost.
///
/// A snapshot is taken when it would free more than a threshold and more than its own size, which is the policy of
/// RabbitMQ's quorum queues. It is also taken when a restart would otherwise have to replay too much.
package struct SnapshotPolicy {
    /// Bytes that a snapshot should set free.
    package let threshold: Int
    /// What the log held when it was last looked at, up to where it was applied, and when that was.
    private var checkedBytes = 0
    private var checkedIndex: LogIndex
    private var checkedAt = Instant.zero

    /// After so long the log is looked at although it has hardly grown: a backlog may have drained.
    private static let interval = Interval.milliseconds(500)

    /// - Parameter threshold: bytes; spread over the groups by the caller, so that not all are due at once.
    package init(threshold: Int, applied: LogIndex) {
        self.threshold = threshold
        checkedIndex = applied
    }

    /// Whether the log is to be looked at, now or a little later.
    package func isPending(byteCount: Int, applied: LogIndex) -> Bool {
        byteCount >= threshold && applied > checkedIndex
    }

    /// Whether enough has happened since the last look.
    package func isDue(byteCount: Int, applied: LogIndex, now: Instant) -> Bool {
        isPending(byteCount: byteCount, applied: applied)
            && (byteCount - checkedBytes >= threshold || now - checkedAt >= SnapshotPolicy.interval)
    }

    /// Takes note of a look. Returns whether a snapshot is worth it.
    package mutating func check(
        byteCount: Int, liveBytes: Int, snapshotSize: Int, applied: LogIndex, now: Instant
    ) -> Bool {
        checkedIndex = applied
        checkedBytes = byteCount
        checkedAt = now
        return byteCount - liveBytes >= max(threshold, snapshotSize)
    }

    /// A snapshot that frees nothing is at most this fraction of the log that it covers.
    private static let replayFactor = 10
    /// A leader keeps this many thresholds of log for a follower that is behind, since entries are cheaper to send.
    private static let followerFactor = 64

    /// Whether a snapshot should be taken to shorten the next restart.
    ///
    /// - Parameter replayBytes: the size of the applied entries since the last snapshot.
    package func shortensReplay(replayBytes: Int, snapshotSize: Int, hasLaggingFollower: Bool) -> Bool {
        let least = hasLaggingFollower ? threshold * SnapshotPolicy.followerFactor : threshold
        return replayBytes >= max(least, snapshotSize * SnapshotPolicy.replayFactor)
    }

    /// A snapshot was taken: the log holds `byteCount` bytes now.
    package mutating func taken(byteCount: Int) { checkedBytes = byteCount }
}

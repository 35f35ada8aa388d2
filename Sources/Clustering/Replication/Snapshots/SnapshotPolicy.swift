package import Primitives

/// Decides when to inspect a replica's log, and whether a snapshot is worth its cost.
///
/// A snapshot is taken when it would free more than a threshold and more than its own size, which is the policy of
/// RabbitMQ's quorum queues. It is also taken when a restart would otherwise have to replay too much.
package struct SnapshotPolicy {
    /// The minimum number of bytes that a snapshot should free.
    package let threshold: Int
    /// The log size, the applied index and the time of the last check whether to take a snapshot.
    private var checkedBytes = 0
    private var checkedIndex: LogIndex
    private var checkedAt = Instant.zero

    /// After this time the log is checked even if it has hardly grown, because a backlog may have drained.
    private static let interval = Interval.milliseconds(500)

    /// - Parameter threshold: in bytes. The caller varies it by group, so that the groups are not all due at once.
    package init(threshold: Int, applied: LogIndex) {
        self.threshold = threshold
        checkedIndex = applied
    }

    /// Whether the log is large enough for a snapshot, and entries were applied since that was last considered.
    package func isPending(byteCount: Int, applied: LogIndex) -> Bool {
        byteCount >= threshold && applied > checkedIndex
    }

    /// Whether to consider a snapshot now, because the log has grown enough or enough time has passed.
    package func isDue(byteCount: Int, applied: LogIndex, now: Instant) -> Bool {
        isPending(byteCount: byteCount, applied: applied)
            && (byteCount - checkedBytes >= threshold || now - checkedAt >= SnapshotPolicy.interval)
    }

    /// Records a check, and returns whether a snapshot would free enough space.
    package mutating func check(
        byteCount: Int, liveBytes: Int, snapshotSize: Int, applied: LogIndex, now: Instant
    ) -> Bool {
        checkedIndex = applied
        checkedBytes = byteCount
        checkedAt = now
        return byteCount - liveBytes >= max(threshold, snapshotSize)
    }

    /// A snapshot is taken to shorten restarts only if the log to replay is at least this many times its size.
    private static let replayFactor = 10
    /// While a follower lags, the log may grow this many times longer, as entries are cheaper to send than a snapshot.
    private static let followerFactor = 64

    /// Whether a snapshot should be taken to shorten the next restart.
    ///
    /// - Parameter replayBytes: the size of the applied entries since the last snapshot.
    package func shortensReplay(replayBytes: Int, snapshotSize: Int, hasLaggingFollower: Bool) -> Bool {
        let minimumBytes = hasLaggingFollower ? threshold * SnapshotPolicy.followerFactor : threshold
        return replayBytes >= max(minimumBytes, snapshotSize * SnapshotPolicy.replayFactor)
    }

    package mutating func taken(byteCount: Int) { checkedBytes = byteCount }
}

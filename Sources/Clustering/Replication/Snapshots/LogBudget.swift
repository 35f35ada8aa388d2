import Primitives

/// Determines when a replica's reclaimable log space is estimated again.
struct LogEstimate {
    /// The replica's applied index when its reclaimable log space was last estimated.
    fileprivate var index = LogIndex.zero
    fileprivate var notBefore = Instant.zero
}

/// Limits the disk space of obsolete log entries on a shard, by taking snapshots of the replicas that waste the most.
///
/// Finding out which entries a replica still needs is slow. After a change, its whole log is therefore assumed to be
/// obsolete. The true amount is measured only when the total of these estimates exceeds the budget.
final class LogBudget {
    /// The bytes that an entry costs beyond its own size: its index data on disk, and its location in memory.
    private static let entryOverhead = 128
    /// A snapshot that frees fewer bytes than this is not worth writing.
    private static let minimumGain = 512
    /// During a disk alarm, the limit on obsolete log bytes is divided by this.
    private static let alarmDivisor = 64
    /// The maximum number of replicas that are examined for a snapshot in one pass, unless very many groups are active.
    private static let batchSize = 256
    /// The fixed cost of examining a replica for a snapshot, in units of the work for one log entry.
    private static let replicaWork = 1_000
    /// A replica that cannot take a snapshot is not examined again for this long.
    private static let retryDelay = Interval.milliseconds(100)

    private unowned let shard: ShardContext
    private unowned let taker: SnapshotTaker
    private var releasableBytes = ReleasableBytes()
    private(set) var hasDiskAlarm = false
    /// Set from when obsolete log bytes exceed the budget until they fall to three quarters of it. Without this
    /// hysteresis, idle replicas could fill the budget, and a busy one would take a snapshot at every check.
    private var isReleasing = false

    init(_ shard: ShardContext, taker: SnapshotTaker) {
        (self.shard, self.taker) = (shard, taker)
    }

    func setDiskAlarm(_ isRaised: Bool) {
        hasDiskAlarm = isRaised
        requestSweep()
    }

    /// Updates the estimate of how many log bytes a snapshot of the replica would free.
    func estimate(_ replica: Replica) {
        guard replica.applied > replica.snapshots.estimate.index else { return }
        guard shard.now >= replica.snapshots.estimate.notBefore, !replica.snapshots.isWriting else {
            return shard.scheduleSweep(replica)
        }
        releasableBytes.set(Self.size(of: replica) - Self.minimumGain, for: replica.group)
        // The log size includes only durable entries, so estimate again once all applied entries are durable.
        guard replica.applied < replica.locations.end else { return shard.scheduleSweep(replica) }
        replica.snapshots.estimate.index = replica.applied
    }

    /// Drops the estimated reclaimable bytes of a replica that has begun a snapshot or was removed.
    func forget(_ group: GroupID) { releasableBytes.remove(group) }

    /// Takes a bounded number of snapshots if the obsolete log entries exceed their limit. Called periodically.
    /// - Parameter activeGroups: with many active groups the calls are rarer, so each may take more snapshots.
    func enforce(activeGroups: Int) {
        let quota = shard.configuration.obsoleteLogLimit / shard.configuration.shards
        let limit = hasDiskAlarm ? quota / Self.alarmDivisor : quota
        guard isReleasing || releasableBytes.total > limit else { return }
        let target = limit / 4 * 3
        let workLimit = max(Self.batchSize, activeGroups / 8) * Self.replicaWork
        var work = 0
        while releasableBytes.total > target, work < workLimit, let (group, bytes) = releasableBytes.largest {
            releasableBytes.remove(group)
            guard let replica = shard.replicas[group] else { continue }
            work += Self.replicaWork + replica.locations.count
            snapshotIfWorthwhile(replica, estimate: bytes)
        }
        isReleasing = releasableBytes.total > target
        if isReleasing { requestSweep() }
    }

    /// Measures how much log a snapshot would free. Takes one if that is at least half of `estimate`, and otherwise
    /// records the measured amount.
    private func snapshotIfWorthwhile(_ replica: Replica, estimate: Int) {
        guard replica.applied > replica.locations.base else { return }
        guard taker.canTake(replica), let state = replica.machine?.state else {
            replica.snapshots.estimate = LogEstimate(notBefore: shard.now + Self.retryDelay)
            return shard.scheduleSweep(replica)
        }
        let live = state.liveIndices
        let neededBytes = replica.locations.byteCount(in: live + replica.unappliedRange, overhead: Self.entryOverhead)
        let gain = Self.size(of: replica) - neededBytes - Self.minimumGain - state.approximateSnapshotSize
        if 2 * gain >= estimate { return taker.take(replica, state, live: live) }
        releasableBytes.set(gain, for: replica.group)
        // Measuring the reclaimable space takes longer in a long log, so wait longer before measuring it again.
        let pause = min(Interval.microseconds(100 * UInt64(replica.locations.count)), .seconds(2))
        replica.snapshots.estimate.notBefore = shard.now + pause
    }

    private func requestSweep() {
        if let group = releasableBytes.largest?.group, let replica = shard.replicas[group] {
            shard.scheduleSweep(replica)
        }
    }

    private static func size(of replica: Replica) -> Int {
        replica.locations.byteCount + entryOverhead * replica.locations.count
    }
}

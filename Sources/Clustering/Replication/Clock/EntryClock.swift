import Primitives

/// Assigns timestamps to entries from the `ClusterClock`. A timestamp never precedes that of the group's newest entry.
package final class EntryClock {
    /// How long a new leader holds commands back while it waits for clock readings from a majority of the nodes.
    private static let majorityTimeout = Interval.seconds(1)

    private unowned let shard: ShardContext
    private var clusterClock = ClusterClock()
    /// When waiting commands are proposed even without clock readings from a majority.
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: ShardContext) { self.shard = shard }

    func record(_ wall: WallTime, at now: Instant) { clusterClock.record(wall, at: now) }

    func setClusterSize(_ size: Int) { clusterClock.size = size }

    func forget(_ node: NodeID) { clusterClock.forget(node) }

    /// Records the clock reading in a peer's heartbeat, and returns whether it has made the cluster's time known.
    func receive(_ wall: WallTime, sequence: UInt64, from node: NodeID) -> Bool {
        let wasKnown = clusterClock.isKnown
        clusterClock.record(wall, of: node, sequence: sequence, at: shard.now)
        return !wasKnown && clusterClock.isKnown
    }

    /// On a leader, returns the timestamp for a new entry. It is never before the newest entry, which may come from an
    /// earlier leader whose clock was ahead.
    func time(of replica: Replica, now: Instant) -> WallTime {
        let currentGroupTime = replica.groupTime[now]
        return knowsTime(replica, now: now) ? max(clusterClock[now], currentGroupTime) : currentGroupTime
    }

    /// The milliseconds by which a group's time is ahead of the cluster's clock, because that clock was set back; nil
    /// until a majority has reported its clocks.
    func lead(of replica: Replica, now: Instant) -> UInt64? { clusterClock.lead(of: replica.groupTime[now], at: now) }

    private func waitEnd(of replica: Replica) -> Instant {
        (replica.leadership?.since ?? .zero) + Self.majorityTimeout
    }

    private func knowsTime(_ replica: Replica, now: Instant) -> Bool {
        if clusterClock.isKnown || now >= waitEnd(of: replica) { return true }
        // Use the local clock at once if no peer is reachable, because no other clock readings can arrive.
        return !shard.peerNodes.contains { peer in shard.peers[peer].map { $0.isLinked || $0.isUp } ?? false }
    }

    /// Returns whether the group's commands have to wait for a timestamp. If so, they are proposed as soon as possible.
    func awaitsTime(_ replica: Replica, now: Instant) -> Bool {
        guard !knowsTime(replica, now: now) else { return false }
        nextDeadline = min(nextDeadline, waitEnd(of: replica))
        return true
    }

    func endWait() { nextDeadline = .distantFuture }

    /// Whether some group's timestamps may come from the local clock alone, because no majority has reported its own.
    package var usesLocalClock: Bool {
        !clusterClock.isKnown && shard.allReplicas.contains { $0.isLeader && knowsTime($0, now: shard.now) }
    }

    /// The milliseconds by which this node's clock is ahead of the cluster's median; negative if it is behind.
    package var error: Int64 { clusterClock.error }
    /// The milliseconds to subtract from this node's clock to get the cluster's time.
    package var correction: Int64 { clusterClock.correction ?? 0 }
}

package import Primitives
package import Topology

package struct ShardConfiguration: Sendable {
    /// The number of shards that host the node's queues; see `ShardLayout`. The other limits apply to each of them.
    package var shards = 1
    /// The node's zone (`node_tags.az`). The main shard proposes it whenever the metadata has another.
    package var zone: String?
    /// Bytes of recent entries kept in memory for all groups together.
    package var cacheLimit = 32 << 20
    /// Bytes of entries that may wait for this node's disk. Above this, followers drop new entries, and their leaders
    /// retransmit them.
    package var backlogLimit = 64 << 20
    /// Bytes of entries that were read back from disk or are being read, for all groups together.
    package var readBackLimit = 64 << 20
    /// The maximum number of uncommitted entries per group. Further commands wait, unless they fill half an entry.
    package var entriesInFlightLimit = 4
    /// Bytes that one tick sends to one peer, or to the clients of one event loop; the last message may exceed it.
    package var tickBytesLimit = 8 << 20
    /// The maximum number of entries that one tick applies, so that a long replay does not block the event loop.
    package var applyLimit = 2_048
    /// Staggers elections. A leader ranks its followers, and if it fails, follower k waits k times this to campaign.
    package var campaignStagger = Interval.milliseconds(15)
    /// The base delay before a failed campaign is retried. The first 3 retries normally wait only `campaignStagger`.
    package var campaignRetry = Interval.milliseconds(50)
    /// The maximum number of concurrent campaigns on a node.
    package var campaignLimit = 512
    /// A shard with at most this many replicas delivers a node event to all of them at once. A larger shard visits its
    /// idle replicas in the background, a quarter of this number per `sweepInterval`; see `IdleReplicas`.
    package var sweepLimit = 256
    /// The maximum number of concurrent membership changes on a node. Each may transfer a whole log.
    package var reconciliationLimit = 64
    /// How long a voter of the metadata group may be unreachable before another node replaces it as a voter.
    package var voterReplacementDelay = Interval.seconds(30)
    package var healing = HealingConfiguration()
    /// Whether every start waits for all other nodes, as a start on copied files does (`cluster.verify_every_start`).
    package var verifiesEveryStart = false
    /// How long a restored or new replica waits to hear from a leader before it campaigns.
    package var startDelay = Interval.milliseconds(100)
    /// `cluster.failure_timeout`.
    private(set) var failureTimeout = Interval.seconds(1)
    package var retransmitAfter = Interval.milliseconds(200)
    /// A leader that is waiting for a quorum steps down after this long without progress.
    package var stallLimit = Interval.seconds(1)
    /// How long appends are deferred for followers that the quorum does not need.
    package static let deferredAppendDelay = Interval.milliseconds(10)
    /// Deferred appends are sent early once they reach this size.
    package static let deferredBytesLimit = 256 << 10
    /// Deferred appends are sent early if the quorum makes no progress for this long.
    package static let slowQuorumDelay = Interval.milliseconds(2)
    /// After slow commits, a leader sends entries to all followers at once, not just a quorum, for at most this long.
    static let thriftyPauseLimit = Interval.seconds(1)
    /// The interval at which active groups are checked for retransmissions, and the commit index is broadcast.
    package var sweepInterval = Interval.milliseconds(20)
    /// A silent node's sessions are closed, and its node-local queues deleted, after this time
    /// (`consumer_disconnected_timeout`).
    package var sessionExpiry = Interval.seconds(60)
    /// Whether other consumers get a silent node's messages earlier. A configured `sessionExpiry` turns this off.
    package var reclaimsMessages = true
    /// A silent node's MQTT clients count as disconnected after this time. A node that has closed its connections also
    /// counts as gone after this time, if there is no third node to confirm that its process has ended.
    package var lossDelay = Interval.seconds(3)
    /// `mqtt.max_session_expiry_interval_seconds`, for the MQTT stores that this node leads; nil if it is not set.
    package var mqttExpiryLimit: UInt32?
    /// The timeout of a leadership transfer, after which the old leader continues.
    package static let transferLimit = Interval.milliseconds(500)
    /// The delay before leaderships return, in batches, to a preferred leader that is back. The preferred leader is set
    /// by `x-queue-leader-locator` or by an operator.
    package var leaderReturnDelay = Interval.seconds(10)
    package static let leaderReturnInterval = Interval.milliseconds(100)
    /// The longest time for which the records of volatile (non-durable) groups are deferred; see `RecordDeferral`.
    package static let volatileDelay = Interval.milliseconds(100)
    /// Bytes that a snapshot should free. Each replica picks a random threshold between this and twice this.
    package var snapshotThreshold = 4 << 20
    /// Bytes of obsolete entries that the groups of all shards may keep together; see `LogBudget`.
    package var obsoleteLogLimit = 64 << 20
    /// Snapshot states up to this size are encoded and decoded on the event loop, which takes less than a millisecond
    /// and saves thousands of small groups a thread switch. Larger states use another thread.
    package var inlineStateLimit = 64 << 10
    /// Bytes read back from disk at once.
    package var readAhead = 1 << 20
    /// A metadata command from this node fails if it is not applied within this time.
    package var topologyTimeout: Interval { .seconds(10) + failureTimeout }
    /// The highest feature level that this node supports. Only the simulator lowers it, to act as an earlier release.
    package var featureLevel = FeatureLevel.newest

    package init() {}

    /// The maximum bytes of old entries and snapshots in flight to one lagging peer. This is only part of
    /// `backlogLimit`, because the peer's disk must also take new entries and other leaders' catch-up data.
    package var catchUpLimit: Int { perShard(of: backlogLimit / 4) }

    /// The maximum number of concurrent campaigns on one shard: its quota of the node's limit.
    var shardCampaignLimit: Int { max(campaignLimit / shards, min(campaignLimit, 64)) }
    var shardReconciliationLimit: Int { max(reconciliationLimit / shards, 1) }

    /// Raises `stallLimit`, so that leaders do not step down in a network outage shorter than the failure timeout. TCP
    /// backs off exponentially, so a connection can stay silent for twice as long as the network was down.
    package mutating func fit(failureTimeout: Interval) {
        self.failureTimeout = failureTimeout
        stallLimit = max(stallLimit, failureTimeout * 2)
    }

    /// Divides a limit on the traffic to one peer among the shards, leaving each enough to saturate a fast network.
    private func perShard(of bytes: Int) -> Int { max(bytes / shards, min(bytes, 2 << 20)) }

    /// Caps the entry cache, the disk backlog and the read buffers at fractions of the node's memory limit. Entries in
    /// the disk backlog are also in the cache, so those two limits do not add up.
    package mutating func fit(memoryLimit: UInt64) {
        let memory = memoryLimit / UInt64(shards)
        func fraction(_ divisor: UInt64) -> Int { max(EntryHeader.sizeLimit, Int(clamping: memory / divisor)) }
        tickBytesLimit = perShard(of: tickBytesLimit)
        cacheLimit = min(cacheLimit, fraction(4))
        backlogLimit = min(backlogLimit, fraction(4))
        readBackLimit = min(readBackLimit, fraction(8))
    }
}

package import Primitives

/// The timing and the bounds of a shard.
package struct ShardConfiguration: Sendable {
    /// The number of shards that host the node's queues; see `ShardLayout`. The other limits apply to each of them.
    package var shards = 1
    /// Bytes of recent entries kept in memory for all groups together.
    package var cacheLimit = 32 << 20
    /// Bytes of entries that may wait for this node's disk. A follower whose disk is further behind takes no more; the
    /// leaders send them again.
    package var backlogLimit = 64 << 20
    /// Bytes of entries that were read back from disk or are being read, for all groups together.
    package var readBackLimit = 64 << 20
    /// Entries of one group on their way at once; more commands wait and form larger entries.
    package var entriesInFlightLimit = 4
    /// Bytes of one group's entries on their way at which more commands wait; the last entry may exceed it by all of
    /// its own.
    package var bytesInFlightLimit = 4 << 20
    /// Bytes that one tick sends to one peer, or to one gateway; the last message may exceed it.
    package var tickBytesLimit = 8 << 20
    /// The most entries that one tick applies, so that a long replay does not hold the loop.
    package var applyLimit = 2_048
    /// The step between the successors' campaigns (consensus design: rank k waits k steps).
    package var rankStep = Interval.milliseconds(15)
    /// A campaign without result is repeated after this and up to as much again.
    package var campaignRetry = Interval.milliseconds(50)
    /// Groups of a node that ask for votes at the same time.
    package var campaignLimit = 512
    /// Groups whose members a node changes at the same time: each may send a whole log.
    package var reconciliationLimit = 64
    /// How long a leaderless group waits for a leader to speak up when this node starts.
    package var startDelay = Interval.milliseconds(100)
    /// An unanswered append is repeated after this.
    package var retransmitAfter = Interval.milliseconds(200)
    /// A leader whose entries find no majority for this long steps down.
    package var stallLimit = Interval.seconds(1)
    /// Followers that the quorum does without get new entries after this, or once they lack so many bytes.
    package var spareDelay = Interval.milliseconds(10)
    /// See `spareDelay`.
    package var spareBytesLimit = 256 << 10
    /// They get them sooner when an entry finds no quorum for this long.
    package var quorumPatience = Interval.milliseconds(2)
    /// Where entries do so time after time, all followers get all of them at once for up to this long.
    static let thriftPauseLimit = Interval.seconds(1)
    /// Interval of the sweep over active groups; followers learn the last commit index from it.
    package var sweepInterval = Interval.milliseconds(20)
    /// A silent node's sessions are closed, and its node-local queues deleted, after this time
    /// (`consumer_disconnected_timeout`).
    package var sessionExpiry = Interval.seconds(60)
    /// A silent node's MQTT clients count as disconnected after this time. So does a process that has closed its
    /// connections, if no other node can confirm that it has ended.
    package var lossDelay = Interval.seconds(3)
    /// How long a node must be silent before other clients can take over what its clients use exclusively.
    package static let takeoverDelay = Interval.seconds(5)
    /// A leader that hands over goes on leading when its successor has not taken over in this time.
    package var transferLimit = Interval.milliseconds(500)
    /// A node that is back gets the queues that it should lead after this (`x-queue-leader-locator`, or an operator's
    /// word), some at a time.
    package var leaderReturnDelay = Interval.seconds(10)
    /// From some of them to the next.
    package var leaderReturnInterval = Interval.milliseconds(100)
    /// Records that nobody waits for are written after this, or with others.
    package var volatileDelay = Interval.milliseconds(100)
    /// Bytes that a snapshot should set free; each group waits for up to twice as much.
    package var snapshotThreshold = 4 << 20
    /// Bytes of obsolete entries that the groups of all shards may keep together; see `LogBudget`.
    package var obsoleteLogLimit = 64 << 20
    /// States up to so many bytes are encoded and decoded on the loop, larger ones elsewhere: this takes less than a
    /// millisecond, and thousands of small groups need no other thread.
    package var inlineStateLimit = 64 << 10
    /// Bytes read back from disk at once.
    package var readAhead = 1 << 20
    /// A node's own topology command fails when it was not applied for this long.
    package var topologyTimeout = Interval.seconds(10)

    /// The defaults.
    package init() {}

    /// Bytes of stored data in flight to one peer that is catching up. The peer may catch up from several leaders at
    /// once, and its disk backlog also needs room for new entries.
    package var catchUpLimit: Int { shardShare(of: backlogLimit / 4) }

    /// One shard's share of `campaignLimit`.
    var shardCampaignLimit: Int { max(campaignLimit / shards, min(campaignLimit, 64)) }

    /// Keeps leaders in place through a fault that is too short for a suspicion. TCP doubles its pauses, so a
    /// connection can stay silent for twice as long as the network has failed.
    package mutating func fit(failureTimeout: Interval) { stallLimit = max(stallLimit, failureTimeout * 2) }

    /// Divides a bound on the traffic to one peer among the shards, as long as each can still fill a fast network.
    private func shardShare(of bytes: Int) -> Int { max(bytes / shards, min(bytes, 2 << 20)) }

    /// Lowers the bounds to their shares of a node's memory limit. Entries that wait for the disk are part of the
    /// cache, so the two shares overlap.
    package mutating func fit(memoryLimit: UInt64) {
        let memory = memoryLimit / UInt64(shards)
        func share(_ divisor: UInt64) -> Int { max(EntryHeader.sizeLimit, Int(clamping: memory / divisor)) }
        tickBytesLimit = shardShare(of: tickBytesLimit)
        cacheLimit = min(cacheLimit, share(4))
        backlogLimit = min(backlogLimit, share(4))
        readBackLimit = min(readBackLimit, share(8))
    }
}

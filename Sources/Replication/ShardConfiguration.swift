public import Primitives
import Topology

/// The timing and the bounds of a shard.
public struct ShardConfiguration: Sendable {
    /// Bytes of recent entries kept in memory for all groups together.
    public var cacheLimit = 32 << 20
    /// Bytes of entries that may wait for this node's disk. A follower whose disk is further behind takes no more; the
    /// leaders send them again.
    public var backlogLimit = 64 << 20
    /// Entries of one group on their way at once; more commands wait and form larger entries.
    public var entriesInFlightLimit = 4
    /// Bytes of one group's entries on their way at which more commands wait; the last entry may exceed it by all of
    /// its own.
    public var bytesInFlightLimit = 4 << 20
    /// Bytes that one tick sends to one peer, or to one gateway; the last message may exceed it.
    public var tickBytesLimit = 8 << 20
    /// The step between the successors' campaigns (consensus design: rank k waits k steps).
    public var rankStep = Interval.milliseconds(15)
    /// Random addition to a campaign's delay.
    public var campaignJitter = Interval.milliseconds(5)
    /// A campaign without result is repeated after this and up to as much again.
    public var campaignRetry = Interval.milliseconds(50)
    /// Groups of a node that ask for votes at the same time.
    public var campaignLimit = 512
    /// Groups whose members a node changes at the same time: each may send a whole log.
    public var reconciliationLimit = 64
    /// How long a leaderless group waits for a leader to speak up when this node starts.
    public var startDelay = Interval.milliseconds(100)
    /// An unanswered append is repeated after this.
    public var retransmitAfter = Interval.milliseconds(200)
    /// A leader whose entries find no majority for this long steps down.
    public var stallLimit = Interval.seconds(1)
    /// Followers that the quorum does without get new entries after this, or once they lack so many bytes.
    public var spareDelay = Interval.milliseconds(10)
    /// See `spareDelay`.
    public var spareBytesLimit = 256 << 10
    /// They get them sooner when an entry finds no quorum for this long.
    public var quorumPatience = Interval.milliseconds(2)
    /// Where entries do so time after time, all followers get all of them at once for up to this long.
    public var thriftPauseLimit = Interval.seconds(1)
    /// Interval of the sweep over active groups; followers learn the last commit index from it.
    public var sweepInterval = Interval.milliseconds(20)
    /// A gateway's suspended sessions are closed after this (`consumer_disconnected_timeout`).
    public var sessionExpiry = Interval.seconds(60)
    /// Queues that one node alone has go when it is not heard for this long and its connection is closed. A node whose
    /// connection stands has `sessionExpiry`.
    public var lossDelay = Interval.seconds(3)
    /// A leader that hands over goes on leading when its successor has not taken over in this time.
    public var transferLimit = Interval.milliseconds(500)
    /// A node that is back gets the queues that it should lead after this (`x-queue-leader-locator`, or an operator's
    /// word), some at a time.
    public var leaderReturnDelay = Interval.seconds(10)
    /// From some of them to the next.
    public var leaderReturnInterval = Interval.milliseconds(100)
    /// Records that nobody waits for are written after this, or with others.
    public var volatileDelay = Interval.milliseconds(100)
    /// Bytes that a snapshot should set free; each group waits for up to twice as much.
    public var snapshotThreshold = 4 << 20
    /// States up to so many bytes are encoded and decoded on the loop, larger ones elsewhere: this takes less than a
    /// millisecond, and thousands of small groups need no other thread.
    public var inlineStateLimit = 64 << 10
    /// Bytes read back from disk at once.
    public var readAhead = 1 << 20
    /// A node's own topology command fails when it was not applied for this long.
    public var topologyTimeout = Interval.seconds(10)
    /// The state machines of the groups that are no queues. The metadata give out numbers from 1 on, and take a group
    /// below their last one for a deleted queue.
    package var machines: [GroupID: any GroupState.Type] = [.topology: Topology.self]

    /// The defaults.
    public init() {}
}

package import Primitives

/// A congestion window: limits the uncommitted bytes of each group that a shard leads. A backlog then waits at its own
/// queue. Otherwise it would fill the node logs or the peer links, where it would delay all groups.
///
/// The window shrinks while a backlog makes commits slow, and otherwise grows. It changes once per *round*. A round
/// ends with the commit of an entry that was proposed after the last change.
package struct ProposalWindow {
    package static let bounds = (16 << 10)...(8 << 20)
    /// The longest `Pause`. It is shorter than the timeout after which a gateway retransmits its commands.
    private static let longestPause = Interval.milliseconds(800)
    /// To allow for jitter, a commit counts as slow only if it takes this much longer than twice `baseTime`.
    private static let toleratedDelay = Interval.milliseconds(100)
    private static let longestCommit = Interval.milliseconds(400)
    /// The cap on `baseTime`. Longer commits are caused by a fault or by other leaders' backlogs.
    private static let longestBaseTime = Interval.milliseconds(250)

    /// Makes a group skip rounds after an entry that exceeded the window, because a command batch cannot be split.
    package struct Pause {
        fileprivate var grantedBytesAtEnd: Int
        fileprivate var deadline: Instant
        fileprivate var entryBytes: Int
    }

    /// The proposal of an entry whose commit is timed.
    package struct Sample {
        let time: Instant
        fileprivate let committedBefore: Int
    }

    package private(set) var size = ProposalWindow.bounds.upperBound
    private var uncommittedBytes = 0
    private var committed = 0
    private var hasProgressed = false
    /// The commit latency without congestion, that is, with at most `shortBacklog` bytes ahead of the entry.
    private var baseTime = Interval.zero
    /// The sum of the window's sizes in all past rounds.
    private var grantedBytes = 0
    /// The largest number of uncommitted bytes in any group, in this round and in the previous one.
    private var peakBytes = (current: 0, previous: 0)
    private var roundBegan = Instant.zero
    /// When the window last shrank. Slow commits of entries proposed before then do not shrink it again.
    private var reducedAt = Instant.zero

    /// A backlog up to this size is not congestion: the disks drain it at once, even if every shard has as much.
    private let shortBacklog: Int

    package init(shards: Int = 1) { shortBacklog = max((256 << 10) / shards, 32 << 10) }

    package func sample(at now: Instant) -> Sample { Sample(time: now, committedBefore: committed) }

    /// Records an entry that follows `earlierBytes` uncommitted bytes. Returns a pause if the entry exceeds the window.
    package mutating func proposed(bytes: Int, after earlierBytes: Int, now: Instant) -> Pause? {
        uncommittedBytes += bytes
        peakBytes.current = max(peakBytes.current, earlierBytes + bytes)
        guard bytes > size, size < ProposalWindow.bounds.upperBound else { return nil }
        return Pause(
            grantedBytesAtEnd: grantedBytes &+ bytes, deadline: now + ProposalWindow.longestPause, entryBytes: bytes)
    }

    /// Records that entries have been committed, or that their leader has stepped down.
    package mutating func release(bytes: Int) {
        uncommittedBytes -= bytes
        committed &+= bytes
        hasProgressed = true
    }

    /// Whether a pause may have ended since the last call.
    mutating func takeProgress() -> Bool {
        defer { hasProgressed = false }
        return hasProgressed
    }

    /// Whether a pause is still in effect. That requires other uncommitted entries, whose commit will end a round.
    package func lasts(_ pause: Pause, now: Instant) -> Bool {
        pause.grantedBytesAtEnd &- grantedBytes > 0 && now < pause.deadline
            && uncommittedBytes > max(pause.entryBytes, shortBacklog)
    }

    /// Adapts the window to the commit of a timed entry. Call it after `release`.
    ///
    /// - Parameter writeTime: the write latency of this node's own disk.
    package mutating func committed(_ sample: Sample, writeTime: Interval = .zero, now: Instant) {
        let time = now - sample.time
        let waitedForBacklog = committed &- sample.committedBefore > shortBacklog
        baseTime = waitedForBacklog ? min(baseTime, time) : min((baseTime + time) / 2, ProposalWindow.longestBaseTime)
        // If commits are slow even with the smallest window, the disks or the network have become slower.
        if size == ProposalWindow.bounds.lowerBound {
            baseTime = min(max(baseTime, time / 2), ProposalWindow.longestBaseTime)
        }
        // Other leaders' backlogs inflate `baseTime`, so cap the tolerated latency unless local syncs are slow.
        let toleratedTime = max(ProposalWindow.longestCommit, writeTime * 3)
        let isCongested = waitedForBacklog && time > min(baseTime * 2 + ProposalWindow.toleratedDelay, toleratedTime)
        guard sample.time >= (isCongested ? reducedAt : roundBegan) else { return }
        grantedBytes &+= size
        if isCongested {
            size = max(min(size, max(peakBytes.current, peakBytes.previous)) / 3 * 2, ProposalWindow.bounds.lowerBound)
            reducedAt = now
        } else {
            // The constant part lets the windows of shards that share a disk converge.
            size = min(size + size / 4 + (4 << 10), ProposalWindow.bounds.upperBound)
        }
        peakBytes = (0, peakBytes.current)
        roundBegan = now
    }
}

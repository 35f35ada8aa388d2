package import Primitives

/// Limits the uncommitted bytes of each group that a shard leads, so that a backlog waits in its own queue. In the
/// node logs of the majority, or in the peer links, it would delay all groups.
///
/// The window shrinks while entries take long to commit because of the bytes before them, and otherwise grows. It
/// changes once in a *round*, which ends when an entry commits that was proposed after the last change.
package struct ProposalWindow {
    package static let bounds = (16 << 10)...(8 << 20)
    /// Shorter than the time after which a gateway retransmits its commands.
    private static let longestPause = Interval.milliseconds(800)
    /// A commit may take this much longer than twice the base time, because disks and processors hesitate.
    private static let toleratedDelay = Interval.milliseconds(100)
    private static let longestCommit = Interval.milliseconds(400)
    /// A longer base time comes from a fault, or from the backlog of other leaders.
    private static let longestBaseTime = Interval.milliseconds(250)

    /// A batch of commands cannot be split. A group whose entry exceeded the window skips rounds to make up for it.
    package struct Pause {
        fileprivate var untilGranted: Int
        fileprivate var deadline: Instant
        fileprivate var entryBytes: Int
    }

    /// The proposal of an entry whose commit is timed.
    package struct Sample {
        let time: Instant
        fileprivate let committedBefore: Int
    }

    package private(set) var size = ProposalWindow.bounds.upperBound
    /// The uncommitted bytes of all groups.
    private var backlog = 0
    private var committed = 0
    private var hasProgressed = false
    /// The time that a commit takes behind a short backlog.
    private var baseTime = Interval.zero
    /// The sum of the window's sizes in all past rounds.
    private var granted = 0
    /// The most uncommitted bytes of any group, in this round and in the previous one.
    private var peak = (current: 0, previous: 0)
    private var roundBegan = Instant.zero
    /// The delays of entries from before this time have been responded to.
    private var reducedAt = Instant.zero

    /// No more than this delays nobody, even if every shard has as much: the disks are about to become idle.
    private let shortBacklog: Int

    package init(shards: Int = 1) { shortBacklog = max((256 << 10) / shards, 32 << 10) }

    package func sample(at now: Instant) -> Sample { Sample(time: now, committedBefore: committed) }

    /// Records a new entry behind `earlier` uncommitted bytes, and returns the pause that its group owes.
    package mutating func proposed(bytes: Int, after earlier: Int, now: Instant) -> Pause? {
        backlog += bytes
        peak.current = max(peak.current, earlier + bytes)
        guard bytes > size, size < ProposalWindow.bounds.upperBound else { return nil }
        return Pause(untilGranted: granted &+ bytes, deadline: now + ProposalWindow.longestPause, entryBytes: bytes)
    }

    /// Records that entries have been committed, or that their leader has stepped down.
    package mutating func release(bytes: Int) {
        backlog -= bytes
        committed &+= bytes
        hasProgressed = true
    }

    /// Whether a pause may have ended since the last call.
    mutating func takeProgress() -> Bool {
        defer { hasProgressed = false }
        return hasProgressed
    }

    /// Whether a pause continues. If so, other entries are uncommitted, so that a round will end.
    package func lasts(_ pause: Pause, now: Instant) -> Bool {
        pause.untilGranted &- granted > 0 && now < pause.deadline
            && backlog > max(pause.entryBytes, shortBacklog)
    }

    /// Adapts the window to the commit of a timed entry. Call it after `release`.
    ///
    /// - Parameter writeTime: what this node's own disk takes.
    package mutating func committed(_ sample: Sample, writeTime: Interval = .zero, now: Instant) {
        let time = now - sample.time
        let isBehindBacklog = committed &- sample.committedBefore > shortBacklog
        baseTime = isBehindBacklog ? min(baseTime, time) : min((baseTime + time) / 2, ProposalWindow.longestBaseTime)
        // If the smallest window does not help, the disks or the network have become slower.
        if size == ProposalWindow.bounds.lowerBound {
            baseTime = min(max(baseTime, time / 2), ProposalWindow.longestBaseTime)
        }
        // The backlogs of other leaders raise the base time too, so only slow syncs can excuse a very long commit.
        let excused = max(ProposalWindow.longestCommit, writeTime * 3)
        let isCongested = isBehindBacklog && time > min(baseTime * 2 + ProposalWindow.toleratedDelay, excused)
        guard sample.time >= (isCongested ? reducedAt : roundBegan) else { return }
        granted &+= size
        if isCongested {
            size = max(min(size, max(peak.current, peak.previous)) / 3 * 2, ProposalWindow.bounds.lowerBound)
            reducedAt = now
        } else {
            // The constant part lets the windows of shards that share a disk converge.
            size = min(size + size / 4 + (4 << 10), ProposalWindow.bounds.upperBound)
        }
        peak = (0, peak.current)
        roundBegan = now
    }
}

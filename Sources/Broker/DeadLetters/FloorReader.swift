import Gateway
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Refreshes a source queue's `DeadLetterFloor` and `SettledDeadLetters`, which tell target queues which dead-letter
/// numbers they no longer need for deduplication. Stale ones are safe, but cost the targets memory.
struct FloorReader {
    /// Each read writes a log entry, so the floor is read only after this many settled dead letters.
    private static let settledPerRead = 256

    private(set) var latest: DeadLetterFloor?
    private var settledCount = FloorReader.settledPerRead
    /// The highest numbers that this forwarder has settled.
    private var settled = RangeSet<UInt64>()
    /// What `settled` was when the unanswered read began; nil if there is none. The answer shows that it is committed.
    private var settledBeforeRead: RangeSet<UInt64>?
    private var committed = RangeSet<UInt64>()
    /// The targets that have been sent `committed`.
    private var informedTargets: Set<GroupID> = []

    /// - Parameter identity: see `UnsettledDeadLetter.identity`.
    mutating func noteSettled(_ identity: UInt64?) {
        settledCount += 1
        guard let identity, identity < .max else { return }
        settled.insert(identity)
        if settled.ranges.count > 8 * SettledDeadLetters.rangeLimit {
            settled = RangeSet(settled.ranges.suffix(4 * SettledDeadLetters.rangeLimit))
        }
    }

    /// Makes the next read due, because a target may know a newer floor.
    mutating func invalidate() { settledCount = FloorReader.settledPerRead }

    mutating func readIfDue(from handle: QueueHandle, in session: SessionID) {
        guard settledBeforeRead == nil, settledCount >= FloorReader.settledPerRead,
            !handle.gateway.planted(.floorNotSent)
        else { return }
        (settledBeforeRead, settledCount) = (settled, 0)
        handle.client.readFloor(session)
        handle.markDirty()
    }

    mutating func receive(_ floor: DeadLetterFloor) {
        (latest, committed, informedTargets) = (floor, settledBeforeRead.take() ?? RangeSet(), [])
    }

    /// Returns the settled numbers above the floor, once for each target and read.
    mutating func takeReport(for target: GroupID, of publisher: UInt64) -> SettledDeadLetters? {
        guard let latest, informedTargets.insert(target).inserted else { return nil }
        return SettledDeadLetters(committed, above: latest, of: publisher)
    }
}

import Primitives
import Topology

/// The leader's record of when an auto-delete or expiring queue was last used, and how far its deletion has got.
struct AutoDeletion {
    /// The queue is deleted when its last consumer leaves.
    let isAutoDelete: Bool
    /// The queue is deleted after being unused for this long (`x-expires`, or a policy's `expires`).
    let expiry: Interval?
    /// When the last use by consumers, a pause, a get or a declaration ended.
    var lastUse: Instant
    /// Whether the queue had consumers or was paused at the last check.
    var wasInUse = false
    var deadLettersSince: Instant?
    /// The time of the next check, which is scheduled in `QueueTimers.autoDeletions`.
    var nextCheck: Instant?
    var end = End.open

    enum End {
        case open
        /// The leader has proposed `sealUnused`, which freezes the queue unless it has consumers.
        case sealing
        /// The deletion has been proposed to the metadata.
        case deleting
    }

    /// Returns nil for a queue that is never deleted automatically.
    /// - Parameter isSealed: a conditional deletion has sealed the queue.
    init?(of record: QueueRecord, _ arguments: TopologyArguments, isSealed: Bool, now: Instant) {
        isAutoDelete = record.autoDelete
        if case .int(let milliseconds)? = arguments["expires"], milliseconds > 0 {
            expiry = .milliseconds(UInt64(min(milliseconds, AutoDeletion.longestExpiry)))
        } else {
            expiry = nil
        }
        lastUse = now
        guard isAutoDelete || expiry != nil || isSealed else { return nil }
    }

    /// A policy change does not count as a use of the queue. Only a new expiry restarts the timer.
    mutating func continueUse(of former: AutoDeletion) {
        if expiry == former.expiry { lastUse = former.lastUse }
        wasInUse = former.wasInUse
        deadLettersSince = former.deadLettersSince
    }

    /// How long dead letters may delay an auto-delete. It must be less than the two seconds that a redeclaration
    /// waits for the deletion before it assumes that the queue exists.
    static let deadLetterTimeout = Interval.seconds(1)
    static let deadLetterCheckInterval = Interval.milliseconds(50)

    /// In milliseconds. Longer expiries are clamped to this value.
    private static let longestExpiry: Int64 = 1 << 42
}

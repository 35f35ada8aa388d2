import Primitives
import Topology

/// When a queue goes by itself.
struct QueueLease {
    /// It goes with its last consumer, once it had one.
    let isAutoDelete: Bool
    /// It goes when it was not used for so long (`x-expires`, or a policy's `expires`).
    let expiry: Interval?
    /// The last use that has ended: of consumers, by a get, by a declaration.
    var lastUse: Instant
    /// It had consumers when it was last looked at.
    var hadConsumers = false
    /// Since when only its dead letters keep a queue that its last consumer has left.
    var deadLettersSince: Instant?
    /// When it is looked at next; `QueueTimers.leases` has it.
    var nextCheck: Instant?
    var end = End.open
    /// Whether the queue is still this node's to end.
    var claim = Claim.assumed

    enum End {
        case open
        /// The queue is asked whether it has consumers, by a command in its log.
        case sealing
        /// The metadata are asked to delete it.
        case deleting
    }

    enum Claim: Equatable {
        /// Another node may lead the queue, and have clients.
        case assumed
        /// The followers are being asked; the read's number.
        case asked(UInt64)
        case confirmed
    }

    /// Nil for a queue that stays until somebody deletes it.
    /// - Parameter isSealed: somebody has, on a condition that held.
    init?(of record: QueueRecord, _ arguments: TopologyArguments, isSealed: Bool, now: Instant) {
        isAutoDelete = record.autoDelete
        if case .int(let milliseconds)? = arguments["expires"], milliseconds > 0 {
            expiry = .milliseconds(UInt64(min(milliseconds, QueueLease.longestExpiry)))
        } else {
            expiry = nil
        }
        lastUse = now
        guard isAutoDelete || expiry != nil || isSealed else { return nil }
    }

    /// A change of policies is no use of the queue. Only a new expiry starts from now.
    mutating func continueUse(of former: QueueLease) {
        if expiry == former.expiry { lastUse = former.lastUse }
        hadConsumers = former.hadConsumers
        deadLettersSince = former.deadLettersSince
    }

    /// Whoever declares an auto-delete queue again waits for its end, and takes it for there after two seconds: dead
    /// letters may keep it for less.
    static let deadLetterTimeout = Interval.seconds(1)
    /// How often a queue is looked at whose dead letters are on their way.
    static let deadLetterCheckInterval = Interval.milliseconds(50)

    /// Milliseconds: what is longer is for ever.
    private static let longestExpiry: Int64 = 1 << 42
}

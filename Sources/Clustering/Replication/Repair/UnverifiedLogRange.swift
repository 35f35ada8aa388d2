package import Primitives
import Raft

/// The range of a replica's log that cannot be trusted after a crash or damage. Persisted in `ReplicaMetadata`.
package struct UnverifiedLogRange: Hashable, Sendable {
    /// Up to this index, the log may mix the replica's own entries with those of a snapshot transfer; zero if not.
    package var transferredThrough: LogIndex
    /// Entries up to this index may have been lost. Zero if none were.
    package var lostThrough: LogIndex

    package static let none = UnverifiedLogRange()
    /// Distrusts the whole log. Used when the record that stores the doubtful range (`ReplicaMetadata`) is unreadable.
    package static let everything = UnverifiedLogRange(
        transferredThrough: LogIndex(RaftLimits.highestNumber), lostThrough: LogIndex(RaftLimits.highestNumber))

    package init(transferredThrough: LogIndex = .zero, lostThrough: LogIndex = .zero) {
        self.transferredThrough = transferredThrough
        self.lostThrough = lostThrough
    }

    /// The log is trusted again once this index is committed. Zero if no part of it is in doubt.
    package var through: LogIndex { max(transferredThrough, lostThrough) }
}

/// The part of a replica's log that cannot be trusted after a crash or damage, and the progress of verifying it.
struct LogVerification {
    /// The part of the log that may have missing or stale entries. Persisted in `ReplicaMetadata`.
    private(set) var unverified = UnverifiedLogRange.none
    /// Whether a leader's confirmation of the possibly damaged log will lift the replica's ban on voting and leading.
    private(set) var isWaiting = false
    /// The latest term in which the replica can have received the entries that may now be missing or stale.
    private(set) var term = Term.zero
    private(set) var since = Instant.zero

    init() {}

    init(_ unverified: UnverifiedLogRange, isResolvable: Bool, term: Term, now: Instant) {
        self.unverified = unverified
        self.isWaiting = unverified != .none && isResolvable
        self.term = term
        self.since = now
    }

    /// Returns whether the unverified range has grown, and so must be stored again.
    mutating func noteTransfer(through index: LogIndex, in term: Term) -> Bool {
        self.term = term
        guard unverified.transferredThrough < index else { return false }
        unverified.transferredThrough = index
        return true
    }

    mutating func trustLog() { unverified = .none }
    mutating func restartWait(now: Instant) { since = now }

    /// Makes a damaged replica's ban on voting or leading stay in force even after it has caught up with a leader.
    mutating func stopWaiting() { isWaiting = false }
}

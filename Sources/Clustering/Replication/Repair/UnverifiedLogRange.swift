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

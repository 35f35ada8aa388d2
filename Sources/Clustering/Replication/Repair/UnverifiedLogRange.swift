package import Primitives
import Raft

/// The range of a replica's log that cannot be trusted after a crash or damage. Persisted in `ReplicaMetadata`.
package struct UnverifiedLogRange: Hashable, Sendable {
    /// Entries up to this index may have come from a snapshot transfer. Zero if there are none.
    package var transferredThrough: LogIndex
    /// Entries up to this index may have been lost. Zero if none were.
    package var lostThrough: LogIndex

    package static let none = UnverifiedLogRange()
    /// The worst case, assumed when the `ReplicaMetadata` is unreadable.
    package static let everything = UnverifiedLogRange(
        transferredThrough: LogIndex(RaftLimits.highestNumber), lostThrough: LogIndex(RaftLimits.highestNumber))

    package init(transferredThrough: LogIndex = .zero, lostThrough: LogIndex = .zero) {
        self.transferredThrough = transferredThrough
        self.lostThrough = lostThrough
    }

    /// The log counts as verified once this index is committed. Zero if nothing is unverified.
    package var through: LogIndex { max(transferredThrough, lostThrough) }
}

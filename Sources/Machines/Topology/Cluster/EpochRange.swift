package import Primitives

/// The terms and IDs of one cluster epoch. Each forced recovery begins a new epoch, whose numbers are above all that an
/// earlier one can have used, even on disks that are lost.
package struct EpochRange: Hashable, Sendable {
    /// Keeps all IDs below 2^53, so that JSON clients read them exactly.
    package static let limit: UInt16 = 9_000
    private static let ids: UInt64 = 1_000_000_000_000

    /// Zero until the first forced recovery.
    package let number: UInt16

    package init(number: UInt16) { self.number = min(number, Self.limit) }

    package init(containing term: Term) { self.init(number: UInt16(clamping: term.rawValue / Term.countPerEpoch)) }

    package var termFloor: Term { Term(UInt64(number) * Term.countPerEpoch) }
    /// The queues, membership revisions and data directories of the epoch get higher numbers than this.
    package var idFloor: UInt64 { UInt64(number) * Self.ids }
}

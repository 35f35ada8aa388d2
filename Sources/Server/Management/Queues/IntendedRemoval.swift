import QuorumQueue

/// The ways in which a message is removed at the request of its publisher or an operator. None counts as dropped. The
/// raw values are JSON keys and metric labels.
package enum IntendedRemoval: String, CaseIterable, Sendable {
    case duplicates, replaced, cancelled, cancellations, removed, moved

    func count(in removals: RemovalCounts) -> UInt64 {
        switch self {
        case .duplicates: removals.duplicates
        case .replaced: removals.replaced
        case .cancelled: removals.cancelled
        case .cancellations: removals.cancellations
        case .removed: removals.removed
        case .moved: removals.moved
        }
    }
}

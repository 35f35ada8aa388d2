package struct QueueCounts: Hashable, Sendable {
    package var ready: UInt64
    package var unacknowledged: UInt64
    package var consumers: UInt64

    package static let empty = QueueCounts(ready: 0, unacknowledged: 0, consumers: 0)
}

package enum CountsAnswer: Hashable, Sendable {
    case counts(QueueCounts)
    case queueGone
    case timeout

    /// The counts, which are zero for a deleted queue; nil after a timeout.
    package var counts: QueueCounts? {
        switch self {
        case .counts(let counts): counts
        case .queueGone: .empty
        case .timeout: nil
        }
    }
}

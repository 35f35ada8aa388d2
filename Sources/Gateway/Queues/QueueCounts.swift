/// What a queue holds.
package struct QueueCounts: Hashable, Sendable {
    package var ready: UInt64
    package var unacknowledged: UInt64
    package var consumers: UInt64

    package static let empty = QueueCounts(ready: 0, unacknowledged: 0, consumers: 0)
}

/// What comes of asking a queue's leader for its counts.
package enum CountsAnswer: Hashable, Sendable {
    case counts(QueueCounts)
    /// The queue was deleted.
    case queueGone
    /// Nobody answered within `countsTimeout`.
    case timeout

    /// A queue that is gone holds nothing; nil when nobody answered.
    package var counts: QueueCounts? {
        switch self {
        case .counts(let counts): counts
        case .queueGone: .empty
        case .timeout: nil
        }
    }
}

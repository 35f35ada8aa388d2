/// Counts the messages that left a queue without an acknowledgement, as applied on this node since it started.
public struct RemovalCounts: Hashable, Sendable {
    public struct Deaths: Hashable, Sendable {
        private var rejected: UInt64 = 0
        private var expired: UInt64 = 0
        private var maxlen: UInt64 = 0
        private var deliveryLimit: UInt64 = 0

        public subscript(reason: DeathReason) -> UInt64 {
            get {
                switch reason {
                case .rejected: rejected
                case .expired: expired
                case .maxlen: maxlen
                case .deliveryLimit: deliveryLimit
                }
            }
            set {
                switch reason {
                case .rejected: rejected = newValue
                case .expired: expired = newValue
                case .maxlen: maxlen = newValue
                case .deliveryLimit: deliveryLimit = newValue
                }
            }
        }
    }

    /// Messages dropped because the queue has no dead-letter exchange.
    public var dropped = Deaths()
    /// Messages that became dead letters, including those kept without a dead-letter exchange.
    public var deadLettered = Deaths()
    public var purged: UInt64 = 0
    public var deleted: UInt64 = 0
    /// Publishes discarded as duplicates of a job key.
    public var duplicates: UInt64 = 0
    /// Messages replaced by a later message with the same job key.
    public var replaced: UInt64 = 0
    /// Messages cancelled by their job key.
    public var cancelled: UInt64 = 0
    /// Publishes that asked for a cancellation, which are not stored.
    public var cancellations: UInt64 = 0
    /// Messages that an operator selected and deleted.
    public var removed: UInt64 = 0
    /// Messages that an operator moved to another queue.
    public var moved: UInt64 = 0
    /// Dead letters and moved messages that may be duplicates, due to a deduplication limit or a forced recovery.
    public var unchecked: UInt64 = 0

    public init() {}

    /// Adds each counter's increase from `earlier` to `later`.
    public mutating func add(_ later: RemovalCounts, since earlier: RemovalCounts) {
        // Counters restart at 0 when a queue is restored from a snapshot.
        func increase(_ later: UInt64, _ earlier: UInt64) -> UInt64 { later - min(later, earlier) }
        for reason in DeathReason.allCases {
            dropped[reason] += increase(later.dropped[reason], earlier.dropped[reason])
            deadLettered[reason] += increase(later.deadLettered[reason], earlier.deadLettered[reason])
        }
        purged += increase(later.purged, earlier.purged)
        deleted += increase(later.deleted, earlier.deleted)
        duplicates += increase(later.duplicates, earlier.duplicates)
        replaced += increase(later.replaced, earlier.replaced)
        cancelled += increase(later.cancelled, earlier.cancelled)
        cancellations += increase(later.cancellations, earlier.cancellations)
        removed += increase(later.removed, earlier.removed)
        moved += increase(later.moved, earlier.moved)
        unchecked += increase(later.unchecked, earlier.unchecked)
    }
}

/// Messages that left a queue other than by an acknowledgement, as far as applied here and since this node started.
public struct QueueEndings: Hashable, Sendable {
    /// Counts for each way to die.
    public struct Deaths: Hashable, Sendable {
        private var rejected: UInt64 = 0
        private var expired: UInt64 = 0
        private var maxlen: UInt64 = 0
        private var deliveryLimit: UInt64 = 0

        /// The count of messages that died so.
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

    /// They are gone, as the queue has no dead letter exchange.
    public var dropped = Deaths()
    /// They became dead letters, or are set aside.
    public var deadLettered = Deaths()
    /// Somebody emptied the queue.
    public var purged: UInt64 = 0
    /// They went with their queue.
    public var deleted: UInt64 = 0

    /// Nothing yet.
    public init() {}

    /// Adds what has come to `earlier` since.
    public mutating func add(_ later: QueueEndings, since earlier: QueueEndings) {
        // A queue that came anew by a snapshot counts from 0.
        func more(_ later: UInt64, _ earlier: UInt64) -> UInt64 { later - min(later, earlier) }
        for reason in DeathReason.allCases {
            dropped[reason] += more(later.dropped[reason], earlier.dropped[reason])
            deadLettered[reason] += more(later.deadLettered[reason], earlier.deadLettered[reason])
        }
        purged += more(later.purged, earlier.purged)
        deleted += more(later.deleted, earlier.deleted)
    }
}

import QuorumQueue

/// What has happened to a queue's messages, which are given by their numbers.
struct MessageRecords {
    /// The count of the last stored message of each publisher.
    var newestOfPublisher: [UInt64: UInt64] = [:]
    /// The messages that the queue has refused at some time.
    var refused: Set<UInt64> = []
    /// How often each message was sent to a consumer.
    var assignments: [UInt64: Int] = [:]
    /// The messages that a new leader has reserved for a fast worker.
    var reserved: Set<UInt64> = []
    /// The messages that the queue has dropped or purged.
    var dropped: UInt64 = 0
}

extension RemovalCounts {
    var droppedOrPurged: UInt64 { DeathReason.allCases.reduce(purged) { $0 + dropped[$1] } }
}

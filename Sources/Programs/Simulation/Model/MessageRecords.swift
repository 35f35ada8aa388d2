import Primitives
import QuorumQueue

struct MessageRecords {
    /// The `MessageStamp.number` of each publisher's last stored message.
    var newestOfPublisher: [UInt64: UInt64] = [:]
    var refused: Set<UInt64> = []
    /// The messages that were taken from the consumers of each node while it was silent.
    var reclaimed: [NodeID: Set<UInt64>] = [:]
    /// How often each message was sent to a consumer.
    var assignments: [UInt64: Int] = [:]
    var dropped: UInt64 = 0
}

extension RemovalCounts {
    var droppedOrPurged: UInt64 { DeathReason.allCases.reduce(purged) { $0 + dropped[$1] } }
}

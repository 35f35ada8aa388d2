import QuorumQueue

/// The publishing IDs that the queue has accepted, for deduplication.
struct NumberedMessages {
    private var acceptedIDs: [UInt64: Set<UInt64>] = [:]
    /// The ID up to which each publisher's messages are duplicates. It is the highest ID before machine version 3.
    private var floors: [UInt64: UInt64] = [:]
    private var hasGaps = false

    func knows(_ id: PublishingID) -> Bool {
        floors[id.publisher].map { id.number <= $0 } ?? false || acceptedIDs[id.publisher]?.contains(id.number) ?? false
    }

    mutating func record(_ id: PublishingID) {
        if hasGaps {
            acceptedIDs[id.publisher, default: []].insert(id.number)
        } else {
            floors[id.publisher] = id.number
        }
    }

    mutating func beginGaps() { hasGaps = true }
}

import QuorumQueue

/// The publishing IDs that the queue has accepted, for deduplication.
struct NumberedMessages {
    private var acceptedIDs: [UInt64: Set<UInt64>] = [:]

    func knows(_ id: PublishingID) -> Bool { acceptedIDs[id.publisher]?.contains(id.number) ?? false }

    mutating func record(_ id: PublishingID) { acceptedIDs[id.publisher, default: []].insert(id.number) }
}

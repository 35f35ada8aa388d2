import Primitives

/// The groups whose elections are under way. Their number is limited: if thousands of groups asked for votes at once,
/// the answers would arrive after the next attempts had begun, and no election would succeed.
struct ActiveCampaigns {
    private var deadlines: [GroupID: Instant] = [:]
    private var expiryQueue = DeadlineQueue<GroupID>()

    var count: Int { deadlines.count }

    func contains(_ group: GroupID) -> Bool { deadlines[group] != nil }

    /// Returns when another election may start: at once below `limit`, or else when the next one times out.
    func nextFreeSlot(below limit: Int) -> Instant { count < limit ? .zero : expiryQueue.next }

    mutating func begin(_ group: GroupID, until end: Instant) {
        deadlines[group] = end
        expiryQueue.insert(group, at: end)
    }

    mutating func end(_ group: GroupID) {
        if !deadlines.isEmpty { deadlines[group] = nil }
    }

    mutating func expire(now: Instant) {
        while let group = expiryQueue.pop(due: now) {
            if let end = deadlines[group], end <= now { deadlines[group] = nil }
        }
    }
}

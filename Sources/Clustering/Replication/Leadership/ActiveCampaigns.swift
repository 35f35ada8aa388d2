import Primitives

/// The groups whose elections are under way. Their number is limited: if thousands of groups asked for votes at once,
/// the answers would arrive after the next attempts had begun, and no election would succeed.
struct ActiveCampaigns {
    /// The deadline of each election.
    private var open: [GroupID: Instant] = [:]
    private var ends = DeadlineQueue<GroupID>()

    var count: Int { open.count }

    func contains(_ group: GroupID) -> Bool { open[group] != nil }

    /// Returns when another election may start: at once below `limit`, or else when the next one times out.
    func nextFreeSlot(below limit: Int) -> Instant { count < limit ? .zero : ends.next }

    mutating func begin(_ group: GroupID, until end: Instant) {
        open[group] = end
        ends.insert(group, at: end)
    }

    mutating func end(_ group: GroupID) {
        if !open.isEmpty { open[group] = nil }
    }

    mutating func expire(now: Instant) {
        while let group = ends.pop(due: now) {
            if let end = open[group], end <= now { open[group] = nil }
        }
    }
}

import Primitives

/// Groups that ask for votes now. Where thousands have lost their leaders, the others wait for their turn: if all asked
/// at once, votes would come later than the next attempt, and elect nobody, for ever.
struct CampaignWindow {
    private let limit: Int
    /// By when their campaigns count as lost.
    private var open: [GroupID: Instant] = [:]
    private var ends = DeadlineQueue<GroupID>()

    init(limit: Int) { self.limit = limit }

    var isFull: Bool { open.count >= limit }

    /// When there is room again, should nobody win.
    var nextEnd: Instant { ends.next }

    mutating func begin(_ group: GroupID, until end: Instant) {
        open[group] = end
        ends.insert(group, at: end)
    }

    /// The group has a leader, or is gone.
    mutating func end(_ group: GroupID) {
        if !open.isEmpty { open[group] = nil }
    }

    mutating func expire(now: Instant) {
        while let group = ends.pop(due: now) {
            if let end = open[group], end <= now { open[group] = nil }
        }
    }
}

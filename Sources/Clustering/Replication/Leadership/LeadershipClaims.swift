import Primitives

/// The queues whose preferred leader is this node and that another node leads. The node asks for them until it leads
/// them.
struct LeadershipClaims {
    /// One request covers the elections of this period.
    private static let firstDelay = Interval.seconds(1)

    private var groups: Set<GroupID> = []
    /// When the next request is due.
    private(set) var next = Instant.distantFuture
    /// An operator has moved the node's leaderships away.
    var isSuspended = false

    mutating func add(_ group: GroupID, now: Instant) {
        if groups.isEmpty { next = now + Self.firstDelay }
        groups.insert(group)
    }

    /// Keeps the groups that are still misplaced, in no particular order, and sets the time of the next request.
    mutating func renew(until time: Instant, keeping isMisplaced: (GroupID) -> Bool) {
        groups = groups.filter(isMisplaced)
        next = groups.isEmpty ? .distantFuture : time
    }
}

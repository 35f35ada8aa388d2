import Primitives

/// The queues whose preferred leader is this node and that another node leads. The node asks for them until it leads
/// them.
struct LeadershipClaims {
    /// The delay before asking for leaderships back, so that one request covers many elections.
    private static let firstDelay = Interval.seconds(1)

    private var groups: Set<GroupID> = []
    /// When this node next asks for its preferred leaderships.
    private(set) var next = Instant.distantFuture
    /// Whether the node has stopped asking for leaderships, because an operator has moved them away.
    var isSuspended = false

    mutating func add(_ group: GroupID, now: Instant) {
        if groups.isEmpty { next = now + Self.firstDelay }
        groups.insert(group)
    }

    /// Keeps the groups that another node still leads, in no particular order, and sets the time of the next request.
    mutating func renew(until time: Instant, keeping isMisplaced: (GroupID) -> Bool) {
        groups = groups.filter(isMisplaced)
        next = groups.isEmpty ? .distantFuture : time
    }
}

import Primitives

/// The queues that prefer this node as their leader but are led elsewhere. This node keeps asking for their transfer.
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

    mutating func remove(_ group: GroupID) { groups.remove(group) }

    /// Forgets the groups that this node no longer needs to take over, and schedules the next request for the rest.
    ///
    /// - Returns: whether all groups were checked. With more than `limit` groups, it stops at the first misplaced one.
    mutating func renew(until time: Instant, limit: Int, keeping isMisplaced: (GroupID) -> Bool) -> Bool {
        let checksAll = groups.count <= limit || !groups.contains(where: isMisplaced)
        if checksAll { groups = groups.filter(isMisplaced) }
        next = groups.isEmpty ? .distantFuture : time
        return checksAll
    }
}

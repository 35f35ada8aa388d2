import Primitives

/// The groups that a shard has to come back to.
struct Agenda {
    /// With something to propose or to apply in this tick.
    var queued = Ring<GroupID>()
    /// Took a suspected node for their leader during a step.
    var suspectedAgain: [GroupID] = []
    /// Their answers count from now on: the leader is told, as it may have nothing more to ask.
    var permitted: [GroupID] = []
    /// Appends that wait until their peer can take more.
    var postponedAppends: [(group: GroupID, to: NodeID)] = []
    /// Their commands, or their leader's snapshot, wait for the disk to catch up.
    var awaitingDisk: Set<GroupID> = []
    /// Not quiet yet.
    var sweep = GroupRound()
    /// Led here, with entries that a follower has to wait for.
    var spares = GroupRound()
    /// Led here, by the next timeout of their machines.
    var timeouts = DeadlineQueue<GroupID>()

    var next: Instant { min(sweep.next, spares.next, timeouts.next) }
}

/// Groups that are looked at together, when the first of them is due: one timer serves thousands.
struct GroupRound {
    private(set) var next = Instant.distantFuture
    private var groups: [GroupID] = []

    mutating func add(_ group: GroupID, by time: Instant) {
        groups.append(group)
        next = min(next, time)
    }

    mutating func postpone(by delay: Interval) {
        if !groups.isEmpty { next = next + delay }
    }

    mutating func take(due now: Instant) -> [GroupID] {
        guard next <= now else { return [] }
        defer { self = GroupRound() }
        return groups
    }
}

import Primitives

struct PendingWork {
    /// Groups with commands to propose or entries to apply in this tick.
    var queued = Ring<GroupID>()
    /// Groups that have just accepted a leader that the failure detector suspects. They drop it after the Raft step.
    var suspectedLeaders: [GroupID] = []
    /// Groups whose local replica has regained the right to vote or lead, and has yet to tell its leader.
    var regainedEligibility: [GroupID] = []
    /// Appends that wait for a congested peer link or for the next tick.
    var postponedAppends: [(group: GroupID, to: NodeID)] = []
    /// Groups whose commands or incoming snapshot wait for the disk backlog to shrink.
    var awaitingDisk: Set<GroupID> = []
    /// Recently active groups, which the next periodic sweep checks for retransmissions and snapshots.
    var sweep = GroupBatchTimer()
    /// Groups that this node leads and that have deferred commands or deferred appends.
    var deferred = GroupBatchTimer()
    /// Groups that this node leads, ordered by the next timeout of their state machines.
    var timeouts = DeadlineQueue<GroupID>()

    var next: Instant { min(sweep.next, deferred.next, timeouts.next) }
}

/// Groups that are all processed when the first of them is due, so that one timer serves thousands.
struct GroupBatchTimer {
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
        defer { self = GroupBatchTimer() }
        return groups
    }
}

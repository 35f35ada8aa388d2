package import Primitives
import Raft

/// Keeps the cost of a node event independent of the number of idle replicas.
///
/// A *node event* (`ReplicaEvent`), such as a peer's failure, is delivered to the replicas in use at once, and is
/// logged for the idle ones. An idle replica receives its missed events in order, before any other input or when the
/// background pass reaches it. Replicas idle only on shards with more than `ShardConfiguration.sweepLimit`.
package final class IdleReplicas {
    private struct LoggedEvent {
        let event: ReplicaEvent
        let number: UInt64
        /// The position at which the background pass has delivered the event to every replica.
        let end: (round: Int, group: GroupID)
    }

    private unowned let shard: Shard
    private var groupsInUse: Set<GroupID> = []
    /// Ascending by number. A repeated event replaces its earlier occurrence, so there are only a few for each peer.
    private var eventLog: [LoggedEvent] = []
    private var lastNumber: UInt64 = 0
    /// The next position of the background pass, which cycles through the groups until the event log is empty.
    private var position = (round: 0, group: GroupID.topology)
    private var nextVisit = Instant.distantFuture
    /// The replicas that only their recent traffic keeps in use.
    private var coolingGroups = DeadlineQueue<GroupID>()
    private var isRecovering = false

    init(_ shard: Shard) { self.shard = shard }

    var nextDeadline: Instant { min(nextVisit, coolingGroups.next) }

    /// Whether the shard has so many replicas that they can become idle.
    var isEnabled: Bool { shard.replicas.count > shard.configuration.sweepLimit }

    var isEmpty: Bool { groupsInUse.count == shard.replicas.count }

    /// The replicas that are not idle, in the order of their groups.
    var inUse: [Replica] { groupsInUse.sorted().compactMap { shard.replicas[$0] } }

    func replicaAdded(_ group: GroupID) { groupsInUse.insert(group) }

    func replicaRemoved(_ group: GroupID) { groupsInUse.remove(group) }

    // MARK: Events

    /// Delivers an event to the replicas in use, and logs it for the others.
    func broadcast(_ event: ReplicaEvent) {
        record(event)
        for replica in inUse { shard.deliver(event, to: replica) }
    }

    /// Logs an event for the idle replicas only.
    func record(_ event: ReplicaEvent) {
        guard !isEmpty else { return }
        // Delay the background pass, so that the groups in use hold their elections first.
        if eventLog.isEmpty { nextVisit = shard.now + shard.configuration.startDelay }
        let groups = shard.replicas.count * shard.configuration.shards
        if case .linkUp(_, isNewProcess: true, _) = event, groups > 4_096 {
            // Give a restarted peer time to replay the declarations of all queues. It cannot serve before that.
            nextVisit = max(nextVisit, shard.now + .microseconds(40) * UInt64(groups))
        }
        lastNumber += 1
        eventLog.removeAll { $0.event == event }
        eventLog.append(LoggedEvent(event: event, number: lastNumber, end: (position.round + 1, position.group)))
        reportRecovery()
    }

    /// Whether an idle replica has missed a peer's failure or reconnection, so that its view of its group is stale.
    func isOutdated(_ replica: Replica, ignoring peer: NodeID? = nil) -> Bool {
        replica.workFlags.isIdle
            && eventLog.contains { $0.number > replica.workFlags.lastEvent && $0.event.outdates(ignoring: peer) }
    }

    /// Whether a group has no reachable leader, and its election may be waiting for a shard's background pass.
    package func mayDelayElection(of group: GroupID) -> Bool {
        shard.campaigns.isRecoveringIdleGroups && !(shard.leader(of: group).node.map(shard.isUp) ?? false)
    }

    private func reportRecovery() {
        guard isRecovering != eventLog.contains(where: { $0.event.outdates() }) else { return }
        isRecovering.toggle()
        shard.campaigns.countShard(isRecovering: isRecovering)
    }

    // MARK: Waking and idling

    /// Brings a replica up to date if it is idle. This runs Raft steps, so it must not be called during one.
    func wake(_ replica: Replica) {
        guard replica.workFlags.isIdle else { return }
        replay(replica)
        // Add the replica to the periodic sweep, which makes it idle again later.
        shard.scheduleSweep(replica)
    }

    private func replay(_ replica: Replica) {
        invariant(!groupsInUse.contains(replica.group), "missed events are replayed only to an idle replica")
        replica.workFlags.isIdle = false
        groupsInUse.insert(replica.group)
        guard !shard.planted(.missedEventsSkipped) else { return }
        for logged in eventLog where logged.number > replica.workFlags.lastEvent {
            shard.deliver(logged.event, to: replica)
        }
    }

    func makeIdleIfUnused(_ replica: Replica) {
        guard !replica.workFlags.isIdle, isEnabled, canBecomeIdle(replica) else { return }
        guard replica.isBusy(at: shard.now) else { return markIdle(replica, after: lastNumber) }
        if !replica.workFlags.isCoolingDown { coolingGroups.insert(replica.group, at: replica.busyUntil) }
        replica.workFlags.isCoolingDown = true
    }

    /// Makes a newly restored replica idle. Returns false if the replica must look for its leader now instead.
    func makeRestoredIdle(_ replica: Replica, among count: Int) -> Bool {
        guard count > shard.configuration.sweepLimit, canBecomeIdle(replica) else { return false }
        markIdle(replica, after: 0)
        if eventLog.isEmpty { record(.started) }
        return true
    }

    private func markIdle(_ replica: Replica, after event: UInt64) {
        invariant(groupsInUse.contains(replica.group), "marking an idle replica again would skip its missed events")
        replica.workFlags.isIdle = true
        replica.workFlags.lastEvent = event
        groupsInUse.remove(replica.group)
    }

    private func canBecomeIdle(_ replica: Replica) -> Bool {
        guard !replica.workFlags.isActive, !replica.workFlags.isQueued, replica.group != .topology,
            let machine = replica.machine, !machine.hasWorkInProgress, !machine.isUrgent, machine.nextTimeout == nil,
            !replica.hasPending, replica.applied == replica.raft.commit, replica.reads.isEmpty,
            !replica.reception.isActive, replica.damaged.isEmpty, !replica.election.isExpedited
        else { return false }
        // Stay awake while entries are unapplied: once committed, they may open a session or set a timer.
        guard replica.knownLeader == nil || replica.applied == replica.raft.lastIndex else { return false }
        // A leader with a congested peer link stays awake, because idle replicas are not told when it drains.
        return !replica.isLeader
            || !shard.peerNodes.contains { peer in
                shard.peers[peer]?.isBackedUp == true
                    && (shard.isLinked(peer) || replica.raft.progress(of: peer)?.isPaused == true)
            }
    }

    // MARK: The background pass

    func runTimers() {
        while let group = coolingGroups.pop(due: shard.now) {
            guard let replica = shard.replicas[group] else { continue }
            replica.workFlags.isCoolingDown = false
            makeIdleIfUnused(replica)
        }
        guard nextVisit <= shard.now else { return }
        // A visit can cause an election or a catch-up on every member, which costs far more than the visit itself.
        for _ in 0..<max(shard.configuration.sweepLimit / 4, min(shard.configuration.sweepLimit, 2), 1) { visitNext() }
        eventLog.removeAll { [position] in $0.end <= position }
        nextVisit = eventLog.isEmpty ? .distantFuture : shard.now + shard.configuration.sweepInterval
        reportRecovery()
    }

    private func visitNext() {
        let index = shard.position(of: position.group)
        guard index < shard.groups.count else {
            position = (position.round + 1, .topology)
            return
        }
        let group = shard.groups[index]
        position.group = GroupID(group.rawValue + 1)
        guard let replica = shard.replicas[group], replica.workFlags.isIdle else { return }
        replay(replica)
        makeIdleIfUnused(replica)
        if !replica.workFlags.isIdle { shard.scheduleSweep(replica) }
    }
}

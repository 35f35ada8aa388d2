package import LogStore
import PeerLink
package import Primitives
import Raft
package import Topology

/// Hosts some or all of a node's replicas on one event loop. This is the pure core of replication.
///
/// Inputs are methods that change state and collect work. `flush` ends a tick: it applies committed entries, turns the
/// tick's commands into entries and returns the work as a value. The shard has no clock, does no I/O and derives all
/// randomness from its seed. It is confined to its event loop.
///
/// The shard itself implements the path of an entry: proposing, replicating and applying. Everything else belongs to
/// one of its `ShardComponents`.
package final class Shard {
    let identity: PeerIdentity
    let configuration: ShardConfiguration
    package let layout: ShardLayout
    /// The shard's number: zero for the main shard, and from 1 for worker shards.
    package let number: Int
    /// The monotonic time of the event that the shard is handling.
    package internal(set) var now = Instant.zero
    var random: SeededRandom

    /// The local copy of the cluster's metadata.
    package internal(set) var topology = Topology()
    var replicas: [GroupID: Replica] = [:]
    /// The groups in ascending order. All iteration uses this, so that it is deterministic.
    var groups: [GroupID] = []
    var peers = Peers()

    var pendingWork = PendingWork()
    var ready = RaftReady()
    var output = ShardOutput()

    // Workers only: the state received from the main shard, and the requests to send it at the end of the tick.
    var mainState = MainShardState()
    var requests: [WorkerRequest] = []

    var cache: EntryCacheBudget
    var barriers: DurabilityBarriers
    var recordDeferral = RecordDeferral()
    var proposalWindow: ProposalWindow

    /// The initializer sets the components last, because they refer to the shard.
    private(set) var components: ShardComponents!
    /// Whether the members of the metadata group have changed since the list of peers was last updated.
    var haveMembersChanged = false
    private var lastRequestID: UInt64
    /// The registered kinds of state machines. Set once, by the initializer.
    private(set) var services: [(kind: GroupKind, service: any MachineService)] = []
    var reports = Reports()

    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    var planted = BugSwitch<ShardBug>()

    package var node: NodeID { identity.node }
    package var incarnation: Incarnation { identity.incarnation }
    package var directoryID: StoreID { identity.directoryID }
    /// Index of the last metadata entry applied here.
    package var topologyApplied: LogIndex { isMain ? replicas[.topology]?.applied ?? .zero : topology.lastApplied }
    var isMain: Bool { number == 0 }

    /// Creates the main shard. If the configuration asks for worker shards, `WorkerShards.start` has to follow.
    ///
    /// - Parameters:
    ///   - peers: all other configured nodes.
    ///   - recovered: the state recovered from the node log.
    ///   - services: one for each kind of group, other than the metadata, that this node can host.
    ///   - seed: the source of all jitter.
    package convenience init(
        node: NodeID, peers: [NodeID], recovered: RecoveredDirectory, configuration: ShardConfiguration,
        services: [any MachineService.Type], seed: UInt64, now: Instant
    ) {
        self.init(0, node: node, recovered, configuration, services: services, seed: seed, now: now)
        for peer in peers { addPeer(peer) }
        startHistories.restore(recovered)
        for group in recovered.groups where hosts(group.group) { lifecycle.restore(group) }
        startHistories.write()
        syncPeersWithMembers()
        finishRestoring()
    }

    /// Creates a worker shard. The caller must call `finishRestoring` next.
    convenience init(worker number: Int, of main: Shard, recovered: RecoveredDirectory) {
        self.init(
            number, node: main.node, recovered, main.configuration, services: main.services.map { type(of: $1) },
            seed: main.random.next(), now: main.now)
        topology = main.topology
        mainState = MainShardState(of: main)
        lossRecovery.enter(mainState.epoch)
        for peer in main.peerNodes { addPeer(peer) }
        for group in recovered.groups where hosts(group.group) { lifecycle.restore(group) }
    }

    private init(
        _ number: Int, node: NodeID, _ recovered: RecoveredDirectory, _ configuration: ShardConfiguration,
        services: [any MachineService.Type], seed: UInt64, now: Instant
    ) {
        self.identity = PeerIdentity(node: node, directoryID: recovered.directoryID, incarnation: recovered.incarnation)
        self.configuration = configuration
        proposalWindow = ProposalWindow(shards: configuration.shards)
        self.layout = ShardLayout(shards: configuration.shards)
        self.number = number
        self.lastRequestID = UInt64(number)
        self.barriers = DurabilityBarriers(firstTicket: ShardLayout.firstTicket(of: number))
        self.random = SeededRandom(seed: seed)
        self.cache = EntryCacheBudget(limit: configuration.cacheLimit)
        self.now = now
        self.components = ShardComponents(self, recovered: recovered)
        let host = MachineHost(self)
        self.services = services.map { ($0.kind, $0.init(host: host)) }
        precondition(Set(self.services.map(\.kind) + [.metadata]).count == services.count + 1, "one service per kind")
    }

    func finishRestoring() {
        // Create any replica that the metadata snapshot lists but recovery missed, because its records are damaged.
        reconcileReplicas()
        directories.metadataRestored()
        readiness.replicasRestored()
    }

    /// Removes and creates replicas so that they agree with the metadata.
    func reconcileReplicas() {
        lifecycle.removeDeleted(at: topologyApplied)
        lifecycle.hostAllQueues()
    }

    /// Whether a group is assigned to this shard, regardless of whether the node has a replica of it.
    func hosts(_ group: GroupID) -> Bool { layout.shard(of: group) == number }

    /// Whether the local metadata has applied the entry that records this node's current start. Until then the node is
    /// replaying old entries, so the metadata may still show things that were deleted or revoked long ago.
    package var isMetadataCurrent: Bool { topology.incarnation(of: node) == incarnation }

    /// The cluster's initial members; empty until the cluster is bootstrapped.
    package var initialMembers: [GroupDescriptor.Member] {
        replicas[.topology]?.initialDescriptor.members ?? mainState.initialMembers
    }

    /// Returns a request ID that is unique in this process, for disk reads, follower requests and state machines alike.
    func nextRequestID() -> UInt64 {
        lastRequestID += UInt64(layout.workers + 1)
        return lastRequestID
    }

    // MARK: Replicas

    /// All replicas, in the order of their groups.
    var allReplicas: ReplicaSequence { ReplicaSequence(self) }

    func addReplica(_ replica: Replica) {
        invariant(hosts(replica.group), "a replica runs on the shard that its group is assigned to")
        invariant(replicas[replica.group] == nil, "a node has at most one replica of a group")
        replicas[replica.group] = replica
        idle.replicaAdded(replica.group)
        groups.insert(replica.group, at: position(of: replica.group))
        peers.noteMembers(of: replica)
        lossRecovery.replicaAdded(replica)
        readiness.replicaAdded(replica)
        trustEnforcer.restrict(replica)
    }

    func position(of group: GroupID) -> Int { groups.partitioningIndex { $0 >= group } }

    /// Returns a group's leader and term, as far as this node knows. If this node has no replica and has not been told
    /// of a live leader, returns any live member with term 0. That member can redirect requests to the leader.
    package func leader(of group: GroupID) -> (node: NodeID?, term: Term) {
        if let replica = replicas[group] { return (replica.knownLeader, replica.raft.term) }
        if let workerLeader = workers.leaders.leader(of: group, isUp: isUp) { return workerLeader }
        if let remote = leaders.announcedLeader(of: group), isUp(remote.node) { return (remote.node, remote.term) }
        let members = topology.queue(group: group)?.members ?? []
        return (members.first { isUp($0) }, .zero)
    }

    /// Creates the metadata group with these initial members. Called once: when the cluster is bootstrapped, or when
    /// this node joins it with an empty data directory.
    package func createMetadataGroup(members: [GroupDescriptor.Member], now: Instant) {
        invariant(isMain, "only the main shard hosts the metadata group")
        self.now = now
        guard replicas[.topology] == nil, let first = members.map(\.node).min() else { return }
        lifecycle.create(.topology, GroupDescriptor(members: members, preferredLeader: first))
        // If disk damage lost only the metadata group's creation record, the recovered metadata already lists queues.
        reconcileReplicas()
    }

    /// Removes a replica because a committed command deleted its group.
    /// - Parameter index: the index in the metadata log at which the replica is removed.
    func removeReplica(_ group: GroupID, at index: LogIndex) {
        replicas[group]?.machine?.willBeRemoved()
        guard let replica = replicas.removeValue(forKey: group) else { return }
        service(for: replica.initialDescriptor.kind)?.replicaRemoved(group)
        replica.leadership?.release(from: &proposalWindow)
        idle.replicaRemoved(group)
        logBudget.forget(group)
        readiness.replicaRemoved(group)
        membership.end(replica)
        leaders.setLeader(of: replica, from: replica.knownLeader, to: nil)
        campaigns.endElection(replica)
        dropCachedEntries(of: replica)
        var locations: [EntryLocation] = []
        replica.locations.forEach { locations.append($0) }
        barriers.add(.unneeded(locations))
        snapshotReceiver.abandon(replica)
        invariant(groups[position(of: group)] == group, "`groups` lists every replica, in order")
        groups.remove(at: position(of: group))
        write(.groupRemoved(group: group, at: index), of: replica)
        output.events.append(.replicaRemoved(group))
    }

    func enqueue(_ replica: Replica) {
        guard !replica.workFlags.isQueued else { return }
        replica.workFlags.isQueued = true
        pendingWork.queued.append(replica.group)
    }

    /// Marks the replica as recently active, so that it is checked for retransmissions and snapshots.
    func activate(_ replica: Replica) {
        replica.election.lastActivity = now
        scheduleSweep(replica)
    }

    // MARK: The end of a tick

    /// Ends the tick: applies committed entries, proposes pending commands, and returns the I/O to perform.
    package func flush(now: Instant, wall: WallTime) -> ShardOutput {
        self.now = now
        clock.record(wall, at: now)
        if haveMembersChanged { syncPeersWithMembers() }
        if proposalWindow.takeProgress() { resumeAwaitingDisk() }
        sendPostponedAppends()
        var budget = configuration.applyLimit
        var postponedGroups: [GroupID] = []
        while let group = pendingWork.queued.popFirst() {
            guard let replica = replicas[group] else { continue }
            if replica.workFlags.isIdle { idle.wake(replica) }
            replica.workFlags.isQueued = false
            let isOutOfBudget = applyWithinQuota(replica, budget: &budget)
            propose(replica)
            if replica.isReconciling { membership.advance(replica) }
            if !replica.reads.isEmpty { linearizableReads.answerApplied(replica) }
            if group == .topology { metadataQueries.metadataAdvanced() }
            let hasOutputLeft = replica.machine?.flush() ?? false
            if replica.hasNoLiveEntries && !hasOutputLeft { evictUnneededEntries(replica) }
            if replica.machine?.isUrgent ?? false, replica.raft.needsCommitBroadcast {
                step(replica) { $0.broadcastCommit(into: &$1) }
            }
            let isUnfinished = (isOutOfBudget && replica.applied < replica.raft.commit) || hasOutputLeft
            if isUnfinished && !replica.workFlags.isQueued {
                replica.workFlags.isQueued = true
                postponedGroups.append(group)
            }
        }
        for group in postponedGroups { pendingWork.queued.append(group) }
        reportEligibility()
        catchUps.serveWaiting()
        evict()
        entryLoader.startReads(now: now)
        let deferredRecords = takeDeferrableRecords()
        for unblocked in barriers.takeUnblocked(hasRecords: !output.records.isEmpty) {
            send(unblocked.message, to: unblocked.to, group: unblocked.group)
        }
        if !workers.isEmpty { workers.writeMarks() }
        for peer in peerNodes {
            guard let box = peers.outboxes[peer] else { continue }
            for payload in box.outbox.take() { output.payloads.append((peer, payload)) }
        }
        alternateAppendsWithCommands()
        output.ticket = barriers.close(hasRecords: !output.records.isEmpty, now: now)
        defer {
            output = ShardOutput()
            output.records = deferredRecords
        }
        return output
    }

    func write(_ record: LogRecord, of replica: Replica) {
        output.records.append(record)
        if replica.isVolatile { recordDeferral.addDeferrable() }
    }

    /// Removes and returns the records that can wait for a later tick.
    private func takeDeferrableRecords() -> [LogRecord] {
        guard !output.records.isEmpty,
            recordDeferral.holds(
                output.records.count, bytes: barriers.collectedBytes, now: now, delay: ShardConfiguration.volatileDelay)
        else { return [] }
        defer { output.records = [] }
        return output.records
    }

    /// Whether work is left for another tick. If so, call `flush` again soon, even without new input.
    package var hasPostponedWork: Bool {
        !pendingWork.queued.isEmpty || workers.hasUnposted
            || pendingWork.postponedAppends.contains { !(peers[$0.to]?.isBackedUp ?? false) }
    }

    /// The earliest time at which a timer is due.
    package var nextDeadline: Instant {
        var next = min(min(pendingWork.next, recordDeferral.until), components.nextDeadline)
        for (_, service) in services { next = min(next, service.nextDeadline) }
        return next
    }

    /// Runs the due timers, such as those for campaigns, retransmissions and expiry.
    package func tick(now: Instant) {
        self.now = now
        idle.runTimers()
        campaigns.runTimers()
        entryLoader.runTimers()
        for (_, service) in services { service.runTimers() }
        runTimeouts()
        metadataProposer.runTimers()
        sendDeferredAppends()
        for (_, service) in services { service.runLateTimers() }
        absences.runTimers()
        healer.runTimers()
        balancer.runTimers()
        directories.runTimers()
        membership.runTimers()
        verifier.runTimers()
        startHistories.runTimers()
        metadataQueries.runTimers()
        clock.runTimers()
        sweep()
    }
}

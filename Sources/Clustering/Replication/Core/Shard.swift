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
/// one of its components.
package final class Shard: ShardContext {
    var ready = RaftReady()
    var proposalWindow: ProposalWindow
    /// Whether the members of the metadata group have changed since the list of peers was last updated.
    var haveMembersChanged = false
    /// The registered kinds of state machines. Set once, by the initializer.
    private(set) var services: [(kind: GroupKind, service: any MachineService)] = []

    // Components that see only the `ShardContext` and what they are given here.
    package private(set) lazy var clock = EntryClock(self)
    package private(set) lazy var tracer = MessageTracer(self)
    package private(set) lazy var entryLoader = EntryLoader(self)
    package private(set) lazy var snapshotJobs = SnapshotJobs(self)
    private(set) lazy var snapshotSender = SnapshotSender(self, jobs: snapshotJobs, loader: entryLoader)
    private(set) lazy var snapshotTaker = SnapshotTaker(self, jobs: snapshotJobs)
    private(set) lazy var addressSnapshots = AddressSnapshotScheduler(self, taker: snapshotTaker)
    private(set) lazy var catchUps = CatchUpScheduler(self, sender: snapshotSender, loader: entryLoader)
    private(set) lazy var metadataProposer = MetadataProposer(self)
    private(set) lazy var lateLeaders = LateLeaders(self)
    package private(set) var healer: ReplicaHealer!

    // Components that step Raft or reach other shards. A step can call any component, so these see the whole shard.
    package private(set) var lifecycle: ReplicaLifecycle!
    package private(set) lazy var idle = IdleReplicas(self)
    package private(set) lazy var workers = WorkerShards(self)
    package private(set) lazy var campaigns = CampaignScheduler(self)
    package private(set) lazy var balancer = LeadershipBalancer(self)
    package private(set) lazy var readiness = ReplicaReadiness(self)
    package private(set) lazy var metadataQueries = MetadataQueries(self)
    package private(set) lazy var repair = EntryRepair(self)
    package private(set) lazy var startHistories = StartHistoryExchange(self)
    package private(set) lazy var verifier = DirectoryVerifier(self)
    package private(set) lazy var counts = CountExchange(self)
    package private(set) lazy var rollbacks = RollbackDetector(self)
    package private(set) lazy var directories = DirectoryRegistry(self)
    private(set) lazy var epochs = EpochStarter(self)
    private(set) lazy var lossRecovery = LossRecovery(self)
    private(set) lazy var leaders = LeaderDirectory(self)
    private(set) lazy var absences = AbsenceDetector(self)
    private(set) lazy var membership = MembershipReconciler(self)
    private(set) lazy var snapshotReceiver = SnapshotReceiver(self)
    private(set) lazy var logVerifier = LogVerifier(self)
    private(set) lazy var linearizableReads = LinearizableReads(self)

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
        copyMainState(main.stateForWorkers)
        lossRecovery.enter(mainState.epoch)
        for peer in main.peerNodes { addPeer(peer) }
        for group in recovered.groups where hosts(group.group) { lifecycle.restore(group) }
    }

    private init(
        _ number: Int, node: NodeID, _ recovered: RecoveredDirectory, _ configuration: ShardConfiguration,
        services: [any MachineService.Type], seed: UInt64, now: Instant
    ) {
        proposalWindow = ProposalWindow(shards: configuration.shards)
        let identity = PeerIdentity(node: node, directoryID: recovered.directoryID, incarnation: recovered.incarnation)
        super.init(number, identity: identity, configuration, seed: seed, now: now)
        healer = ReplicaHealer(self, clock: clock, proposer: metadataProposer)
        lifecycle = ReplicaLifecycle(self, recovered)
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

    /// Begins an input at this time, for a caller outside the shard that passes the input to a component.
    package func at(_ now: Instant) -> Shard {
        advance(to: now)
        return self
    }

    /// Tells all shards that the node's disk alarm was raised or cleared. The shard has to be flushed afterwards.
    package func setDiskAlarm(_ isRaised: Bool, now: Instant) {
        advance(to: now)
        workers.enqueue(.task { $0.setDiskAlarm(isRaised, now: $0.now) })
        snapshotTaker.budget.setDiskAlarm(isRaised)
    }

    /// Proposes a change of the metadata. The outcome arrives as a `TopologyApplied` with the returned id once the
    /// local replica has applied it, or in `ShardOutput.topologyExpired`. A worker shard learns no outcome.
    package func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID {
        at(now).metadataProposer.propose(command)
    }

    package func trace(_ trace: String, in group: GroupID) {
        workers.run(for: group) { $0.tracer.trace(trace, in: group) }
    }

    // MARK: Replicas

    func addReplica(_ replica: Replica) {
        insert(replica)
        idle.replicaAdded(replica.group)
        peers.noteMembers(of: replica)
        lossRecovery.replicaAdded(replica)
        readiness.replicaAdded(replica)
        trustEnforcer.restrict(replica)
    }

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
        advance(to: now)
        guard replicas[.topology] == nil, let first = members.map(\.node).min() else { return }
        lifecycle.create(.topology, GroupDescriptor(members: members, preferredLeader: first))
        // If disk damage lost only the metadata group's creation record, the recovered metadata already lists queues.
        reconcileReplicas()
    }

    /// Removes a replica because a committed command deleted its group.
    /// - Parameter index: the index in the metadata log at which the replica is removed.
    func removeReplica(_ group: GroupID, at index: LogIndex) {
        replicas[group]?.machine?.willBeRemoved()
        guard let replica = takeReplica(of: group) else { return }
        service(for: replica.initialDescriptor.kind)?.replicaRemoved(group)
        replica.leadership?.release(from: &proposalWindow)
        idle.replicaRemoved(group)
        snapshotTaker.budget.forget(group)
        readiness.replicaRemoved(group)
        membership.end(replica)
        leaders.setLeader(of: replica, from: replica.knownLeader, to: nil)
        campaigns.endElection(replica)
        dropCachedEntries(of: replica)
        var locations: [EntryLocation] = []
        replica.locations.forEach { locations.append($0) }
        barriers.add(.unneeded(locations))
        snapshotReceiver.abandon(replica)
        write(.groupRemoved(group: group, at: index), of: replica)
        output.events.append(.replicaRemoved(group))
    }

    // MARK: The end of a tick

    /// Ends the tick: applies committed entries, proposes pending commands, and returns the I/O to perform.
    package func flush(now: Instant, wall: WallTime) -> ShardOutput {
        advance(to: now)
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
            for payload in peers.takePayloads(for: peer) { output.payloads.append((peer, payload)) }
        }
        alternateAppendsWithCommands()
        output.ticket = barriers.close(hasRecords: !output.records.isEmpty, now: now)
        defer {
            output = ShardOutput()
            output.records = deferredRecords
        }
        return output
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
        var next = min(min(pendingWork.next, recordDeferral.until), min(idle.nextDeadline, clock.nextDeadline))
        next = min(next, min(min(campaigns.nextDeadline, balancer.nextDeadline), healer.nextDeadline))
        next = min(next, min(entryLoader.nextDeadline, absences.nextDeadline))
        next = min(next, min(metadataProposer.nextDeadline, metadataQueries.nextDeadline))
        next = min(next, min(membership.voters.nextDeadline, addressSnapshots.nextDeadline))
        next = min(next, min(min(directories.nextDeadline, verifier.nextDeadline), startHistories.nextDeadline))
        for (_, service) in services { next = min(next, service.nextDeadline) }
        return next
    }

    /// Runs the due timers, such as those for campaigns, retransmissions and expiry.
    package func tick(now: Instant) {
        advance(to: now)
        idle.runTimers()
        campaigns.runTimers()
        entryLoader.runTimers()
        for (_, service) in services { service.runTimers() }
        runTimeouts()
        if metadataProposer.expireRequests() { directories.checkAllDirectories() }
        sendDeferredAppends()
        for (_, service) in services { service.runLateTimers() }
        absences.runTimers()
        healer.runTimers()
        balancer.runTimers()
        directories.runTimers()
        membership.voters.runTimers()
        addressSnapshots.runTimers()
        verifier.runTimers()
        startHistories.runTimers()
        metadataQueries.runTimers()
        if clock.nextDeadline <= now { proposeWaitingForTime() }
        sweep()
    }
}

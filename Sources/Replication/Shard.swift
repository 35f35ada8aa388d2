package import LogStore
import PeerLink
package import Primitives
import Raft
package import Topology

/// All replicas of a node that one event loop serves, and everything between them: the pure core of replication.
///
/// Inputs are methods; they change state and collect what is to be done. `flush` ends a tick: it turns the commands of
/// the tick into entries, applies what is committed and returns the work as a value. The shard has no clock, no
/// randomness but its seed, and does no I/O. It is confined to its loop.
package final class Shard {
    let identity: PeerIdentity
    let configuration: ShardConfiguration
    /// The time of the current input.
    var now = Instant.zero
    var clock = ClusterClock()
    var random: SeededRandom

    /// The local copy of the cluster's metadata.
    package internal(set) var topology = Topology()
    var replicas: [GroupID: Replica] = [:]
    /// The groups in order: whatever walks over all replicas walks over this, for the same order everywhere.
    var groups: [GroupID] = []
    var peers = Peers()

    // A tick's work.
    var agenda = Agenda()
    var ready = RaftReady()
    var output = ShardOutput()

    // Entries and snapshots, in memory and on the disk.
    var cache: EntryCacheBudget
    var barriers = DurabilityBarriers()
    var heldRecords = HeldRecords()
    var readBack = ReadBack()
    var snapshotJobs = SnapshotJobs()

    // Leaders, members and their data directories.
    var origin: Origin
    var elections: Elections
    var copies = Copies()
    var reconciliations = Reconciliations()
    var absences = Absences()
    var stores = StoreWatch()
    var survivors = Survivors()

    // What clients and operators ask for.
    var metadata = MetadataWork()
    /// See `nextQuestion`.
    var lastQuestion: UInt64 = 0
    /// The registered kinds of state machines. Set once, by the initializer.
    private(set) var services: [(kind: GroupKind, service: any MachineService)] = []
    var reports = Reports()

    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    var planted = BugSwitch<ShardBug>()

    /// This node.
    package var node: NodeID { identity.node }
    /// This start of it.
    package var incarnation: Incarnation { identity.incarnation }
    /// Its data directory.
    package var store: StoreID { identity.store }
    /// Index of the last topology entry applied here.
    package var topologyApplied: LogIndex { replicas[.topology]?.applied ?? .zero }

    /// - Parameters:
    ///   - peers: all other configured nodes.
    ///   - recovered: what the node log held.
    ///   - services: one for each kind of group, other than the metadata, that this node can host.
    ///   - seed: the source of all jitter.
    package init(
        node: NodeID, peers: [NodeID], recovered: RecoveredStore, configuration: ShardConfiguration,
        services: [any MachineService.Type], seed: UInt64, now: Instant
    ) {
        self.identity = PeerIdentity(node: node, store: recovered.storeID, incarnation: recovered.incarnation)
        self.configuration = configuration
        self.random = SeededRandom(seed: seed)
        self.cache = EntryCacheBudget(limit: configuration.cacheLimit)
        self.elections = Elections(window: CampaignWindow(limit: configuration.campaignLimit))
        self.origin = Origin(recovered, now: now)
        self.now = now
        let host = MachineHost(self)
        self.services = services.map { ($0.kind, $0.init(host: host)) }
        precondition(Set(self.services.map(\.kind) + [.metadata]).count == services.count + 1, "one service per kind")
        for peer in peers { addPeer(peer) }
        restoreHistories(recovered)
        for group in recovered.groups { restore(group) }
        writeHistories()
        followMembers()
        removeDeleted(at: topologyApplied)
        stores.nextReaches = now + .seconds(60)
        if !topology.returningStores.isEmpty { stores.nextLook = now }
        // Queues whose creation the metadata's snapshot covers; they are here unless the record of it is damaged.
        hostQueues()
        // In the middle of its way back, wherever that was interrupted.
        if !copies.outsiders.isEmpty { copies.rejoiningSince = now }
        for replica in allReplicas { noteMissed(replica) }
    }

    /// Whether the local metadata has caught up with this start of the node. Until then it is being replayed, and may
    /// show what was revoked long ago.
    package var isMetadataCurrent: Bool { topology.incarnation(of: node) == incarnation }

    /// The members that founded the cluster; empty before that.
    package var founders: [GroupDescriptor.Member] { replicas[.topology]?.founding.members ?? [] }

    // MARK: Replicas

    /// In the order of their groups; one that goes meanwhile is left out.
    var allReplicas: some Sequence<Replica> { groups.lazy.compactMap { self.replicas[$0] } }

    func addReplica(_ replica: Replica) {
        replicas[replica.group] = replica
        groups.insert(replica.group, at: place(of: replica.group))
        let isOver = !hasOpenLosses(replica)
        for member in replica.losses where !isOver || member.store != .whole(of: member.node) {
            survivors.lostStores[member.store] = member.node
        }
        if !replica.isVoter { copies.outsiders.insert(replica.group) }
        if !replica.raft.mayVoteNow && !replica.isVolatile { copies.voteless.insert(replica.group) }
        if isHeldBack { holdBack(replica) }
    }

    /// Where a group stands among the groups, or belongs.
    func place(of group: GroupID) -> Int { groups.firstPlace { $0 >= group } }

    private func restore(_ recovered: RecoveredGroup) {
        guard let created = recovered.created, let founding = try? GroupDescriptor(decoding: created) else {
            origin.undescribed[recovered.group] = recovered
            return
        }
        let kind = founding.kind(of: recovered.group)
        guard let stateType = stateType(of: kind) else {
            origin.undescribed[recovered.group] = recovered
            origin.unknownGroups.append(UnknownGroupKind(group: recovered.group, kind: kind))
            return
        }
        guard !founding.isVolatile else {
            // It ended with the process that wrote this, whether or not the metadata here say so already.
            barriers.add(.unneeded(recovered.retained + recovered.entries))
            output.records.append(.groupRemoved(group: recovered.group, at: topologyApplied))
            return
        }
        let replica = makeReplica(recovered.group, founding, stateType, RestoredLog(recovered), recovered)
        addReplica(replica)
        noteLeaderless(replica)
        writeRestored(replica)
        scheduleFirstCampaign(replica)
    }

    /// Creates the topology group. Called once, when `Formation` says so: to found the cluster, or on an empty store in
    /// the place of a founder's.
    /// - Parameter members: the founders.
    package func found(members: [GroupDescriptor.Member], now: Instant) {
        self.now = now
        guard replicas[.topology] == nil, let first = members.map(\.node).min() else { return }
        createReplica(.topology, GroupDescriptor(members: members, preferredLeader: first))
        // The record of its creation was damaged, and the metadata is here nonetheless.
        removeDeleted(at: topologyApplied)
        hostQueues()
    }

    /// Creates a replica, with an empty log unless the disk held one. The record of its creation precedes everything it
    /// will ever write. Where another store of this node is the member, it waits for a leader to take it in.
    func createReplica(_ group: GroupID, _ founding: GroupDescriptor) {
        guard replicas[group] == nil, let stateType = stateType(of: founding.kind(of: group)),
            !origin.unknownGroups.contains(where: { $0.group == group })
        else { return }
        let known = origin.undescribed.removeValue(forKey: group)
        // An empty log in a store that lost records may be what is left of a full one: no vote may come of it.
        // A volatile group has no other life behind it.
        let isNew = mayVote || founding.isVolatile
        let restored = known.map { RestoredLog($0) } ?? RestoredLog(mayVote: isNew, mayLead: isNew)
        // The metadata may tell only now of a group whose members were lost since.
        let lost = Set(founding.members.filter { survivors.lostStores[$0.store] == $0.node }.map(\.node))
        let losses = known?.configuration == nil ? founding.losses(of: lost) ?? [] : []
        let replica = makeReplica(group, founding, stateType, restored, known, losses: losses)
        addReplica(replica)
        if !isMetadataCurrent || known != nil { noteMissed(replica) }
        write(.groupCreated(group: group, founding.encoded()), of: replica)
        output.events.append(.replicaCreated(group))
        writeRestored(replica)
        if group == .topology && !replica.isVoter { copies.rejoiningSince = now }
        if replica.isVoter && founding.preferredLeader == node {
            campaignAtOnce(replica)
        } else {
            scheduleFirstCampaign(replica)
        }
    }

    /// Removes a replica because a committed command deleted its group.
    /// - Parameter index: of the metadata that says so.
    func removeReplica(_ group: GroupID, at index: LogIndex) {
        replicas[group]?.machine?.willBeRemoved()
        guard let replica = replicas.removeValue(forKey: group) else { return }
        copies.remove(group)
        elections.window.end(group)
        endReconciliation(replica)
        setLeader(of: replica, from: replica.knownLeader, to: nil)
        noteLed(replica)
        while !replica.tail.isEmpty { cache.freed(replica.tail.dropFirst()) }
        var locations: [EntryLocation] = []
        replica.locations.forEach { locations.append($0) }
        barriers.add(.unneeded(locations))
        dropIncomingSnapshot(replica)
        groups.remove(at: place(of: group))
        write(.groupRemoved(group: group, at: index), of: replica)
        output.events.append(.replicaRemoved(group))
    }

    /// Removes what the metadata's snapshot at `index` knows to be deleted: a crash may have come between its mark and
    /// the records of the removals, or it tells of a deletion and has never told of the creation.
    func removeDeleted(at index: LogIndex) {
        for group in groups where group != .topology && topology.isDeleted(group) { removeReplica(group, at: index) }
        for group in groups {
            if let record = topology.queue(group: group) { leave(record, at: index) }
        }
        for group in origin.undescribed.keys.sorted() where topology.isDeleted(group) {
            if let log = origin.undescribed.removeValue(forKey: group) {
                barriers.add(.unneeded(log.retained + log.entries))
            }
            output.records.append(.groupRemoved(group: group, at: index))
        }
    }

    func enqueue(_ replica: Replica) {
        guard !replica.listed.isQueued else { return }
        replica.listed.isQueued = true
        agenda.queued.append(replica.group)
    }

    /// Puts the group under the sweep's eye until it is quiet again.
    func activate(_ replica: Replica) {
        replica.election.lastActivity = now
        stayActive(replica)
    }

    // MARK: The end of a tick

    /// Ends the tick: proposes, applies, and returns all work.
    package func flush(now: Instant, wall: WallTime) -> ShardOutput {
        self.now = now
        clock.note(wall, at: now)
        if metadata.areMembersNew { followMembers() }
        sendPostponedAppends()
        var budget = configuration.applyLimit
        var postponed: [GroupID] = []
        while let group = agenda.queued.popFirst() {
            guard let replica = replicas[group] else { continue }
            replica.listed.isQueued = false
            apply(replica, budget: &budget)
            propose(replica)
            if replica.isReconciling { reconcile(replica) }
            answerReads(replica)
            if group == .topology { metadataAdvanced() }
            let hasOutputLeft = replica.machine?.flush() ?? false
            if replica.refersToNothing && !hasOutputLeft { dropUnneeded(replica) }
            if replica.machine?.isUrgent ?? false, replica.raft.needsCommitBroadcast {
                step(replica) { $0.broadcastCommit(into: &$1) }
            }
            let isUnfinished = (budget == 0 && replica.applied < replica.raft.commit) || hasOutputLeft
            if isUnfinished && !replica.listed.isQueued {
                replica.listed.isQueued = true
                postponed.append(group)
            }
        }
        for group in postponed { agenda.queued.append(group) }
        reportEligibility()
        serveCatchUps()
        evict()
        startReads()
        let held = holdRecordsBack()
        for free in barriers.takeUnblocked(hasRecords: !output.records.isEmpty) {
            send(free.message, to: free.to, group: free.group)
        }
        for peer in peerNodes {
            guard let box = peers.outboxes[peer] else { continue }
            for payload in box.outbox.take() { output.payloads.append((peer, payload)) }
        }
        takeTurns()
        output.ticket = barriers.close(hasRecords: !output.records.isEmpty, now: now)
        defer {
            output = ShardOutput()
            output.records = held
        }
        return output
    }

    /// Adds a record to this tick's.
    func write(_ record: LogRecord, of replica: Replica) {
        output.records.append(record)
        if replica.isVolatile { heldRecords.addUnhurried() }
    }

    /// Takes the records out that need not leave with this tick.
    private func holdRecordsBack() -> [LogRecord] {
        guard !output.records.isEmpty,
            heldRecords.holds(
                output.records.count, bytes: barriers.collectedBytes, now: now, delay: configuration.volatileDelay)
        else { return [] }
        defer { output.records = [] }
        return output.records
    }

    /// Work is left for another tick although no input may come: call `flush` again soon.
    package var hasPostponedWork: Bool {
        !agenda.queued.isEmpty || agenda.postponedAppends.contains { !(peers[$0.to]?.isBackedUp ?? false) }
    }

    /// The next moment at which `tick` has something to do.
    package var nextDeadline: Instant {
        var next = min(
            min(agenda.next, heldRecords.until), min(nextCampaign, elections.nextHandOver),
            min(readBack.next, absences.due.next), min(metadata.next, stores.next))
        for (_, service) in services { next = min(next, service.nextDeadline) }
        return next
    }

    /// Lets time pass: campaigns, retransmissions, expiries.
    package func tick(now: Instant) {
        self.now = now
        runCampaigns()
        runReadRetries()
        for (_, service) in services { service.runTimers() }
        runTimeouts()
        runTopologyTimeouts()
        runSpares()
        for (_, service) in services { service.runLateTimers() }
        runAbsences()
        runLeaderReturns()
        runStoreLook()
        runReaches()
        runHistories()
        runMetadataQuestions()
        runClock()
        sweep()
    }
}

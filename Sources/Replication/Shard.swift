public import LogStore
public import Primitives
import QueueClient
public import QuorumQueue
import Raft
public import Topology

/// All replicas of a node that one event loop serves, and everything between them: the pure core of replication.
///
/// Inputs are methods; they change state and collect what is to be done. `flush` ends a tick: it turns the commands of
/// the tick into entries, applies what is committed and returns the work as a value. The shard has no clock, no
/// randomness but its seed, and does no I/O. It is confined to its loop.
public final class Shard {
    /// This node.
    public let node: NodeID
    /// This start of it.
    public let incarnation: Incarnation
    /// Its data directory.
    public let store: StoreID
    let configuration: ShardConfiguration

    /// The local copy of the cluster's metadata.
    public internal(set) var topology = Topology()
    /// Index of the last topology entry applied here.
    public var topologyApplied: LogIndex { replicas[.topology]?.applied ?? .zero }

    var replicas: [GroupID: Replica] = [:]
    /// The groups in order: whatever walks over all replicas walks over this, for the same order everywhere.
    var groups: [GroupID] = []
    var peers = NodeMap<PeerState>()
    /// All other nodes of the cluster, in order; those that are configured while it is not known.
    public internal(set) var peerNodes: [NodeID] = []

    /// Who leads the queues that have no replica here.
    var distantLeaders: [GroupID: DistantLeader] = [:]

    var random: SeededRandom
    var ready = RaftReady()
    var output = ShardOutput()
    var outboxes = NodeMap<OutboxBox>()
    var cache: EntryCacheBudget
    var effects: [QueueEffect] = []
    /// Groups that took a suspected node for their leader during a step.
    var suspectedAgain: [GroupID] = []
    /// Groups whose answers count from now on: the leader is told, as it may have nothing more to ask.
    var permitted: [GroupID] = []

    /// Replicas with something to propose or to apply in this tick.
    var queued = Ring<GroupID>()
    /// Appends that wait until their peer can take more.
    var postponedAppends: [(group: GroupID, to: NodeID)] = []
    /// Replicas that the sweep looks at.
    var active: [GroupID] = []
    var nextSweep = Instant.distantFuture
    /// Led groups with entries that a follower has to wait for.
    var spared: [GroupID] = []
    var nextSpares = Instant.distantFuture
    var campaigns = DeadlineQueue<GroupID>()
    var campaignWindow: CampaignWindow
    var expiries = DeadlineQueue<SessionExpiry>()
    var readRetries = DeadlineQueue<GroupID>()
    /// Queues with an image, by when to see whether somebody still reads it.
    var imageExpiries = DeadlineQueue<GroupID>()
    /// Led queues that have something to do at a time.
    var timeouts = DeadlineQueue<GroupID>()

    /// Queues that may go by themselves, by when that is.
    var endings = DeadlineQueue<GroupID>()
    /// Nodes that are back, by when they get the leaderships again that they should have.
    var returns = DeadlineQueue<NodeID>()
    /// Groups that are handed to their preferred leaders, some at a time.
    var returning = Ring<GroupID>()
    var nextReturns = Instant.distantFuture
    /// Nodes that are not heard, by when they are given up.
    var losses = DeadlineQueue<NodeID>()

    /// What the others say of them.
    var absences: [NodeID: AbsenceInquiry] = [:]

    var barriers = DurabilityBarriers()
    /// How many of `output.records` nobody waits for: those of volatile groups.
    var unhurriedRecords = 0
    /// Until when they may wait for others.
    var recordsHeldUntil = Instant.distantFuture
    /// Groups whose commands, or whose leader's snapshot, wait for the disk to catch up.
    var awaitingDisk: Set<GroupID> = []
    /// See `nextQuestion`.
    var lastQuestion: UInt64 = 0
    var reads: [UInt64: PendingRead] = [:]
    /// Places in damaged segments that are to be read, in the order of their groups.
    var unverified: [EntryLocation] = []
    var isVerifying = false
    var nextSnapshotWork: UInt64 = 1
    var snapshotWork: [UInt64: (group: GroupID, purpose: SnapshotPurpose)] = [:]
    /// Looked up by context only, never iterated.
    var statusReads: [UInt64: StatusRead] = [:]
    /// Groups that this store once held and that a committed command removed; replaying their creation changes nothing.
    let removedGroups: Set<GroupID>
    /// See `holdBack`.
    public internal(set) var isHeldBack = false
    /// See `startsOnAcceptedCopy`.
    var isOnAcceptedCopy = false
    /// Groups whose replicas here have no vote, as their logs are in doubt.
    var voteless: Set<GroupID> = []
    /// Copies that may lack what was committed while this node was down; see `noteCaughtUp`.
    var late: Set<GroupID> = []
    /// False when this store lost records: then a group that it does not know may be one that it forgot.
    let mayVote: Bool
    /// Recovered groups whose record of creation is damaged; the topology says again who their members are.
    var undescribed: [GroupID: RecoveredGroup] = [:]
    var topologyRequests = TopologyRequests()
    /// The newest feature level that this node, as the topology's leader of a term, has had put on record.
    var raisedFeatures = (level: FeatureLevel.first, term: Term.zero)
    /// What this start read for each group.
    public internal(set) var recovery: RecoveryLedger
    /// Damage met so far.
    public internal(set) var repairs = RepairTotals()
    /// What lately became of the peers and of this node's leaderships.
    public internal(set) var journal = EventJournal()
    /// What traced messages came to in the queues that this node leads.
    public internal(set) var traces = TraceJournal()
    var certainty = MetadataQuestions()
    /// How long commits and elections took.
    public internal(set) var times = ShardTimes()
    var leaderless = LeaderlessGroups()
    /// What was heard of other nodes' data directories.
    var storeMemory = StoreMemory()
    /// When to see which queues go on without stores that were replaced; never while there are none.
    var nextStoreLook = Instant.distantFuture
    /// When the metadata are told next how far the nodes' logs have come.
    var nextReaches = Instant.zero
    /// Data directories that are lost for good, as the notes of this node's replicas say, and whose they were.
    var lostStores: [StoreID: NodeID] = [:]
    /// Where the logs of linked nodes end; asked for only after losses.
    var logEnds: [NodeID: [GroupID: LogEnd]] = [:]
    /// Whom groups wait for after losses, as was said last.
    var awaitedSurvivors: [NodeID] = []
    /// Groups of whose configurations this replica is no voter.
    var outsiders: Set<GroupID> = []
    /// This node came back without its data, and has not everything again.
    var rejoiningSince: Instant?
    /// Groups whose members are being changed by this node, and those that wait for their turn.
    var reconciling = 0
    var awaitingReconciliation = Ring<GroupID>()
    /// A bug on purpose, for the simulator to find: any store of a node is taken for the member.
    var takesAnyStore = false
    /// False with another one: queues that go by themselves take consumers until they are deleted.
    var sealsLeases = true
    /// The time of the current input.
    var now = Instant.zero
    /// Messages that left queues which this node led, other than by an acknowledgement.
    public internal(set) var departures = (quorum: QueueEndings(), classic: QueueEndings())
    var clock = ClusterClock()
    /// Commands wait for the clocks of a majority until then.
    var clockAwaitedUntil = Instant.distantFuture
    /// This node hands its leaderships over and takes none, unless there is nobody else.
    public internal(set) var isDraining = false
    /// The metadata's group has other members than when `followMembers` looked last.
    var areMembersNew = false
    /// Set when the cluster's nodes, or where they are, changed since the shell last looked.
    public var peersChanged = true
    /// Set when a digest changed since the shell last looked.
    var digestsChanged = true

    /// - Parameters:
    ///   - peers: all other configured nodes.
    ///   - recovered: what the node log held.
    ///   - seed: the source of all jitter.
    public init(
        node: NodeID, peers: [NodeID], recovered: RecoveredStore, configuration: ShardConfiguration, seed: UInt64,
        now: Instant
    ) {
        self.node = node
        self.incarnation = recovered.incarnation
        self.store = recovered.storeID
        self.configuration = configuration
        self.random = SeededRandom(seed: seed)
        self.cache = EntryCacheBudget(limit: configuration.cacheLimit)
        self.campaignWindow = CampaignWindow(limit: configuration.campaignLimit)
        self.removedGroups = Set(recovered.removedGroups)
        self.mayVote = recovered.mayVote
        self.recovery = RecoveryLedger(recovered.groups.filter { !$0.isVolatile }, start: now)
        self.now = now
        for peer in peers { addPeer(peer) }
        for group in recovered.groups { restore(group) }
        followMembers()
        removeDeleted(at: topologyApplied)
        nextReaches = now + .seconds(60)
        if !topology.returningStores.isEmpty { nextStoreLook = now }
        // Queues whose creation the metadata's snapshot covers; they are here unless the record of it is damaged.
        hostQueues()
        // In the middle of its way back, wherever that was interrupted.
        if !outsiders.isEmpty { rejoiningSince = now }
        late = Set(groups.filter { replicas[$0].map { !$0.isVolatile && !$0.isAlone } ?? false })
    }

    /// The members that founded the cluster; empty before that.
    public var founders: [GroupDescriptor.Member] { replicas[.topology]?.founding.members ?? [] }

    // MARK: Replicas

    func addReplica(_ replica: Replica) {
        replicas[replica.group] = replica
        groups.insert(replica.group, at: place(of: replica.group))
        let isOver = !hasOpenLosses(replica)
        for member in replica.losses where !isOver || member.store != .whole(of: member.node) {
            lostStores[member.store] = member.node
        }
        if !replica.isVoter { outsiders.insert(replica.group) }
        if !replica.raft.mayVoteNow && !replica.isVolatile { voteless.insert(replica.group) }
    }

    /// Where a group stands among the groups, or belongs. Mostly a new one comes last.
    private func place(of group: GroupID) -> Int {
        guard let last = groups.last, last >= group else { return groups.count }
        var low = 0
        var high = groups.count
        while low < high {
            let middle = (low + high) / 2
            if groups[middle] < group { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private func restore(_ recovered: RecoveredGroup) {
        guard let created = recovered.created, let founding = try? GroupDescriptor(decoding: created) else {
            undescribed[recovered.group] = recovered
            return
        }
        guard !founding.isVolatile else {
            // It ended with the process that wrote this, whether or not the metadata here say so already.
            barriers.add(.unneeded(recovered.retained + recovered.entries))
            output.records.append(.groupRemoved(group: recovered.group, at: topologyApplied))
            return
        }
        let replica = makeReplica(recovered.group, founding, RestoredLog(recovered), recovered)
        addReplica(replica)
        noteLeaderless(replica)
        if replica.isNoteStale { writeNote(replica) }
        scheduleFirstCampaign(replica)
    }

    /// Creates the topology group. Called once, when `Formation` says so: to found the cluster, or on an empty store in
    /// the place of a founder's.
    /// - Parameter members: the founders.
    public func found(members: [GroupDescriptor.Member], now: Instant) {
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
        guard replicas[group] == nil else { return }
        let known = undescribed.removeValue(forKey: group)
        // An empty log in a store that lost records may be what is left of a full one: no vote may come of it.
        // A volatile group has no other life behind it.
        let isNew = mayVote || founding.isVolatile
        let restored = known.map { RestoredLog($0) } ?? RestoredLog(mayVote: isNew, mayLead: isNew)
        // The metadata may tell only now of a group whose members were lost since.
        let lost = Set(founding.members.filter { lostStores[$0.store] == $0.node }.map(\.node))
        let losses = known?.configuration == nil ? founding.losses(of: lost) ?? [] : []
        let replica = makeReplica(group, founding, restored, known, losses: losses)
        addReplica(replica)
        if !isMetadataCurrent || known != nil { noteMissed(replica) }
        write(.groupCreated(group: group, founding.encoded()), of: replica)
        output.events.append(.replicaCreated(group))
        if replica.isNoteStale { writeNote(replica) }
        if group == .topology && !replica.isVoter { rejoiningSince = now }
        if replica.isVoter && founding.preferredLeader == node {
            campaignAtOnce(replica)
        } else {
            scheduleFirstCampaign(replica)
        }
    }

    /// Removes a replica because a committed command deleted its group.
    /// - Parameter index: of the metadata that says so.
    func removeReplica(_ group: GroupID, at index: LogIndex) {
        if let replica = replicas[group] { noteDeleted(replica) }
        guard let replica = replicas.removeValue(forKey: group) else { return }
        dropStatusReads(of: replica)
        outsiders.remove(group)
        voteless.remove(group)
        late.remove(group)
        campaignWindow.end(group)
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
        for group in undescribed.keys.sorted() where topology.isDeleted(group) {
            if let log = undescribed.removeValue(forKey: group) { barriers.add(.unneeded(log.retained + log.entries)) }
            output.records.append(.groupRemoved(group: group, at: index))
        }
    }

    func enqueue(_ replica: Replica) {
        guard !replica.listed.isQueued else { return }
        replica.listed.isQueued = true
        queued.append(replica.group)
    }

    /// Puts the group under the sweep's eye until it is quiet again.
    func activate(_ replica: Replica) {
        replica.election.lastActivity = now
        stayActive(replica)
    }

    // MARK: The end of a tick

    /// Most entries applied in one tick, so that a long replay does not hold the loop.
    static let applyLimit = 2_048

    /// Ends the tick: proposes, applies, and returns all work.
    public func flush(now: Instant, wall: WallTime) -> ShardOutput {
        self.now = now
        clock.note(wall, at: now)
        if areMembersNew { followMembers() }
        sendPostponedAppends()
        var budget = Shard.applyLimit
        var postponed: [GroupID] = []
        while let group = queued.popFirst() {
            guard let replica = replicas[group] else { continue }
            replica.listed.isQueued = false
            apply(replica, budget: &budget)
            propose(replica)
            if replica.isReconciling { reconcile(replica) }
            answerStatusReads(replica)
            if group == .topology { metadataAdvanced() }
            flushPort(replica)
            if replica.refersToNothing && !(replica.leadership?.port.isPostponed ?? false) { dropUnneeded(replica) }
            // Every node waits for its copy of the topology, so its followers learn of a commit at once.
            if group == .topology && replica.raft.needsCommitBroadcast {
                step(replica) { $0.broadcastCommit(into: &$1) }
            }
            let isUnfinished =
                (budget == 0 && replica.applied < replica.raft.commit) || replica.leadership?.port.isPostponed ?? false
            if isUnfinished && !replica.listed.isQueued {
                replica.listed.isQueued = true
                postponed.append(group)
            }
        }
        for group in postponed { queued.append(group) }
        evict()
        let held = holdRecordsBack()
        for free in barriers.takeUnblocked(hasRecords: !output.records.isEmpty) {
            send(free.message, to: free.to, group: free.group)
        }
        for peer in peerNodes {
            guard let box = outboxes[peer] else { continue }
            for payload in box.outbox.take() { output.payloads.append((peer, payload)) }
        }
        takeTurns()
        output.ticket = barriers.close(hasRecords: !output.records.isEmpty)
        defer {
            output = ShardOutput()
            output.records = held
        }
        return output
    }

    /// Adds a record to this tick's.
    func write(_ record: LogRecord, of replica: Replica) {
        output.records.append(record)
        if replica.isVolatile { unhurriedRecords += 1 }
    }

    /// Bytes of entries that nobody waits for at which they are written.
    private static let heldBytesLimit = 1 << 20

    /// Takes the records out that need not leave with this tick. A sync costs as much as a thousand records, and nobody
    /// waits for those of volatile groups: they leave with others, or after a moment.
    private func holdRecordsBack() -> [LogRecord] {
        guard !output.records.isEmpty else { return [] }
        if output.records.count == unhurriedRecords && barriers.collectedBytes < Shard.heldBytesLimit {
            if recordsHeldUntil == .distantFuture { recordsHeldUntil = now + configuration.volatileDelay }
            if now < recordsHeldUntil {
                defer { output.records = [] }
                return output.records
            }
        }
        recordsHeldUntil = .distantFuture
        unhurriedRecords = 0
        return []
    }

    /// Work is left for another tick although no input may come: call `flush` again soon.
    public var hasPostponedWork: Bool {
        !queued.isEmpty || postponedAppends.contains { !(peers[$0.to]?.isBackedUp ?? false) }
    }

    /// The next moment at which `tick` has something to do.
    public var nextDeadline: Instant {
        min(
            min(nextSweep, nextSpares, nextCampaign), min(expiries.next, readRetries.next, timeouts.next),
            topologyRequests.nextDeadline, min(endings.next, losses.next, recordsHeldUntil, clockAwaitedUntil),
            min(returns.next, nextReturns, imageExpiries.next), min(nextStoreLook, nextReaches, certainty.nextLook))
    }

    /// Lets time pass: campaigns, retransmissions, expiries.
    public func tick(now: Instant) {
        self.now = now
        runCampaigns()
        runExpiries()
        runReadRetries()
        runImageExpiries()
        runTimeouts()
        runTopologyTimeouts()
        runSpares()
        runEndings()
        runLeaderReturns()
        runStoreLook()
        runReaches()
        runMetadataQuestions()
        runClock()
        if nextSweep <= now { sweep() }
    }
}

/// A peer's outbox behind a reference, so that a dictionary of them is mutated in place.
final class OutboxBox {
    var outbox = PeerOutbox()
}

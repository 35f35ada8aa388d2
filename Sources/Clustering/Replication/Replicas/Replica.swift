import LogStore
import Primitives
import Raft

/// This node's replica of one group: the Raft core, the cached entries, the entries' locations on disk, and the state
/// machine. Only its shard accesses it.
final class Replica {
    let group: GroupID
    let initialDescriptor: GroupDescriptor
    /// The contents of the configuration entries by index. `adoptConfiguration` prunes old ones.
    var descriptors: [LogIndex: GroupDescriptor]
    let losses: [GroupDescriptor.Member]
    var isVolatile: Bool { initialDescriptor.isVolatile }
    private(set) var descriptor: GroupDescriptor
    private(set) var configurationIndex = LogIndex.zero
    /// The other members, in order.
    private(set) var peers: [NodeID]
    /// This replica's node and data directory as a group member. The current configuration may not include it.
    let identity: GroupDescriptor.Member
    private var node: NodeID { identity.node }
    /// A change that has results goes through `Shard.step`, which performs them. The others are methods here.
    private(set) var raft: RaftCore
    /// The state machine; nil if the snapshot on disk was unreadable, until a leader sends another.
    var machine: (any HostedMachine)?
    let stateType: any GroupState.Type

    var tail: EntryTail
    var locations: EntryLocations
    var applied = LogIndex.zero
    var isApplyPaused = false
    /// The group's clock. It follows the entries' timestamps, so that a new leader's timestamps never go backwards.
    var groupTime = MonotonicWallTime()
    /// Whether the replica is still replaying the entries found at startup.
    var isCatchingUp: Bool {
        get { raft.eligibility.isReplaying }
        set { raft.eligibility.isReplaying = newValue }
    }
    /// Whether committed entries are left to replay after startup, so that the replica could not serve yet.
    var hasReplayBacklog: Bool { isCatchingUp && applied < raft.commit }
    var readBuffers: [ReadPurpose: ReadBackBuffer] = [:]

    /// The leader's state, which exists exactly while the Raft core is the leader.
    var leadership: Leadership?
    var followers = FollowerObservations()
    var thrifty = ThriftyReplication()
    var reads = WaitingReads()
    var election: Election
    var workFlags = WorkListFlags()

    var snapshots: LocalSnapshotState
    var reception = SnapshotReception()
    var verification = LogVerification()
    var damaged = DamagedEntries()
    /// Whether the `ReplicaMetadata` on disk is out of date and must be rewritten.
    var needsMetadataWrite = false

    /// `configurations` and `losses` come from the stored `ReplicaMetadata`, and must be valid for the restored log.
    init(
        group: GroupID, initialDescriptor: GroupDescriptor, stateType: any GroupState.Type,
        configurations: [ReplicaMetadata.Configuration],
        losses: [GroupDescriptor.Member], node: NodeID, directoryID: DirectoryID, restored: RestoredLog,
        locations: EntryLocations, snapshotThreshold: Int, now: Instant
    ) {
        self.group = group
        self.initialDescriptor = initialDescriptor
        self.stateType = stateType
        self.losses = losses
        let identity = GroupDescriptor.Member(node: node, directoryID: directoryID, since: initialDescriptor.revision)
        self.identity = identity
        self.descriptors = Dictionary(
            configurations.map { ($0.index, $0.descriptor) }, uniquingKeysWith: { _, last in last })
        self.descriptor = initialDescriptor
        self.peers = initialDescriptor.members.map(\.node).filter { $0 != node }
        var restored = restored
        restored.configurations = configurations.map {
            IndexedConfiguration(
                index: $0.index,
                configuration: $0.descriptor.after(losses, in: group, on: identity.directoryID).configuration(
                    for: identity))
        }
        self.raft = RaftCore(
            id: node, group: group,
            configuration: initialDescriptor.after(losses, in: group, on: identity.directoryID).configuration(
                for: identity),
            restored: restored)
        self.applied = restored.snapshotIndex
        self.tail = EntryTail(next: restored.lastIndex.next)
        self.locations = locations
        self.snapshots = LocalSnapshotState(
            policy: SnapshotPolicy(threshold: snapshotThreshold, applied: restored.snapshotIndex))
        self.election = Election(lastActivity: now)
        adoptConfiguration()
    }

    /// Updates the members from the Raft core's current configuration.
    func adoptConfiguration() {
        configurationIndex = raft.configurationIndex
        descriptor = descriptor(at: configurationIndex)
        peers = descriptor.members.map(\.node).filter { $0 != node }
        // Keep one older configuration, because recovery falls back to the previous snapshot if the newest is damaged.
        let first = raft.configurations[0].index
        let oldest = descriptors.keys.filter { $0 < first }.max() ?? first
        descriptors = descriptors.filter { $0.key >= oldest }
    }

    /// Returns the members of the configuration at `index`, demoting voters whose disks an operator declared lost.
    func descriptor(at index: LogIndex) -> GroupDescriptor {
        (descriptors[index] ?? initialDescriptor).after(losses, in: group, on: identity.directoryID)
    }

    /// The Raft configurations in log order, from the one at the snapshot index to the current one.
    var configurations: [GroupConfiguration] {
        raft.configurations.map { GroupConfiguration(index: $0.index, descriptor: descriptor(at: $0.index)) }
    }

    /// Converts a member list to a Raft configuration, demoting voters whose disks an operator declared lost.
    func configuration(of descriptor: GroupDescriptor) -> RaftConfiguration {
        descriptor.after(losses, in: group, on: identity.directoryID).configuration(for: identity)
    }

    var isVoter: Bool { descriptor.member(node) == identity }
    /// Whether the current configuration includes this replica in any role.
    var isInDescriptor: Bool { descriptor.member(node)?.isSame(as: identity) ?? false }
    /// Whether this replica has its final role: it votes, or is one of the metadata group's permanent learners.
    var hasJoined: Bool { isVoter || isInDescriptor && descriptor.hasPermanentLearners(in: group) }
    var isSoleVoter: Bool { isVoter && raft.configuration.voters.count == 1 }

    /// Whether the group still has members that an operator has declared lost.
    var hasLostMembers: Bool {
        losses.contains { loss in descriptor.member(loss.node)?.directoryID == loss.directoryID }
    }

    var isLeader: Bool { raft.role == .leader }
    /// Whether this replica leads and has applied its term's no-op, and thus all entries committed in earlier terms.
    var isServing: Bool {
        guard isLeader, let noop = leadership?.noop else { return false }
        return noop > .zero && applied >= noop
    }
    var isReconciling: Bool { leadership?.reconciliation.isRunning ?? false }

    /// Whether a follower has been sent entries that it has not acknowledged as durable. If that acknowledgement was
    /// lost, an idle group sends nothing that would make the follower repeat it.
    func awaitsDurableAck(_ peer: NodeID) -> Bool {
        raft.progress(of: peer).map { !$0.isPaused && !$0.isProbing && $0.match.next < $0.next } ?? false
    }
    var unverified: UnverifiedLogRange { verification.unverified }
    var hasPending: Bool { !(leadership?.pending.isEmpty ?? true) }
    var knownLeader: NodeID? { election.leader }
    var hasClients: Bool { machine?.hasClients ?? false }
    /// When a group with clients stops counting as busy, unless it gets another entry.
    var busyUntil: Instant { election.lastActivity + .seconds(1) }
    func isBusy(at now: Instant) -> Bool { now < busyUntil && hasClients }
    var quorum: Int { raft.configuration.quorum }

    /// The durable entries that are not applied yet, as a list of at most one range.
    var unappliedRange: [ClosedRange<LogIndex>] { applied < locations.end ? [applied.next...locations.end] : [] }
    /// Whether the state machine needs no entry's body any more.
    var hasNoLiveEntries: Bool { machine?.hasNoLiveEntries ?? false }
    /// On a leader, the lowest match index of the followers. On any other replica, the last index of its log.
    var lowestFollowerMatch: LogIndex {
        guard isLeader else { return raft.lastIndex }
        return peers.reduce(raft.lastIndex) { min($0, match(of: $1)) }
    }
    var hasUncommitted: Bool { inPlace(&raft) { $0.hasUncommitted } }
    var hasDeferredAppends: Bool { inPlace(&raft) { $0.hasDeferredAppends } }
    var hasNewConfiguration: Bool { configurationIndex != inPlace(&raft) { $0.configurationIndex } }

    func term(at index: LogIndex) -> Term? { inPlace(&raft) { $0.term(at: index) } }
    /// Leader only: the last index known to be durable at a follower.
    func match(of node: NodeID) -> LogIndex { raft.progress(of: node)?.match ?? .zero }

    func entry(at index: LogIndex, for purpose: ReadPurpose) -> Entry? {
        tail[index] ?? readBuffers[purpose]?[index]
    }

    // MARK: Changing the Raft core

    /// Only `Shard.step` calls this, because the results in `ready` must be performed before the next step.
    @inline(__always)
    func step(into ready: inout RaftReady, _ body: (inout RaftCore, inout RaftReady) -> Void) { body(&raft, &ready) }

    func proposeEntry(to recipients: RaftCore.Recipients, into ready: inout RaftReady) -> LogIndex? {
        raft.recipients = recipients
        return raft.propose(count: 1, into: &ready)
    }

    func proposeConfiguration(_ next: GroupDescriptor, into ready: inout RaftReady) -> LogIndex? {
        try? raft.proposeConfiguration(configuration(of: next), into: &ready)
    }

    func peerRestarted(_ peer: NodeID, isSameDirectory: Bool = true) {
        raft.peerRestarted(peer, isSameDirectory: isSameDirectory)
    }
    func abortTransfer() { raft.abortTransfer() }
    func compact(through index: LogIndex) { raft.compact(through: index) }
    func forbidVoting() { raft.forbidVoting() }
    func forbidLeading() { raft.forbidLeading() }
    func permit(voting: Bool, leading: Bool) { raft.permit(voting: voting, leading: leading) }
    func permitLeadingDamaged(_ isPermitted: Bool) { raft.eligibility.mayLeadDamaged = isPermitted }
    func permitLeadingAsLearner(_ isPermitted: Bool) { raft.eligibility.mayLeadAsLearner = isPermitted }
    func reportLogEndInVotes(_ isReported: Bool) { raft.reportsLogEnd = isReported }

    #if TEST_HOOKS
        func plant(_ bug: PlantedBug) { raft.planted.activeBug = bug }

        /// Returns the first broken invariant between the replica's parts; nil if all hold. Call it between ticks.
        func checkInvariants() -> String? {
            if (leadership != nil) != isLeader { return "the leader's state exists exactly on a leader" }
            if isLeader != (knownLeader == node) { return "only a leader names itself as the leader" }
            if applied > raft.commit || raft.commit > raft.lastIndex { return "applied ≤ commit ≤ last index" }
            if applied < raft.baseIndex { return "the state includes the snapshot" }
            if tail.end != raft.lastIndex.next { return "the cached entries end with the log" }
            if configurationIndex != raft.configurationIndex { return "the members are those of the Raft core" }
            return peers == descriptor.members.map(\.node).filter { $0 != node }
                ? nil : "the peers are the other members"
        }
    #endif

    /// Frees spare buffer capacity. This does not change the replica's behavior.
    func releaseMemory() {
        tail.releaseBuffer()
        locations.releaseSpareCapacity()
        raft.releaseBuffers()
        if readBuffers.isEmpty { readBuffers = [:] }
        if reads.isEmpty { reads = WaitingReads() }
        if !hasPending { leadership?.pending.removeAll() }
        if let leadership, leadership.waitingAppends.allSatisfy(\.isEmpty) { leadership.waitingAppends = NodeMap() }
        machine?.releaseMemory()
    }
}

/// A replica's view of its group's leader, and its campaign state.
struct Election {
    /// When the group was last active. Groups with recent traffic hold their elections first.
    var lastActivity: Instant
    /// The group's leader and term, as last reported to the code that routes this node's client commands.
    var leader: NodeID?
    var term = Term.zero
    /// Whether the replica has lost its leader, or has not found one since startup.
    var isLeaderless = false
    /// The previous leader and when it was lost; nil while a leader is known.
    var lastLeader: (node: NodeID, until: Instant)?
    /// When the last append arrived. In a busy group, it dates a leader's failure better than heartbeats do.
    var lastAppend = Instant.zero
    /// When the next campaign is due; nil if none is scheduled.
    var campaignAt: Instant?
    /// When this replica last began to ask for votes.
    var campaignedAt = Instant.zero
    /// Campaigns since the group lost its leader.
    var attempts = 0
    /// Whether a client or another member is waiting for this replica's campaign.
    var isExpedited = false
    /// Until when this replica would campaign regardless of its rank, because an earlier candidate's log is shorter.
    var skipsTurnUntil = Instant.zero
    /// When this replica last campaigned or voted; nil once it knows the leader.
    var roundBegan: Instant?
}

/// Which of the shard's work lists a group is on, so that it is not added twice. The flags outlast a leadership.
struct WorkListFlags {
    var isQueued = false
    var isActive = false
    var hasDeferred = false
    /// Whether a membership change is waiting because `ShardConfiguration.reconciliationLimit` is reached.
    var awaitsReconciliation = false
    /// Whether node events reach the replica late; see `IdleReplicas`.
    var isIdle = false
    /// Whether `IdleReplicas` will check the replica again once it is no longer busy.
    var isCoolingDown = false
    /// While the replica is idle: the number of the last event that was delivered to it.
    var lastEvent: UInt64 = 0
    /// When the state machine's next timeout is due.
    var timeoutAt = Instant.distantFuture
}

/// Why entries are read back from disk. Each purpose has a buffer of its own, so that they do not evict one another.
enum ReadPurpose: Hashable {
    case apply
    case delivery
    /// Single message bodies for the deliveries to one gateway.
    case bodies(GatewayID)
    case follower(NodeID)
    /// Old entries that are sent to a follower along with a snapshot, because its state still refers to them.
    case snapshot(to: NodeID, after: LogIndex)
    /// Entries that another member needs to repair its log.
    case repair(of: NodeID)
    /// Scrubbing, which checks that stored entries are still readable.
    case verification
    /// Entries that the state machine has asked for with `ReplicaHandle.read`.
    case machine
}

struct ReadBackBuffer {
    /// The entries read from disk, ascending by index, with gaps.
    private var entries: [Entry] = []
    /// The bodies that were read without their entries.
    var bodies: [BodyRange: BodyRun] = [:]
    /// The ID of the read in progress. The result of any other read is stale.
    var reading: UInt64?
    var retryAt = Instant.zero

    subscript(index: LogIndex) -> Entry? {
        guard let first = entries.first?.index, index >= first else { return nil }
        // Fast path: the buffered entries usually have consecutive indices.
        let distance = Int(clamping: index - first)
        if distance < entries.count && entries[distance].index == index { return entries[distance] }
        let position = entries.partitioningIndex { $0.index >= index }
        return position < entries.count && entries[position].index == index ? entries[position] : nil
    }

    mutating func fill(_ entries: [Entry]) {
        reading = nil
        self.entries = entries
    }

    mutating func dropEntries() {
        entries = []
        bodies = [:]
    }

    var byteCount: Int {
        let entryByteCount: Int = entries.reduce(0) { $0 + $1.bytes.count }
        return bodies.values.reduce(entryByteCount) { $0 + $1.bytes.count }
    }
}

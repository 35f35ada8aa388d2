import LogStore
import Primitives
import Raft

/// What this node holds of one group: the consensus core, the recent entries, where the others lie, and the state
/// machine. It is touched by its shard only.
final class Replica {
    let group: GroupID
    /// The members at the group's creation.
    let founding: GroupDescriptor
    /// What configuration entries say, by index, as far as the core keeps them.
    var descriptors: [LogIndex: GroupDescriptor]
    /// See `ReplicaNote.losses`.
    let losses: [GroupDescriptor.Member]
    /// See `GroupDescriptor.isVolatile`.
    var isVolatile: Bool { founding.isVolatile }
    /// The members now.
    private(set) var descriptor: GroupDescriptor
    /// The entry that `descriptor` came with.
    private(set) var configurationIndex = LogIndex.zero
    /// The other members, in order.
    private(set) var peers: [NodeID]
    /// As which member of the group this replica speaks, if it is one.
    let identity: GroupDescriptor.Member
    private var node: NodeID { identity.node }
    var raft: RaftCore
    /// Nil while the disk's snapshot was unreadable: nothing can be applied until a leader's has come.
    var machine: (any HostedMachine)?
    /// The state type of the group's kind.
    let stateType: any GroupState.Type

    var tail: EntryTail
    var locations: EntryLocations
    /// Index of the last entry applied to the state machine.
    var applied = LogIndex.zero
    /// See `ReplicaHandle.pauseApplying`.
    var isApplyPaused = false
    /// The time that the entries have come to: a leader's never run backwards.
    var groupTime = SteadyTime()
    /// What recovery found is not all applied yet.
    var isCatchingUp: Bool {
        get { raft.eligibility.isReplaying }
        set { raft.eligibility.isReplaying = newValue }
    }
    /// Committed entries of the replay are still to be applied, so the replica could not serve yet.
    var hasReplayBacklog: Bool { isCatchingUp && applied < raft.commit }
    /// What was read from disk for a purpose, and what is being read.
    var windows: [ReadPurpose: ReadWindow] = [:]

    /// There from the step in which the core wins until the one in which it steps down.
    var leadership: Leadership?
    var followers = FollowerNotes()
    var thrift = Thrift()
    var reads = WaitingReads()
    var election: Election
    var listed = Listings()

    var snapshots: OwnSnapshots
    var reception = SnapshotReception()
    var doubtWatch = DoubtWatch()
    var damaged = DamagedEntries()
    /// The note on the disk is not what it should be.
    var isNoteStale = false

    /// - Parameters:
    ///   - configurations: as noted; those that count.
    ///   - losses: as noted.
    init(
        group: GroupID, founding: GroupDescriptor, stateType: any GroupState.Type,
        configurations: [ReplicaNote.Configuration],
        losses: [GroupDescriptor.Member], node: NodeID, store: StoreID, restored: RestoredLog,
        locations: EntryLocations, snapshotThreshold: Int, now: Instant
    ) {
        self.group = group
        self.founding = founding
        self.stateType = stateType
        self.losses = losses
        let identity = GroupDescriptor.Member(node: node, store: store, since: founding.revision)
        self.identity = identity
        self.descriptors = Dictionary(
            configurations.map { ($0.index, $0.descriptor) }, uniquingKeysWith: { _, last in last })
        self.descriptor = founding
        self.peers = founding.members.map(\.node).filter { $0 != node }
        var restored = restored
        restored.configurations = configurations.map {
            PlacedConfiguration(
                index: $0.index, configuration: $0.descriptor.after(losses).configuration(for: identity))
        }
        self.raft = RaftCore(
            id: node, group: group, configuration: founding.after(losses).configuration(for: identity),
            restored: restored)
        self.applied = restored.snapshotIndex
        self.tail = EntryTail(next: restored.lastIndex.next)
        self.locations = locations
        self.snapshots = OwnSnapshots(
            policy: SnapshotPolicy(threshold: snapshotThreshold, applied: restored.snapshotIndex))
        self.election = Election(lastActivity: now)
        adoptConfiguration()
    }

    /// Goes on by the configuration of the core.
    func adoptConfiguration() {
        configurationIndex = raft.configurationIndex
        descriptor = descriptor(at: configurationIndex)
        peers = descriptor.members.map(\.node).filter { $0 != node }
        // Should the newest snapshot be damaged, a start falls back on the one before: what was in force there is
        // noted, too.
        let first = raft.configurations[0].index
        let oldest = descriptors.keys.filter { $0 < first }.max() ?? first
        descriptors = descriptors.filter { $0.key >= oldest }
    }

    /// What the configuration entry at `index` says, but for members that are lost for good.
    func descriptor(at index: LogIndex) -> GroupDescriptor { (descriptors[index] ?? founding).after(losses) }

    /// The configurations in the log, ascending. The first applies at its base, and the last now.
    var configurations: [GroupConfiguration] {
        raft.configurations.map { GroupConfiguration(index: $0.index, descriptor: descriptor(at: $0.index)) }
    }

    /// The core's view of a descriptor.
    func configuration(of descriptor: GroupDescriptor) -> RaftConfiguration {
        descriptor.after(losses).configuration(for: identity)
    }

    /// Whether this replica is a voter of the configuration in force.
    var isVoter: Bool { descriptor.member(node) == identity }
    /// Whether the configuration in force names this replica at all.
    var isNamed: Bool { descriptor.member(node)?.isSame(as: identity) ?? false }
    /// Nobody else votes.
    var isAlone: Bool { isVoter && raft.configuration.voters.count == 1 }

    var isLeader: Bool { raft.role == .leader }
    /// A leader that has applied the no-op of its term knows everything that was ever confirmed.
    var isServing: Bool {
        guard isLeader, let noop = leadership?.noop else { return false }
        return noop > .zero && applied >= noop
    }
    var isReconciling: Bool { leadership?.reconciliation.isRunning ?? false }
    var doubt: LogDoubt { doubtWatch.doubt }
    /// Commands wait to become entries.
    var hasPending: Bool { !(leadership?.pending.isEmpty ?? true) }
    var knownLeader: NodeID? { election.leader }
    var hasClients: Bool { machine?.hasClients ?? false }
    var quorum: Int { raft.configuration.quorum }

    /// The durable entries that are not applied yet, as a list of at most one range.
    var unappliedRange: [ClosedRange<LogIndex>] { applied < locations.end ? [applied.next...locations.end] : [] }
    /// The state needs no entry's body any more.
    var refersToNothing: Bool { machine?.refersToNothing ?? false }
    /// Leader: the last index that every follower is known to have. Otherwise the log's last: nobody waits for it.
    var heldByFollowers: LogIndex {
        guard isLeader else { return raft.lastIndex }
        return peers.reduce(raft.lastIndex) { min($0, match(of: $1)) }
    }
    /// Leader only: the last index known to be durable at a follower.
    /// Nil for an index that the log does not have.
    func term(at index: LogIndex) -> Term? { inPlace(&raft) { $0.term(at: index) } }
    func match(of node: NodeID) -> LogIndex { raft.progress(of: node)?.match ?? .zero }

    func entry(at index: LogIndex, for purpose: ReadPurpose) -> Entry? {
        tail[index] ?? windows[purpose]?[index]
    }
}

/// Who leads a group, and what a replica does while nobody does.
struct Election {
    /// When the group last did something; groups with recent traffic are elected first.
    var lastActivity: Instant
    /// The leader as the shard last announced it, and the term of that.
    var leader: NodeID?
    var term = Term.zero
    /// It had a leader and knows none now.
    var isLeaderless = false
    /// Who led last, and until when; nil while somebody leads.
    var lastLeader: (node: NodeID, until: Instant)?
    /// The group waits for this moment to campaign; nil while it has a leader.
    var campaignAt: Instant?
    /// When this replica last began to ask for votes.
    var campaignedAt = Instant.zero
    /// Campaigns since the group lost its leader.
    var attempts = 0
    /// A client or another member is waiting for this replica's campaign.
    var isExpedited = false
    /// When this replica last campaigned or voted; nil once it knows the leader.
    var roundBegan: Instant?
}

/// Which of the shard's lists have a group, so that none has it twice. They keep it when its leadership ends.
struct Listings {
    var isQueued = false
    var isActive = false
    var isSpared = false
    /// Its members are to be changed, once fewer groups are at it.
    var awaitsReconciliation = false
    /// When its machine has to be told of the time.
    var timeoutAt = Instant.distantFuture
}

/// Why entries are read back from disk. Each purpose has a window of its own, so that they do not evict one another.
enum ReadPurpose: Hashable {
    case apply
    case delivery
    case follower(NodeID)
    /// Live entries of a snapshot, above an index.
    case snapshot(to: NodeID, after: LogIndex)
    /// Entries that another member's disk lost.
    case repair(of: NodeID)
    /// Whether what is counted on is there.
    case verification
    /// Entries that the machine has asked for with `ReplicaHandle.read`.
    case machine
}

/// Entries read from disk.
struct ReadWindow {
    /// Ascending by index, with gaps.
    private var entries: [Entry] = []
    /// The read that is under way; the answer to any other is out of date.
    var reading: UInt64?
    /// After a read that failed: none before this.
    var retryAt = Instant.zero

    subscript(index: LogIndex) -> Entry? {
        guard let first = entries.first?.index, index >= first else { return nil }
        // Mostly there are no gaps.
        let distance = Int(clamping: index - first)
        if distance < entries.count && entries[distance].index == index { return entries[distance] }
        let low = entries.partitioningIndex { $0.index >= index }
        return low < entries.count && entries[low].index == index ? entries[low] : nil
    }

    mutating func fill(_ entries: [Entry]) {
        reading = nil
        self.entries = entries
    }

    mutating func dropEntries() { entries = [] }

    var byteCount: Int { entries.reduce(0) { $0 + $1.bytes.count } }
}

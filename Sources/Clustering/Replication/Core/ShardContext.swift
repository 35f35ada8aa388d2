import LogStore
import PeerLink
package import Primitives
package import Topology

/// The state that a shard shares with its components: its identity, time, metadata, replicas, peers and output.
///
/// A component that holds only this can neither step Raft nor reach another component, so a call into it never comes
/// back. The shard owns its components and outlives them.
package class ShardContext {
    let identity: PeerIdentity
    let configuration: ShardConfiguration
    package final let layout: ShardLayout
    /// The shard's number: zero for the main shard, and from 1 for worker shards.
    package final let number: Int
    /// The monotonic time of the input that the shard is handling.
    package final private(set) var now: Instant
    var random: SeededRandom
    private var lastRequestID: UInt64

    /// The local copy of the cluster's metadata.
    package final internal(set) var topology = Topology()
    private(set) var replicas: [GroupID: Replica] = [:]
    /// The groups in ascending order. All iteration uses this, so that it is deterministic.
    package final private(set) var groups: [GroupID] = []
    let peers = Peers()
    /// Which nodes the peers reach. `LeadershipBalancer` exchanges the reports.
    var connectivity = Connectivity()
    /// The main shard decides the trust and the epoch. A worker copies all of this.
    private(set) var mainState = MainShardState()

    var pendingWork = PendingWork()
    var output = ShardOutput()
    /// A worker shard's requests to the main shard, which are sent at the end of the tick.
    var requests: [WorkerRequest] = []
    var cache: EntryCacheBudget
    var barriers: DurabilityBarriers
    var recordDeferral = RecordDeferral()
    var reports = Reports()
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    var planted = BugSwitch()

    init(_ number: Int, identity: PeerIdentity, _ configuration: ShardConfiguration, seed: UInt64, now: Instant) {
        (self.number, self.identity, self.configuration, self.now) = (number, identity, configuration, now)
        layout = ShardLayout(shards: configuration.shards)
        lastRequestID = UInt64(number)
        barriers = DurabilityBarriers(firstTicket: ShardLayout.firstTicket(of: number))
        random = SeededRandom(seed: seed)
        cache = EntryCacheBudget(limit: configuration.cacheLimit)
    }

    package final var node: NodeID { identity.node }
    package final var incarnation: Incarnation { identity.incarnation }
    package final var directoryID: DirectoryID { identity.directoryID }
    package final var trust: DirectoryTrust { mainState.trust }
    package final var epoch: ClusterEpoch { mainState.epoch }
    /// Index of the last metadata entry applied here.
    package final var topologyApplied: LogIndex {
        isMain ? replicas[.topology]?.applied ?? .zero : topology.lastApplied
    }
    var isMain: Bool { number == 0 }
    /// A data directory that has lost records also looks rolled back, so two planted bugs skip the checks for that.
    var trustsRollbacks: Bool { planted(.olderCopyTrusted) || planted(.lostRecordsVote) }

    /// Begins an input. No component calls this.
    func advance(to now: Instant) { self.now = now }

    func recordTrust(_ evidence: DirectoryTrust.Evidence) { mainState.trust.apply(evidence) }
    func enterEpoch(_ epoch: ClusterEpoch) { mainState.epoch = epoch }

    func copyMainState(_ state: MainShardState) {
        invariant(!isMain, "only a worker copies the main shard's state")
        mainState = state
    }

    /// Whether a group is assigned to this shard, regardless of whether the node has a replica of it.
    func hosts(_ group: GroupID) -> Bool { layout.shard(of: group) == number }

    /// Whether the local metadata has applied the entry that records this node's current start. Until then the node is
    /// replaying old entries, so the metadata may still show things that were deleted or revoked long ago.
    package final var isMetadataCurrent: Bool { topology.incarnation(of: node) == incarnation }

    /// The cluster's initial members; empty until the cluster is bootstrapped.
    package final var initialMembers: [GroupDescriptor.Member] {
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

    func position(of group: GroupID) -> Int { groups.partitioningIndex { $0 >= group } }

    func insert(_ replica: Replica) {
        invariant(hosts(replica.group), "a replica runs on the shard that its group is assigned to")
        invariant(replicas[replica.group] == nil, "a node has at most one replica of a group")
        replicas[replica.group] = replica
        groups.insert(replica.group, at: position(of: replica.group))
    }

    func takeReplica(of group: GroupID) -> Replica? {
        guard let replica = replicas.removeValue(forKey: group) else { return nil }
        invariant(groups[position(of: group)] == group, "`groups` lists every replica, in order")
        groups.remove(at: position(of: group))
        return replica
    }

    // MARK: Work for later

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

    func scheduleSweep(_ replica: Replica) {
        guard !replica.workFlags.isActive else { return }
        replica.workFlags.isActive = true
        pendingWork.sweep.add(replica.group, by: now + configuration.sweepInterval)
    }

    /// Schedules a message that tells the leader that this replica has regained the right to vote or lead.
    func eligibilityChanged(_ replica: Replica) { pendingWork.regainedEligibility.append(replica.group) }

    /// Makes the replica wait until fewer bytes are queued for the disk.
    func awaitDisk(_ replica: Replica) { pendingWork.awaitingDisk.insert(replica.group) }

    /// Queues commands for the next entry. They are dropped if this replica is not the leader.
    func submit(_ batch: Proposal, to replica: Replica) {
        guard let leadership = replica.leadership else { return }
        leadership.pending.append(batch)
        enqueue(replica)
    }

    /// Like `submit`, for the command that changes the rules by which all waiting commands must be applied.
    func submit(upgrade: Proposal, to replica: Replica) {
        replica.leadership?.pending.prepend(upgrade)
        enqueue(replica)
    }

    // MARK: The node log

    func write(_ record: LogRecord, of replica: Replica) {
        output.records.append(record)
        if replica.isVolatile { recordDeferral.addDeferrable() }
    }

    /// Tells the node log that the entries at these locations are no longer needed.
    func release(_ locations: [EntryLocation]) {
        for location in locations { release(location) }
    }

    func release(_ location: EntryLocation) {
        if let last = output.releases.indices.last, output.releases[last].segment == location.segment {
            output.releases[last].bytes += Int(location.length)
            output.releases[last].count += 1
        } else {
            output.releases.append(SegmentRelease(segment: location.segment, bytes: Int(location.length), count: 1))
        }
    }
}

/// A shard's replicas in the order of their groups. A replica that is removed during the iteration is skipped.
struct ReplicaSequence: Sequence, IteratorProtocol {
    private let shard: ShardContext
    private var groups: ArraySlice<GroupID>

    init(_ shard: ShardContext) {
        self.shard = shard
        groups = shard.groups[...]
    }

    mutating func next() -> Replica? {
        while let group = groups.popFirst() {
            if let replica = shard.replicas[group] { return replica }
        }
        return nil
    }
}

package import LogStore
package import Primitives
package import Raft
package import Topology

/// Entries to read back from the node log.
package struct ReadRequest: Sendable {
    /// Identifies the request in `EntryLoader.readCompleted`.
    package let id: UInt64
    /// The locations of the entries in the node log.
    package let locations: [EntryLocation]

    /// Returns the entries before the first failure, or that failure if there are none.
    package static func readablePrefix(
        of results: [Result<Entry, EntryReadFailure>]
    ) -> Result<[Entry], EntryReadFailure> {
        var entries: [Entry] = []
        for result in results {
            switch result {
            case .success(let entry): entries.append(entry)
            case .failure(let failure): return entries.isEmpty ? .failure(failure) : .success(entries)
            }
        }
        return .success(entries)
    }
}

/// The work that a shard returns at the end of a tick, for its owner to perform.
package struct ShardOutput: Sendable {
    /// Records to append to the node log, in order.
    package var records: [LogRecord] = []
    /// Identifies `records` in their completion; 0 if there are none.
    package var ticket: UInt64 = 0
    /// Payloads for peers; those of one peer are in order.
    package var payloads: [(to: NodeID, payload: Bytes)] = []
    /// Groups whose leader changed, as far as this node knows.
    package var leaderChanges: [(group: GroupID, leader: NodeID?, term: Term)] = []
    /// The results of the metadata commands that the local replica applied.
    package var topologyApplied: [TopologyApplied] = []
    /// The applied metadata entries and snapshots, for those that keep their own copy of the topology.
    package var topologySteps: [TopologyStep] = []
    /// The counters of this node's metadata requests that timed out.
    package var topologyExpired: [UInt64] = []
    /// The results of requests to `MetadataQueries`. `isSo` is true if confirmed, and false after a timeout.
    package var metadataAnswers: [(requestID: UInt64, isConfirmed: Bool)] = []
    /// Peers' requests whose metadata has been applied here. Each is answered with `MetadataQueries.answer`.
    package var metadataSyncRequests: [MetadataSyncRequest] = []
    /// Messages from other nodes to a gateway of this node.
    package var gatewayMessages: [(from: NodeID, to: UInt16, payload: Bytes)] = []
    /// Entries to read back; each is answered by `EntryLoader.readCompleted`.
    package var reads: [ReadRequest] = []
    /// States to encode or decode; each is answered by `SnapshotJobs.finished`.
    package var snapshotWork: [SnapshotWork] = []
    /// Space in the node log's segments whose entries are no longer needed.
    package var releases: [SegmentRelease] = []
    /// Events to log.
    package var events: [ShardEvent] = []
    /// In a worker's report, the worker's number.
    package var shard = 0
    /// In a worker's report, the results of `MachineService.takeWorkerOutput`.
    package var serviceOutputs: [any Sendable] = []

    package init() {}

    package var isEmpty: Bool {
        records.isEmpty && payloads.isEmpty && leaderChanges.isEmpty
            && topologyApplied.isEmpty && topologyExpired.isEmpty && gatewayMessages.isEmpty && reads.isEmpty
            && snapshotWork.isEmpty && releases.isEmpty && events.isEmpty
            && metadataAnswers.isEmpty && metadataSyncRequests.isEmpty && serviceOutputs.isEmpty
    }
}

/// An update that advances a copy of the topology.
package enum TopologyStep: Sendable {
    /// A committed entry of the topology group.
    case entry(Entry)
    /// A snapshot replaced the state.
    case replaced(by: Topology)
}

/// The previous leader of a group.
package struct LostLeader: Hashable, Sendable {
    package let node: NodeID
    /// Whether the node is still up, which means that it stepped down.
    package let isUp: Bool
    /// How long the group had no leader.
    package let gap: Interval

    package init(node: NodeID, isUp: Bool, gap: Interval) {
        self.node = node
        self.isUp = isUp
        self.gap = gap
    }
}

/// An event of interest to operators.
package enum ShardEvent: Equatable, Sendable {
    /// `after` is the previous leader, if this node knew one.
    case becameLeader(GroupID, Term, after: LostLeader?)
    case steppedDown(GroupID, Term)
    case malformedMessage(from: NodeID, String)
    /// A peer uses a data directory that has been replaced.
    case foreignStore(node: NodeID, store: StoreID)
    /// A node lost its data directory, and the cluster has registered a replacement.
    case storeReplaced(node: NodeID, by: StoreID)
    /// A node restarted on a rolled-back data directory, and lacks data that it had acknowledged.
    case wentBack(node: NodeID, store: StoreID)
    /// All nodes have confirmed that this node's copied data directory is up to date.
    case copyVerified
    /// This node and a peer have appended entries on different branches of a restored data directory.
    case historiesDiverged(from: NodeID)
    /// The peer's branch has a majority, so this node has to set its data aside.
    case historyAbandoned(for: NodeID)
    /// The metadata group rejects this process's requests, because it knows a later incarnation of the node.
    case outrun(by: Incarnation)
    /// Groups that lost their majority wait until these nodes report or are declared lost.
    case awaitsSurvivors([NodeID])
    /// The group's membership changed with the entry at this index.
    case membersChanged(GroupID, LogIndex)
    /// The features up to this level are now enabled, because all nodes support them.
    case featureLevelRaised(FeatureLevel)
    /// This node has recovered all its replicas after losing its data directory.
    case rejoined(queues: Int, after: Interval)
    case replicaCreated(GroupID)
    case replicaRemoved(GroupID)
    case readFailed(GroupID, String)
    case violation(GroupID, RaftViolation)
    /// An entry is corrupt on this node's disk, and is requested from other members.
    case entryDamaged(GroupID, LogIndex, at: EntryLocation?)
    /// A record other than an entry is corrupt on this node's disk, and is rewritten.
    case recordDamaged(DamagedRecord)
    case entryRepaired(GroupID, LogIndex)
    /// See `MachineHost.report`.
    case machineReport(GroupID, String, isFault: Bool)
    case snapshotTaken(GroupID, LogIndex)
    case snapshotInstalled(GroupID, LogIndex, from: NodeID)
    /// A snapshot from a leader could not be decoded.
    case snapshotRefused(GroupID, from: NodeID, String)
    /// The state exceeds the snapshot size limit, so the group can neither compact its log nor send a snapshot.
    case snapshotTooLarge(GroupID)
    /// The snapshot on this node's disk cannot be read.
    case snapshotUnreadable(GroupID, String)
}

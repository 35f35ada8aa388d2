package import LogStore
package import Primitives
package import Raft
package import Topology

/// Entries to read back from the node log.
package struct ReadRequest: Sendable {
    /// Names the request in `EntryLoader.readCompleted`.
    package let id: UInt64
    /// Where the entries lie; contiguous by index.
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

/// What a shard asks for at the end of a tick. Nothing in it has happened yet.
package struct ShardOutput: Sendable {
    /// Records for the node log, in order, and the ticket under which their completion is reported.
    package var records: [LogRecord] = []
    /// Names `records` in their completion; 0 when there are none.
    package var ticket: UInt64 = 0
    /// Payloads for peers; those of one peer are in order.
    package var payloads: [(to: NodeID, payload: Bytes)] = []
    /// Groups whose leader changed, as far as this node knows.
    package var leaderChanges: [(group: GroupID, leader: NodeID?, term: Term)] = []
    /// What the local copy of the topology applied.
    package var topologyApplied: [TopologyApplied] = []
    /// The same for those who keep a copy of their own.
    package var topologySteps: [TopologyStep] = []
    /// Counters of this node's topology requests whose time is over.
    package var topologyExpired: [UInt64] = []
    /// What `MetadataQueries` was asked: whether it is so, or was not known in time.
    package var metadataAnswers: [(question: UInt64, isSo: Bool)] = []
    /// Inquiries of other nodes for metadata that have been applied here; each is answered by `MetadataQueries.answer`.
    package var metadataInquiries: [MetadataInquiry] = []
    /// Messages of other nodes' brokers for an event loop of this one.
    package var gatewayMessages: [(from: NodeID, to: UInt16, payload: Bytes)] = []
    /// Entries to read back; each is answered by `EntryLoader.readCompleted`.
    package var reads: [ReadRequest] = []
    /// States to encode or decode; each is answered by `SnapshotJobs.finished`.
    package var snapshotWork: [SnapshotWork] = []
    /// Places in the node log whose entries are not needed any more.
    package var releases: [SegmentRelease] = []
    /// Events worth a line in the log.
    package var events: [ShardEvent] = []
    /// In a worker's report, the worker's number.
    package var shard = 0
    /// In a worker's report, the results of `MachineService.takeWorkerOutput`.
    package var serviceOutputs: [any Sendable] = []

    /// No work.
    package init() {}

    /// Nothing to do.
    package var isEmpty: Bool {
        records.isEmpty && payloads.isEmpty && leaderChanges.isEmpty
            && topologyApplied.isEmpty && topologyExpired.isEmpty && gatewayMessages.isEmpty && reads.isEmpty
            && snapshotWork.isEmpty && releases.isEmpty && events.isEmpty
            && metadataAnswers.isEmpty && metadataInquiries.isEmpty && serviceOutputs.isEmpty
    }
}

/// One step from a state of the topology to a newer one.
package enum TopologyStep: Sendable {
    /// A committed entry of the topology group.
    case entry(Entry)
    /// A snapshot took the place of the state.
    case replaced(by: Topology)
}

/// A leadership that ended.
package struct LostLeader: Hashable, Sendable {
    /// Who led.
    package let node: NodeID
    /// Whether that node is heard: then it stepped down.
    package let isUp: Bool
    /// How long nobody led.
    package let gap: Interval

    package init(node: NodeID, isUp: Bool, gap: Interval) {
        self.node = node
        self.isUp = isUp
        self.gap = gap
    }
}

/// Something an operator wants to see.
package enum ShardEvent: Equatable, Sendable {
    /// With the one before it, if this node knew one.
    case becameLeader(GroupID, Term, after: LostLeader?)
    case steppedDown(GroupID, Term)
    case malformedMessage(from: NodeID, String)
    /// A peer is on a store in whose place another has come.
    case foreignStore(node: NodeID, store: StoreID)
    /// A node lost its data directory; the cluster knows it with another from now on.
    case storeReplaced(node: NodeID, by: StoreID)
    /// A node was started again and lacks what it had acknowledged.
    case wentBack(node: NodeID, store: StoreID)
    /// All nodes have confirmed that this node's copied data directory is up to date.
    case copyVerified
    /// This node and a peer have appended entries on different branches of a restored data directory.
    case historiesDiverged(from: NodeID)
    /// The peer's branch has a majority, so this node has to set its data aside.
    case historyAbandoned(for: NodeID)
    /// The metadata take no requests of this process: they know a later one of the node.
    case outrun(by: Incarnation)
    /// Groups that lost their majority wait until these nodes are heard, or named as lost.
    case awaitsSurvivors([NodeID])
    /// Another configuration of the group's members is in force, from the entry at this index on.
    case membersChanged(GroupID, LogIndex)
    /// All nodes know the features up to this level, and they are there.
    case featureLevelRaised(FeatureLevel)
    /// This node lost its data directory and has everything again.
    case rejoined(queues: Int, after: Interval)
    case replicaCreated(GroupID)
    case replicaRemoved(GroupID)
    case readFailed(GroupID, String)
    case violation(GroupID, RaftViolation)
    /// An entry's bytes on this disk are not the entry's; other members are asked.
    case entryDamaged(GroupID, LogIndex, at: EntryLocation?)
    /// A record that is no entry is damaged on this disk; it is written again.
    case recordDamaged(DamagedRecord)
    case entryRepaired(GroupID, LogIndex)
    /// See `MachineHost.report`.
    case machineReport(GroupID, String, isFault: Bool)
    case snapshotTaken(GroupID, LogIndex)
    case snapshotInstalled(GroupID, LogIndex, from: NodeID)
    /// A snapshot that a leader sent is not one.
    case snapshotRefused(GroupID, from: NodeID, String)
    /// The state is larger than a snapshot may be: the group's log cannot be compacted, and no follower be sent it.
    case snapshotTooLarge(GroupID)
    /// The snapshot on this node's disk cannot be read.
    case snapshotUnreadable(GroupID, String)
}

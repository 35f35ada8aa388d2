package import LogStore
package import NodeTypes
package import Primitives
package import Raft
package import Topology

package struct ReadRequest: Sendable {
    package let id: UInt64
    package let locations: [EntryLocation]
    /// If set, `locations` is empty, and the result goes to `EntryLoader.bodiesRead`.
    package var bodies: BodyRead?

    /// The memory to reserve for the result.
    package var byteCount: Int { bodies?.byteLimit ?? locations.byteCount }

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

/// The work that a shard returns at the end of a tick, for the caller to perform.
package struct ShardOutput: Sendable {
    /// Records to append to the node log, in order.
    package var records: [LogRecord] = []
    /// The ID with which the node log reports that `records` are durable; 0 if there are none.
    package var ticket: UInt64 = 0
    /// Payloads for peers; those of one peer are in order.
    package var payloads: [(to: NodeID, payload: Bytes)] = []
    package var leaderChanges: [(group: GroupID, leader: NodeID?, term: Term)] = []
    /// The votes of this node's replicas, including those for themselves.
    package var votes: [(group: GroupID, candidate: NodeID, term: Term)] = []
    /// The results of the metadata commands that the local replica applied.
    package var topologyApplied: [TopologyApplied] = []
    /// The new versions of the metadata, for the workers and the event loops.
    package var topologySteps: [TopologyStep] = []
    /// The sequence numbers of this node's metadata requests that timed out.
    package var topologyExpired: [UInt64] = []
    /// The results of checks that the metadata is up to date. `isConfirmed` is false after a timeout.
    package var metadataAnswers: [(requestID: UInt64, isConfirmed: Bool)] = []
    /// Requests from peers that wait for a metadata index which this node has now applied. Answer each with
    /// `MetadataQueries.answer`.
    package var metadataSyncRequests: [MetadataSyncRequest] = []
    /// Messages for the client-facing layer (gateway) of one of this node's event loops.
    package var gatewayMessages: [(from: NodeID, to: UInt16, payload: Bytes)] = []
    /// Entries to read back; each is answered by `Shard.readCompleted`.
    package var reads: [ReadRequest] = []
    /// Snapshot states to encode or decode; each is answered by `SnapshotJobs.finished`.
    package var snapshotWork: [SnapshotWork] = []
    /// Space in the node log's segments whose entries are no longer needed.
    package var releases: [SegmentRelease] = []
    package var events: [ShardEvent] = []
    /// The number of the worker shard that produced this output; zero for the main shard.
    package var shard = 0
    /// The output of a worker shard's state machines for the main loop; see `MachineService.takeWorkerOutput`.
    package var serviceOutputs: [any Sendable] = []

    package init() {}

    package var isEmpty: Bool {
        records.isEmpty && payloads.isEmpty && leaderChanges.isEmpty && votes.isEmpty
            && topologyApplied.isEmpty && topologyExpired.isEmpty && gatewayMessages.isEmpty && reads.isEmpty
            && snapshotWork.isEmpty && releases.isEmpty && events.isEmpty
            && metadataAnswers.isEmpty && metadataSyncRequests.isEmpty && serviceOutputs.isEmpty
    }
}

package struct LostLeader: Hashable, Sendable {
    package let node: NodeID
    /// Whether the previous leader is still up, which means that it stepped down.
    package let isUp: Bool
    /// How long the group had no leader.
    package let gap: Interval

    package init(node: NodeID, isUp: Bool, gap: Interval) {
        self.node = node
        self.isUp = isUp
        self.gap = gap
    }
}

package enum ShardEvent: Equatable, Sendable {
    /// This node became the group's leader. `after` is the previous leader, if this node knew one.
    case becameLeader(GroupID, Term, after: LostLeader?)
    case steppedDown(GroupID, Term)
    case malformedMessage(from: NodeID, String)
    /// A peer uses a data directory that has been replaced.
    case foreignDirectory(node: NodeID, directoryID: DirectoryID)
    /// A node lost its data directory, and the cluster has registered a replacement.
    case directoryReplaced(node: NodeID, by: DirectoryID)
    /// A node restarted on a rolled-back data directory, and lacks data that it had acknowledged.
    case wentBack(node: NodeID, directoryID: DirectoryID)
    /// This node has stopped waiting for confirmation that its data directory is up to date.
    case directoryVerified(by: DirectoryTrust.Evidence)
    /// This node's data directory has turned out to be an older copy.
    case rollbackProved
    case healing(HealingEvent)
    /// The logs of this node and a peer have diverged after a data directory was restored from an older copy.
    case historiesDiverged(from: NodeID)
    /// A forced recovery has started this epoch, and these nodes took part in it.
    case epochEntered(UInt16, initialMembers: [NodeID])
    /// A connected peer took no part in the forced recovery.
    case leftOutOfEpoch(node: NodeID, directoryID: DirectoryID)
    /// The recovered metadata has no queue for this replica, whose log ended at this index.
    case orphanRemoved(GroupID, LogIndex)
    /// This node has diverged from a peer that has a majority, so it must set its data aside and replicate it again.
    case historyAbandoned(for: NodeID)
    /// The metadata group rejects this process's requests, because it has recorded a higher start number for the node.
    case staleIncarnation(by: Incarnation)
    /// Groups that lost their majority wait until these nodes report their last log entries or are declared lost.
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
    /// A state machine's message for the server log.
    case machineReport(GroupID, String, isFault: Bool)
    /// A state machine needs the space of a prepared log segment to compact its own files.
    case segmentWanted
    case snapshotTaken(GroupID, LogIndex)
    case snapshotInstalled(GroupID, LogIndex, from: NodeID)
    /// A snapshot from a leader could not be decoded.
    case snapshotRefused(GroupID, from: NodeID, String)
    /// The state exceeds the snapshot size limit, so the group can neither compact its log nor send a snapshot.
    case snapshotTooLarge(GroupID)
    /// The snapshot on this node's disk cannot be read.
    case snapshotUnreadable(GroupID, String)
}

package import Primitives

/// The current snapshot of a group's state machine.
package struct RecoveredSnapshot: Sendable {
    /// The index of the last Raft entry that the snapshot includes.
    package var index: LogIndex
    package var term: Term
    /// The serialized state, reassembled from its chunks.
    package var bytes: Bytes
    /// The entries up to the snapshot's index that the state machine still needs, as ascending, disjoint ranges.
    package var live: [ClosedRange<LogIndex>]
    /// Whether this snapshot or an earlier one came from a leader and replaced a local log that may conflict with it.
    package var replacesLog = false

    package init(index: LogIndex, term: Term, bytes: Bytes, live: [ClosedRange<LogIndex>]) {
        self.index = index
        self.term = term
        self.bytes = bytes
        self.live = live
    }
}

/// The persistent state of one Raft group, as recovered at startup.
package struct RecoveredGroup: Sendable {
    package var group: GroupID
    /// Highest term recorded; zero when there was none.
    package var term: Term
    package var vote: NodeID?
    /// The encoded parameters with which the Raft group was created.
    package var created: Bytes?
    /// The newest configuration record; empty when it is damaged.
    package var configuration: Bytes?
    package var snapshot: RecoveredSnapshot?
    /// The entries up to the snapshot's index that the state machine still needs, sorted by index, with gaps.
    package var retained: [EntryLocation] = []
    /// The ascending indices of entries that the snapshot references but recovery did not find. They are repaired by
    /// fetching them from a peer and writing them again.
    package var missing: [LogIndex] = []
    /// The contiguous entries that directly follow the snapshot. Without a snapshot they start at index 1, unless
    /// records were lost.
    package var entries: [EntryLocation]
    /// The ascending indices of entries whose bytes are damaged. Their terms, lengths and checksums are still known.
    /// They are repaired by fetching them from a peer and writing them again with the same index and term.
    package var damaged: [LogIndex]
    /// Whether the replica may vote. False if the disk may have lost its last vote, because it could then vote twice in
    /// a term. Also false if its log has a gap or its configuration record is damaged.
    package var mayVote: Bool
    /// Whether the replica may become leader: it may vote, and none of its entries is damaged or missing.
    package var mayLead: Bool
    /// If the replica's log has a gap or its configuration record is damaged, the highest Raft index that may be lost.
    /// Otherwise zero. Also zero if the node lost records that it cannot identify, because no bound is known then.
    package var lostThrough = LogIndex.zero
    /// The highest index of entries that recovery dropped because neither entry 1 nor a snapshot precedes them, or
    /// zero. Such entries are harmless if a snapshot transfer to an empty replica was interrupted. Otherwise the start
    /// of the log was lost.
    package var orphanedEntriesThrough = LogIndex.zero

    package init(
        group: GroupID, term: Term, vote: NodeID?, created: Bytes?, configuration: Bytes?, snapshot: RecoveredSnapshot?,
        retained: [EntryLocation] = [], missing: [LogIndex] = [], entries: [EntryLocation], damaged: [LogIndex] = [],
        mayVote: Bool = true, mayLead: Bool = true
    ) {
        self.group = group
        self.term = term
        self.vote = vote
        self.created = created
        self.configuration = configuration
        self.snapshot = snapshot
        self.retained = retained
        self.missing = missing
        self.entries = entries
        self.damaged = damaged
        self.mayVote = mayVote
        self.mayLead = mayLead
    }

    /// The index of the last entry, or of the snapshot if no entry follows it. Zero if there is neither.
    package var lastIndex: LogIndex { entries.last?.index ?? snapshot?.index ?? .zero }
}

package struct RecoveredDirectory: Sendable {
    package var directoryID: DirectoryID
    /// The node's start counter for this run. It is already durable.
    package var incarnation: Incarnation
    /// The start counter of the previous run; zero for a new data directory.
    package var previousIncarnation = Incarnation(0)
    /// The sequence number of the last log frame (batch of records) found, or zero if the log is empty.
    package var lastFrame: UInt64 = 0
    /// Whether the log has never held a record. If so, the node has acknowledged nothing and may help form a cluster.
    package var isFresh: Bool
    /// Whether the node may vote. False if it lost records that it cannot identify: they could be any group's votes.
    package var mayVote: Bool
    /// The groups, sorted by ID.
    package var groups: [RecoveredGroup]
    /// The IDs of the removed groups, in ascending order.
    package var removedGroups: [GroupID]
    package var report: RecoveryReport

    package init(
        directoryID: DirectoryID, incarnation: Incarnation, isFresh: Bool, mayVote: Bool, groups: [RecoveredGroup],
        removedGroups: [GroupID], report: RecoveryReport = RecoveryReport()
    ) {
        self.directoryID = directoryID
        self.incarnation = incarnation
        self.isFresh = isFresh
        self.mayVote = mayVote
        self.groups = groups
        self.removedGroups = removedGroups
        self.report = report
    }
}

package struct RecoveryReport: Hashable, Sendable {
    /// The number of segments that hold data.
    package var segments = 0
    package var sealedSegments = 0
    /// The number of log frames (batches of records) found, intact or damaged.
    package var frames = 0
    /// The number of log records found. Each Raft entry counts as one.
    package var records = 0
    package var bytesRead = 0
    /// Bytes of a torn tail: written, but never acknowledged.
    package var tornBytes = 0
    /// The number of records whose payload is damaged, but whose group and index are still known.
    package var damagedRecords = 0
    /// The number of log frames so damaged that it is unknown which records they held.
    package var lostFrames = 0
    /// The number of log frames whose table of contents was recovered from its backup copy in the next frame.
    package var restoredDirectories = 0
    /// The number of sealed segments that were scanned in full because their footer is damaged.
    package var damagedFooters = 0
    /// Reads that failed on every attempt.
    package var readErrors = 0
    /// Whether the log ends with the marker of a clean shutdown.
    package var cleanStop = false

    package init() {}
}

package struct OpeningProgress: Hashable, Sendable {
    /// The number of segments that recovery has read so far.
    package var segments: Int
    /// The total number of segments.
    package var of: Int
    package var bytesRead: Int
}

package import Primitives

/// The current snapshot of a group's state machine.
package struct RecoveredSnapshot: Sendable {
    /// The last entry that it includes.
    package var index: LogIndex
    package var term: Term
    /// The serialized state, reassembled from its chunks.
    package var bytes: Bytes
    /// The entries up to `index` that the state refers to: ascending, disjoint.
    package var live: [ClosedRange<LogIndex>]
    /// See `SnapshotMark.replacesLog`.
    package var replacesLog = false

    package init(index: LogIndex, term: Term, bytes: Bytes, live: [ClosedRange<LogIndex>]) {
        self.index = index
        self.term = term
        self.bytes = bytes
        self.live = live
    }
}

/// What the log of one group held when the store was opened.
package struct RecoveredGroup: Sendable {
    package var group: GroupID
    /// Highest term recorded; zero when there was none.
    package var term: Term
    /// The vote cast in `term`.
    package var vote: NodeID?
    /// The parameters of the newest `groupCreated` record.
    package var created: Bytes?
    /// The newest configuration record; empty when it is damaged.
    package var configuration: Bytes?
    package var snapshot: RecoveredSnapshot?
    /// The entries up to the snapshot's index that its state refers to, ascending by index, with gaps.
    package var retained: [EntryLocation] = []
    /// The ascending indices of entries that the snapshot references but recovery did not find. They are repaired by
    /// fetching them from a peer and staging them again.
    package var missing: [LogIndex] = []
    /// The contiguous entries that directly follow the snapshot. Without a snapshot they start at index 1, unless
    /// records were lost.
    package var entries: [EntryLocation]
    /// The ascending indices of damaged entries. Their term, length and checksum in `entries` or `retained` are
    /// correct. They are repaired by fetching them from a peer and staging them with the same index and term.
    package var damaged: [LogIndex]
    /// False if unidentified records may have been lost, because the replica could then vote twice in a term. Also
    /// false if the log has a gap or the configuration record is damaged.
    package var mayVote: Bool
    /// False as long as entries are damaged or records may be missing.
    package var mayLead: Bool
    /// If `mayVote` is false only because of a gap or a damaged configuration record, an upper bound on the indices
    /// that the log has ever held. Zero otherwise.
    package var lostThrough = LogIndex.zero
    /// The highest index of entries that were dropped because neither entry 1 nor a snapshot was found, or zero. An
    /// abandoned snapshot transfer to an empty log leaves such entries. If the caller knows of no transfer, they are
    /// the remains of the log.
    package var strayThrough = LogIndex.zero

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

/// What `NodeLog.open` found.
package struct RecoveredStore: Sendable {
    package var storeID: StoreID
    /// The number of this start, already durable.
    package var incarnation: Incarnation
    /// The number of the start before this one; zero for a new store.
    package var previousIncarnation = Incarnation(0)
    /// The number of the last frame found, or zero if there is none.
    package var lastFrame: UInt64 = 0
    /// Whether no record was ever durable here. If so, the node has acknowledged nothing and may join a bootstrap.
    package var isFresh: Bool
    /// False if unidentified records may have been lost. This also applies to groups that are not in `groups`.
    package var mayVote: Bool
    /// The groups, ascending by id.
    package var groups: [RecoveredGroup]
    /// Groups that were removed, ascending by id.
    package var removedGroups: [GroupID]
    package var report: RecoveryReport

    package init(
        storeID: StoreID, incarnation: Incarnation, isFresh: Bool, mayVote: Bool, groups: [RecoveredGroup],
        removedGroups: [GroupID], report: RecoveryReport = RecoveryReport()
    ) {
        self.storeID = storeID
        self.incarnation = incarnation
        self.isFresh = isFresh
        self.mayVote = mayVote
        self.groups = groups
        self.removedGroups = removedGroups
        self.report = report
    }
}

/// Recovery statistics, for logging and metrics.
package struct RecoveryReport: Hashable, Sendable {
    /// Segments that hold frames.
    package var segments = 0
    /// Segments of which only the footer was read.
    package var sealedSegments = 0
    /// Frames found, intact or damaged.
    package var frames = 0
    /// Records in those frames, counting each entry separately.
    package var records = 0
    package var bytesRead = 0
    /// Bytes of a torn tail: written, but never acknowledged.
    package var tornBytes = 0
    /// Records that are damaged but could be identified from a frame directory.
    package var damagedRecords = 0
    /// Frames whose records could not be identified.
    package var lostFrames = 0
    /// Frames whose directory was taken from the copy in the next one.
    package var repeatedDirectories = 0
    /// Segments before the active one whose frames were scanned because their footer is damaged.
    package var damagedFooters = 0
    /// Reads that failed on every attempt.
    package var readErrors = 0
    /// Whether the last frame has the clean shutdown flag.
    package var cleanStop = false

    package init() {}
}

/// The progress of `NodeLog.open`.
package struct OpeningProgress: Hashable, Sendable {
    /// Segments read.
    package var segments: Int
    /// The total number of segments.
    package var of: Int
    package var bytesRead: Int
}

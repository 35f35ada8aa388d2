public import Primitives

/// A run of consecutive entries with the same term, from `first` to the start of the next run.
public struct TermRun: Hashable, Sendable {
    public var first: LogIndex
    public var term: Term

    public init(first: LogIndex, term: Term) {
        self.first = first
        self.term = term
    }
}

/// The durable state that recovery found for a group.
public struct RestoredLog: Sendable {
    /// The term and vote. The term is at least that of the last entry.
    public var hardState: HardState
    /// The first index of each term among the entries after `snapshotIndex`, ascending; empty without such entries.
    public var termRuns: [TermRun]
    /// The last entry on disk; `snapshotIndex` when there is none.
    public var lastIndex: LogIndex
    /// The last index that a snapshot covers; zero without a snapshot.
    public var snapshotIndex: LogIndex
    /// The term of the entry at `snapshotIndex`; zero without a snapshot.
    public var snapshotTerm: Term
    /// The configuration entries in index order: at least the last one that the snapshot covers, and all later ones.
    public var configurations: [IndexedConfiguration]
    /// False if durable records may have been lost, so that the hard state or the log's indices and terms are
    /// untrusted. The replica follows, but neither votes nor campaigns, and **no quorum counts its replies**.
    ///
    /// Not voting is not enough, because a forgotten vote is also a forgotten promise to reject earlier leaders.
    /// Suppose that n1 leads three nodes in term 1, and n2 votes for n3 in term 2, loses that record and restarts in
    /// term 1. It then stores and acknowledges an entry from n1. If n1 counted that, it would commit and confirm an
    /// entry that n3, the leader of term 2, lacks and will overwrite. Likewise, n2 could confirm a read on n1 that
    /// misses n3's commits. The replica therefore clears `AppendReply.mayVote`, and its replies only steer replication.
    ///
    /// The Log Matching property does not hold for such a log either. If a truncation and the entries after it are
    /// lost, old entries precede newer ones in a sequence that no leader had. The replica therefore rejects an append
    /// unless appends since the restart have verified every entry from the snapshot to its `prevIndex`.
    public var mayVote: Bool
    /// False if a crash interrupted a snapshot transfer. The log then mixes the leader's committed entries with the
    /// replica's own, so Log Matching may not hold. The replica does not campaign. It accepts an append only if appends
    /// since the restart have confirmed its log up to `prevIndex`, and those acknowledgements count. It still votes,
    /// comparing candidates with its last recovered entry. That is safe: terms still ascend, and the transfer cannot
    /// have removed a committed entry, because no committed entry or later leader conflicts with one.
    public var isLogVerified: Bool
    /// False while entries are damaged. The replica follows and votes by their indices and terms, but cannot campaign.
    public var mayLead: Bool
    /// Whether an earlier process may have requested votes in the next term before it persisted that term. The request
    /// may have described entries that the crash lost, and its grants can still arrive, so the replica skips that term.
    public var mayHaveCampaigned = false

    /// Creates the recovered state. The defaults describe a new group.
    public init(
        hardState: HardState = HardState(), termRuns: [TermRun] = [], lastIndex: LogIndex = .zero,
        snapshotIndex: LogIndex = .zero, snapshotTerm: Term = .zero,
        configurations: [IndexedConfiguration] = [], mayVote: Bool = true, isLogVerified: Bool = true,
        mayLead: Bool = true
    ) {
        self.hardState = hardState
        self.termRuns = termRuns
        self.lastIndex = lastIndex
        self.snapshotIndex = snapshotIndex
        self.snapshotTerm = snapshotTerm
        self.configurations = configurations
        self.mayVote = mayVote
        self.isLogVerified = isLogVerified
        self.mayLead = mayLead
    }
}

import Primitives
import Raft

/// An entry of the toy cluster. Value 0 is a no-op, and every other value is unique.
struct ToyEntry: Hashable {
    var term: Term
    var value: UInt64
    /// Set in a configuration entry.
    var configuration: RaftConfiguration?
}

extension [ToyEntry] {
    /// The configurations among the entries, the first of which is at `index`.
    func configurations(from index: LogIndex) -> [IndexedConfiguration] {
        enumerated().compactMap { offset, entry in
            entry.configuration.map { IndexedConfiguration(index: index + UInt64(offset), configuration: $0) }
        }
    }
}

/// A snapshot: the state machine of the toy cluster is the list of what it has applied.
struct ToySnapshot: Hashable {
    /// Everything up to the snapshot's index.
    var entries: [ToyEntry]

    var index: LogIndex { LogIndex(UInt64(entries.count)) }
    /// The last configuration entry, or nil if the initial configuration still applies.
    var configuration: IndexedConfiguration? { entries.configurations(from: LogIndex(1)).last }
    var term: Term { entries.last?.term ?? .zero }
}

/// A snapshot under way from a leader, or being installed.
struct SnapshotEnvelope: Hashable {
    var from: NodeID
    var to: NodeID
    var leaderTerm: Term
    var snapshot: ToySnapshot
}

/// The disk write of one `RaftReady`, or the record that makes a snapshot current.
struct DiskWrite {
    var hardState: HardState?
    var truncateFrom: LogIndex?
    var first: LogIndex?
    var entries: [ToyEntry] = []
    /// The messages to send once the write is durable.
    var messages: [RaftOutgoing] = []
    /// A snapshot that becomes current.
    var snapshot: ToySnapshot?
    /// Where that snapshot came from; nil for the node's own.
    var received: SnapshotEnvelope?
}

/// What a disk holds once it is synced.
struct ToyDisk {
    var hardState = HardState()
    /// The entry at index i is at i - 1. Those up to `snapshotIndex` are the snapshot's.
    var log: [ToyEntry] = []
    var snapshotIndex = LogIndex.zero

    func holds(_ entry: ToyEntry, at index: LogIndex) -> Bool {
        index.rawValue >= 1 && index.rawValue <= UInt64(log.count) && log[Int(index.rawValue) - 1] == entry
    }

    /// The current snapshot.
    var snapshot: ToySnapshot { ToySnapshot(entries: Array(log.prefix(Int(snapshotIndex.rawValue)))) }

    mutating func apply(_ write: DiskWrite) {
        if let hardState = write.hardState { self.hardState = hardState }
        if let from = write.truncateFrom, from.rawValue <= UInt64(log.count) {
            log.removeSubrange((Int(from.rawValue) - 1)...)
        }
        if let snapshot = write.snapshot, snapshot.index > snapshotIndex {
            log = snapshot.entries + log.dropFirst(snapshot.entries.count)
            snapshotIndex = snapshot.index
        }
        if let first = write.first {
            precondition(first.rawValue == UInt64(log.count) + 1, "a gap on disk")
            precondition(first > snapshotIndex, "an entry that the snapshot covers")
            log += write.entries
        }
    }

    var restored: RestoredLog {
        var runs: [TermRun] = []
        for (position, entry) in log.enumerated().dropFirst(Int(snapshotIndex.rawValue))
        where runs.last?.term != entry.term {
            runs.append(TermRun(first: LogIndex(UInt64(position) + 1), term: entry.term))
        }
        return RestoredLog(
            hardState: hardState, termRuns: runs, lastIndex: LogIndex(UInt64(log.count)),
            snapshotIndex: snapshotIndex, snapshotTerm: snapshot.term,
            configurations: log.configurations(from: LogIndex(1)))
    }
}

/// One node: the core, the entries in memory, a disk with unfinished writes.
struct ToyReplica {
    var core: RaftCore
    /// The configuration that applies before any configuration entry, as far as this replica knows it.
    var initialConfiguration: RaftConfiguration
    /// The entry at index i is at i - 1. Those up to the core's base stand for the state machine.
    var log: [ToyEntry]
    var disk: ToyDisk
    var writes: [DiskWrite] = []
    var isUp = true
    /// The last commit index that a `RaftReady` reported.
    var knownCommit: LogIndex
    /// Whether a received snapshot is being written. The core gets no appends during that time.
    var isInstalling: Bool { writes.contains { $0.received != nil } }

    init(
        id: NodeID, group: GroupID, initialConfiguration: RaftConfiguration, disk: ToyDisk, mayVote: Bool = true,
        isLogVerified: Bool = true, mayLead: Bool = true, hasRun: Bool = false
    ) {
        var restored = disk.restored
        restored.mayHaveCampaigned = hasRun
        restored.mayVote = mayVote
        restored.isLogVerified = isLogVerified
        restored.mayLead = mayLead
        core = RaftCore(id: id, group: group, configuration: initialConfiguration, restored: restored)
        self.initialConfiguration = initialConfiguration
        log = disk.log
        knownCommit = disk.snapshotIndex
        self.disk = disk
    }
}

/// A message under way, with the entries whose bytes the caller of the core would attach.
struct Envelope {
    var from: NodeID
    var to: NodeID
    var message: RaftMessage
    var entries: [ToyEntry] = []

    /// The configurations among the entries.
    var configurations: [IndexedConfiguration] {
        guard case .append(let append) = message else { return [] }
        return entries.configurations(from: append.prevIndex.next)
    }
}

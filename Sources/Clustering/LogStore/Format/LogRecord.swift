package import Primitives

/// A record of one Raft group in the write-ahead log that all groups on a node share.
package enum LogRecord: Sendable {
    /// An entry of the group's Raft log. Entries are written in index order. A second entry with the same index and
    /// term is a repaired copy.
    case entry(Entry)
    /// The term and vote. Recovery keeps the highest term and, within it, prefers a vote to none. Node IDs start at 1.
    case hardState(group: GroupID, term: Term, vote: NodeID?)
    /// The Raft group's configuration, which the log does not decode. Recovery uses the newest such record.
    case configuration(group: GroupID, Bytes)
    case truncate(group: GroupID, from: LogIndex)
    /// The creation of a Raft group, with parameters that the log does not decode. Recovery uses the newest record.
    case groupCreated(group: GroupID, Bytes)
    /// Marks a Raft group as deleted, which invalidates all its earlier records. `at` is the index, in the cluster
    /// metadata's log, of the entry or snapshot that deleted it. Metadata snapshots from `at` on imply the deletion.
    case groupRemoved(group: GroupID, at: LogIndex)
    /// A part of a snapshot. Recovery ignores it unless a `snapshotCurrent` record commits the snapshot.
    case snapshotChunk(SnapshotChunk)
    /// Commits a snapshot whose chunks were written before this record. Earlier snapshots become obsolete.
    case snapshotCurrent(SnapshotCommit)
}

/// A log record's type code. The values are part of the on-disk format and must not change.
enum RecordKind: UInt8, Sendable {
    case entries = 1
    case hardState = 2
    case configuration = 3
    case truncate = 4
    /// A part of a state machine's snapshot; index and term are the snapshot's.
    case snapshotChunk = 5
    /// Commits a snapshot: all of its chunks have been written, and it replaces earlier snapshots.
    case snapshotCurrent = 6
    case groupCreated = 7
    case groupRemoved = 8
}

extension LogRecord {
    package var group: GroupID {
        switch self {
        case .entry(let entry): entry.group
        case .hardState(let group, _, _), .configuration(let group, _), .truncate(let group, _),
            .groupCreated(let group, _), .groupRemoved(let group, _):
            group
        case .snapshotChunk(let chunk): chunk.group
        case .snapshotCurrent(let mark): mark.group
        }
    }

    /// The size of the record's data in bytes, excluding its item in the log frame's table of contents.
    var payloadLength: Int {
        switch self {
        case .entry(let entry): entry.bytes.count
        case .configuration(_, let bytes), .groupCreated(_, let bytes): bytes.count
        case .hardState, .truncate, .groupRemoved: 0
        case .snapshotChunk(let chunk): SnapshotChunk.headSize + chunk.bytes.count
        case .snapshotCurrent(let mark): mark.payload.count
        }
    }
}

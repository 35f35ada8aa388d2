import Primitives

/// What compaction tracks about a control record: any log record that is not a Raft entry, such as a vote.
struct ControlRecord: Sendable {
    var sequence: UInt64
    var group: GroupID
    var index: UInt64
    var term: Term
    var length: Int
    /// For a snapshot chunk, its byte offset in the snapshot.
    var chunkOffset = 0
    /// The segment to which the record was last written; 0 until the record is durable.
    var segment: UInt32 = 0
    var kind: RecordKind

    init(_ kind: RecordKind, _ sequence: UInt64, _ group: GroupID, index: UInt64 = 0, term: Term = .zero) {
        self.kind = kind
        self.sequence = sequence
        self.group = group
        self.index = index
        self.term = term
        length = 0
    }
}

/// Tracks which control records (log records other than Raft entries) compaction must keep, and where they are.
///
/// Each group's newest hard state, configuration and creation record are live, as is its current snapshot.
///
/// A log truncation or group removal is a tombstone for older records. It stays live while any segment up to its
/// `bound` exists, because such a segment may hold a record that it deletes. The bound is the segment to which the
/// tombstone was first written or, if compaction was copying records, the segment that received the copies. After
/// recovery, it is the highest segment that holds the tombstone or an older record of its group.
///
/// A group's removal record also stays live until a snapshot of the cluster metadata includes the removal. Until then,
/// a restart replays the command that created the group. A snapshot's commit record deletes entries too, but only the
/// newest such record is needed, because an obsolete entry never becomes live again.
struct ControlRecordTracker: Sendable {
    fileprivate struct Group: Sendable {
        /// Whichever exist of the hard state, configuration, creation record and current snapshot's commit record.
        var latestRecords: [ControlRecord] = []
        var chunks: [ControlRecord] = []
        /// The chunks of unfinished snapshots, in write order. May also hold the commit record of a damaged snapshot.
        var pendingSnapshotRecords: [ControlRecord] = []
    }

    private struct Tombstone: Sendable {
        var record: ControlRecord
        var bound: UInt32
        /// Whether this record removes a Raft group that a restart would otherwise create again by replaying the
        /// cluster metadata's log. Cleared once a metadata snapshot includes the removal.
        var awaitsMetadataSnapshot: Bool

        func isNeeded(lowest: UInt32) -> Bool { awaitsMetadataSnapshot || lowest <= bound }
    }

    private var groups: [GroupID: Group] = [:]
    /// The log truncation and group removal records that must be kept, in write order.
    private var tombstones: [Tombstone] = []
    /// The Raft groups that have at least one tombstone (a truncation or removal record).
    private var groupsWithTombstones: Set<GroupID> = []

    /// Counts a durable record as live data in its segment, and the records that it supersedes as garbage.
    /// - Parameter bound: For a truncation or group removal, the last segment that may hold the deleted records.
    ///   The default is the segment of `record`.
    mutating func add(_ record: ControlRecord, bound: UInt32? = nil, accounts: inout SegmentUsageTable) {
        invariant(record.segment != 0, "a control record is counted only once it is durable")
        switch record.kind {
        case .entries: return
        case .hardState:
            if let old = groups[record.group]?.latestRecord(.hardState) {
                guard record.term > old.term || (record.term == old.term && old.index == 0 && record.index != 0) else {
                    return
                }
                countAsGarbage(old, &accounts)
            }
            groups[record.group, default: Group()].replace(record)
        case .configuration, .groupCreated:
            countAsGarbage(groups[record.group]?.latestRecord(record.kind), &accounts)
            groups[record.group, default: Group()].replace(record)
        case .snapshotChunk: addChunk(record, &accounts)
        case .snapshotCurrent: addCommitRecord(record, &accounts)
        case .truncate, .groupRemoved:
            let isRemoval = record.kind == .groupRemoved
            if isRemoval { removeGroup(record.group, &accounts) }
            invariant(
                (tombstones.last?.record.sequence ?? 0) <= record.sequence,
                "tombstones are in sequence order, for binary search")
            groupsWithTombstones.insert(record.group)
            tombstones.append(
                Tombstone(record: record, bound: bound ?? record.segment, awaitsMetadataSnapshot: isRemoval))
        }
        accounts.add(record.segment, bytes: record.length)
    }

    private mutating func addChunk(_ record: ControlRecord, _ accounts: inout SegmentUsageTable) {
        var group = groups[record.group] ?? Group()
        if record.chunkOffset == 0 {
            // A chunk at offset 0 means that the snapshot is being written again, so drop its earlier chunks.
            for chunk in group.pendingSnapshotRecords where chunk.isSameSnapshot(as: record) {
                countAsGarbage(chunk, &accounts)
            }
            group.pendingSnapshotRecords.removeAll { $0.isSameSnapshot(as: record) }
        }
        group.pendingSnapshotRecords.append(record)
        groups[record.group] = group
    }

    /// Keeps a damaged snapshot's commit record until the next snapshot, so that a restart sees that one was lost.
    mutating func keep(_ mark: ControlRecord, accounts: inout SegmentUsageTable) {
        groups[mark.group, default: Group()].pendingSnapshotRecords.append(mark)
        accounts.add(mark.segment, bytes: mark.length)
    }

    private mutating func addCommitRecord(_ record: ControlRecord, _ accounts: inout SegmentUsageTable) {
        var group = groups[record.group] ?? Group()
        countAsGarbage(group.mark, &accounts)
        // If only a snapshot's commit record was written again, keep the chunks that the snapshot already has.
        let isRepeated = group.mark?.isSameSnapshot(as: record) == true
        let new = group.pendingSnapshotRecords.filter { $0.kind == .snapshotChunk && $0.isSameSnapshot(as: record) }
        if !isRepeated || !new.isEmpty {
            for chunk in group.chunks { countAsGarbage(chunk, &accounts) }
            group.chunks = new
        }
        for old in group.pendingSnapshotRecords where old.index <= record.index {
            if !old.isSameSnapshot(as: record) || old.kind == .snapshotCurrent { countAsGarbage(old, &accounts) }
        }
        group.pendingSnapshotRecords.removeAll { $0.index <= record.index }
        group.replace(record)
        groups[record.group] = group
        guard record.group == .topology else { return }
        for position in tombstones.indices where tombstones[position].record.index <= record.index {
            tombstones[position].awaitsMetadataSnapshot = false
        }
    }

    private mutating func removeGroup(_ id: GroupID, _ accounts: inout SegmentUsageTable) {
        if let group = groups.removeValue(forKey: id) {
            for record in group.all { countAsGarbage(record, &accounts) }
        }
        // Few groups have truncation or removal records. Skip the search for the rest, to keep mass deletion fast.
        guard groupsWithTombstones.contains(id) else { return }
        for tombstone in tombstones where tombstone.record.group == id { countAsGarbage(tombstone.record, &accounts) }
        tombstones.removeAll { $0.record.group == id }
    }

    private func countAsGarbage(_ record: ControlRecord?, _ accounts: inout SegmentUsageTable) {
        guard let record else { return }
        accounts.release(SegmentRelease(segment: record.segment, bytes: record.length, count: 1))
    }

    // MARK: Reclamation

    /// Whether compaction must copy this record out of `segment` before deleting that segment.
    func isNeeded(_ item: LocatedRecord, in segment: UInt32, lowestOther: UInt32?) -> Bool {
        if item.kind.isTombstone {
            guard let position = tombstone(item.sequence), tombstones[position].record.segment == segment else {
                return false
            }
            return lowestOther.map { tombstones[position].isNeeded(lowest: $0) } ?? false
        }
        return find(item)?.segment == segment
    }

    /// Updates a record's location after compaction has copied it to `segment`, unless it has become obsolete.
    mutating func relocated(_ item: LocatedRecord, to segment: UInt32, accounts: inout SegmentUsageTable) {
        if item.kind.isTombstone {
            guard let position = tombstone(item.sequence) else { return }
            move(&tombstones[position].record, to: segment, &accounts)
            return
        }
        guard var group = groups[item.group] else { return }
        for path in Group.recordLists {
            guard let position = group[keyPath: path].firstIndex(where: { $0.sequence == item.sequence }) else {
                continue
            }
            move(&group[keyPath: path][position], to: segment, &accounts)
        }
        groups[item.group] = group
    }

    /// Keeps recent tombstones (truncations and group removals) for as long as `segment` exists. Compaction chose
    /// records to copy when the log was at `selectionSegment`, and wrote them to `segment`. A tombstone written between
    /// those two steps may delete the copied records, so it must outlast the copies.
    mutating func extendTombstonesForCopies(in segment: UInt32, selectionSegment: UInt32) {
        guard segment > selectionSegment else { return }
        for position in tombstones.indices where tombstones[position].bound >= selectionSegment {
            tombstones[position].bound = max(tombstones[position].bound, segment)
        }
    }

    /// Drops the tombstones whose deleted records are no longer on disk. `lowest` is the oldest remaining segment.
    mutating func prune(lowest: UInt32, accounts: inout SegmentUsageTable) {
        for tombstone in tombstones where !tombstone.isNeeded(lowest: lowest) {
            countAsGarbage(tombstone.record, &accounts)
        }
        let count = tombstones.count
        tombstones.removeAll { !$0.isNeeded(lowest: lowest) }
        if tombstones.count < count { groupsWithTombstones = Set(tombstones.map(\.record.group)) }
    }

    private func move(_ record: inout ControlRecord, to segment: UInt32, _ accounts: inout SegmentUsageTable) {
        countAsGarbage(record, &accounts)
        record.segment = segment
        accounts.add(segment, bytes: record.length)
    }

    private func find(_ item: LocatedRecord) -> ControlRecord? {
        guard let group = groups[item.group] else { return nil }
        switch item.kind {
        case .hardState, .configuration, .groupCreated:
            return group.latestRecord(item.kind).flatMap { $0.sequence == item.sequence ? $0 : nil }
        case .snapshotCurrent, .snapshotChunk:
            if let mark = group.mark, mark.sequence == item.sequence { return mark }
            return group.chunks.first { $0.sequence == item.sequence }
                ?? group.pendingSnapshotRecords.first { $0.sequence == item.sequence }
        case .entries, .truncate, .groupRemoved: return nil
        }
    }

    private func tombstone(_ sequence: UInt64) -> Int? {
        let found = tombstones.partitioningIndex { $0.record.sequence >= sequence }
        return found < tombstones.count && tombstones[found].record.sequence == sequence ? found : nil
    }
}

extension ControlRecordTracker.Group {
    static var recordLists: [WritableKeyPath<Self, [ControlRecord]>] {
        [\.latestRecords, \.chunks, \.pendingSnapshotRecords]
    }

    var all: [ControlRecord] { latestRecords + chunks + pendingSnapshotRecords }
    var mark: ControlRecord? { latestRecord(.snapshotCurrent) }

    func latestRecord(_ kind: RecordKind) -> ControlRecord? { latestRecords.first { $0.kind == kind } }

    mutating func replace(_ record: ControlRecord) {
        latestRecords.removeAll { $0.kind == record.kind }
        latestRecords.append(record)
    }
}

extension ControlRecord {
    func isSameSnapshot(as other: ControlRecord) -> Bool { index == other.index && term == other.term }
}

extension RecordKind {
    /// Whether this kind of record deletes older records, and so must be kept while any segment may hold them.
    var isTombstone: Bool { self == .truncate || self == .groupRemoved }
}

import Primitives

/// The metadata that reclamation keeps for a record other than an entry.
struct ControlRecord: Sendable {
    var kind: RecordKind
    var sequence: UInt64
    var group: GroupID
    var index: UInt64
    var term: Term
    var length: Int
    /// For a snapshot chunk, its byte offset in the snapshot.
    var chunkOffset = 0
    /// The segment that holds the newest copy; 0 until the record is durable.
    var segment: UInt32 = 0

    init(_ kind: RecordKind, _ sequence: UInt64, _ group: GroupID, index: UInt64 = 0, term: Term = .zero) {
        self.kind = kind
        self.sequence = sequence
        self.group = group
        self.index = index
        self.term = term
        length = 0
    }
}

/// Tracks which control records are live and which segments hold them.
///
/// Each group's newest hard state, configuration and creation record are live, as is its current snapshot.
///
/// A truncation or removal *suppresses* older records. It stays live while any segment up to its *bound* exists,
/// because such a segment may hold a suppressed record. The bound is the segment to which the suppressor was first
/// written or, if a relocation was in progress, the segment that received the copies. After recovery, it is the highest
/// segment that holds the suppressor or an older record of its group.
///
/// A removal also stays live until a metadata snapshot covers it, because until then a restart replays the command that
/// created the group. A snapshot mark suppresses records too, but the next mark supersedes it, because a dead entry
/// never becomes live again.
struct ControlLedger: Sendable {
    fileprivate struct Group: Sendable {
        var hardState: ControlRecord?
        var configuration: ControlRecord?
        var created: ControlRecord?
        var mark: ControlRecord?
        /// The chunks of the current snapshot.
        var chunks: [ControlRecord] = []
        /// The records of incomplete snapshots: chunks that have no mark yet, in sequence number order, and the mark of
        /// a damaged snapshot.
        var pending: [ControlRecord] = []
    }

    private struct Tombstone: Sendable {
        var record: ControlRecord
        var bound: UInt32
        /// A removal that no snapshot of the cluster's metadata covers.
        var isReplayed: Bool

        func isNeeded(lowest: UInt32) -> Bool { isReplayed || lowest <= bound }
    }

    private var groups: [GroupID: Group] = [:]
    /// Ascending by sequence number.
    private var tombstones: [Tombstone] = []
    /// The groups of `tombstones`.
    private var suppressed: Set<GroupID> = []

    /// Adds a durable record to `accounts` and releases the records that it supersedes.
    /// - Parameter bound: a suppressor's bound, if it differs from the record's own segment.
    mutating func add(_ record: ControlRecord, bound: UInt32? = nil, accounts: inout SegmentAccounts) {
        switch record.kind {
        case .entries: return
        case .hardState:
            if let old = groups[record.group]?.hardState {
                guard record.term > old.term || (record.term == old.term && old.index == 0 && record.index != 0) else {
                    return
                }
                drop(old, &accounts)
            }
            groups[record.group, default: Group()].hardState = record
        case .configuration:
            drop(groups[record.group]?.configuration, &accounts)
            groups[record.group, default: Group()].configuration = record
        case .groupCreated:
            drop(groups[record.group]?.created, &accounts)
            groups[record.group, default: Group()].created = record
        case .snapshotChunk: addChunk(record, &accounts)
        case .snapshotCurrent: addMark(record, &accounts)
        case .truncate, .groupRemoved:
            let isRemoval = record.kind == .groupRemoved
            if isRemoval { removeGroup(record.group, &accounts) }
            suppressed.insert(record.group)
            tombstones.append(
                Tombstone(record: record, bound: bound ?? record.segment, isReplayed: isRemoval))
        }
        accounts.add(record.segment, bytes: record.length)
    }

    private mutating func addChunk(_ record: ControlRecord, _ accounts: inout SegmentAccounts) {
        var group = groups[record.group] ?? Group()
        if record.chunkOffset == 0 {
            // A chunk at offset 0 restarts the snapshot.
            for chunk in group.pending where chunk.isSameSnapshot(as: record) { drop(chunk, &accounts) }
            group.pending.removeAll { $0.isSameSnapshot(as: record) }
        }
        group.pending.append(record)
        groups[record.group] = group
    }

    /// Keeps the mark of a damaged snapshot until a new mark replaces it. Recovery needs it to detect the loss.
    mutating func keep(_ mark: ControlRecord, accounts: inout SegmentAccounts) {
        groups[mark.group, default: Group()].pending.append(mark)
        accounts.add(mark.segment, bytes: mark.length)
    }

    private mutating func addMark(_ record: ControlRecord, _ accounts: inout SegmentAccounts) {
        var group = groups[record.group] ?? Group()
        drop(group.mark, &accounts)
        // A repeated mark for the same snapshot keeps the existing chunks, unless they were staged again.
        let isRepeated = group.mark?.isSameSnapshot(as: record) == true
        let new = group.pending.filter { $0.kind == .snapshotChunk && $0.isSameSnapshot(as: record) }
        if !isRepeated || !new.isEmpty {
            for chunk in group.chunks { drop(chunk, &accounts) }
            group.chunks = new
        }
        for old in group.pending where old.index <= record.index {
            if !old.isSameSnapshot(as: record) || old.kind == .snapshotCurrent { drop(old, &accounts) }
        }
        group.pending.removeAll { $0.index <= record.index }
        group.mark = record
        groups[record.group] = group
        guard record.group == .topology else { return }
        for position in tombstones.indices where tombstones[position].record.index <= record.index {
            tombstones[position].isReplayed = false
        }
    }

    private mutating func removeGroup(_ id: GroupID, _ accounts: inout SegmentAccounts) {
        if let group = groups.removeValue(forKey: id) {
            for record in group.all { drop(record, &accounts) }
        }
        // Few groups have suppressors. Skipping the linear search keeps the removal of many groups fast.
        guard suppressed.contains(id) else { return }
        for tombstone in tombstones where tombstone.record.group == id { drop(tombstone.record, &accounts) }
        tombstones.removeAll { $0.record.group == id }
    }

    private func drop(_ record: ControlRecord?, _ accounts: inout SegmentAccounts) {
        guard let record else { return }
        accounts.release(SegmentRelease(segment: record.segment, bytes: record.length, count: 1))
    }

    // MARK: Reclamation

    /// Whether the record's live copy is in `segment` and is still needed once that segment is retired.
    func isNeeded(_ item: LocatedRecord, in segment: UInt32, lowestOther: UInt32?) -> Bool {
        if item.kind.isTombstone {
            guard let position = tombstone(item.sequence), tombstones[position].record.segment == segment else {
                return false
            }
            return lowestOther.map { tombstones[position].isNeeded(lowest: $0) } ?? false
        }
        return find(item)?.segment == segment
    }

    /// Moves the record to its durable copy in `segment`, if the record is still live.
    mutating func relocated(_ item: LocatedRecord, to segment: UInt32, accounts: inout SegmentAccounts) {
        if item.kind.isTombstone {
            guard let position = tombstone(item.sequence) else { return }
            move(&tombstones[position].record, to: segment, &accounts)
            return
        }
        guard var group = groups[item.group] else { return }
        for path in Group.singles where group[keyPath: path]?.sequence == item.sequence {
            if var record = group[keyPath: path] {
                move(&record, to: segment, &accounts)
                group[keyPath: path] = record
            }
        }
        for path in Group.lists {
            guard let position = group[keyPath: path].firstIndex(where: { $0.sequence == item.sequence }) else {
                continue
            }
            move(&group[keyPath: path][position], to: segment, &accounts)
        }
        groups[item.group] = group
    }

    /// Extends suppressor bounds to `segment`, in which copies became durable. Their liveness was checked while `checkSegment`
    /// was the active segment, so any suppressor written since then may apply to them.
    mutating func copiesArrived(in segment: UInt32, checkSegment: UInt32) {
        guard segment > checkSegment else { return }
        for position in tombstones.indices where tombstones[position].bound >= checkSegment {
            tombstones[position].bound = max(tombstones[position].bound, segment)
        }
    }

    /// Drops the suppressors that have nothing left to suppress; `lowest` is the lowest segment that exists.
    mutating func prune(lowest: UInt32, accounts: inout SegmentAccounts) {
        for tombstone in tombstones where !tombstone.isNeeded(lowest: lowest) {
            drop(tombstone.record, &accounts)
        }
        let count = tombstones.count
        tombstones.removeAll { !$0.isNeeded(lowest: lowest) }
        if tombstones.count < count { suppressed = Set(tombstones.map(\.record.group)) }
    }

    private func move(_ record: inout ControlRecord, to segment: UInt32, _ accounts: inout SegmentAccounts) {
        drop(record, &accounts)
        record.segment = segment
        accounts.add(segment, bytes: record.length)
    }

    private func find(_ item: LocatedRecord) -> ControlRecord? {
        guard let group = groups[item.group] else { return nil }
        switch item.kind {
        case .hardState: return group.hardState.flatMap { $0.sequence == item.sequence ? $0 : nil }
        case .configuration: return group.configuration.flatMap { $0.sequence == item.sequence ? $0 : nil }
        case .groupCreated: return group.created.flatMap { $0.sequence == item.sequence ? $0 : nil }
        case .snapshotCurrent, .snapshotChunk:
            if let mark = group.mark, mark.sequence == item.sequence { return mark }
            return group.chunks.first { $0.sequence == item.sequence }
                ?? group.pending.first { $0.sequence == item.sequence }
        case .entries, .truncate, .groupRemoved: return nil
        }
    }

    private func tombstone(_ sequence: UInt64) -> Int? {
        let found = tombstones.partitioningIndex { $0.record.sequence >= sequence }
        return found < tombstones.count && tombstones[found].record.sequence == sequence ? found : nil
    }
}

extension ControlLedger.Group {
    static var singles: [WritableKeyPath<Self, ControlRecord?>] { [\.hardState, \.configuration, \.created, \.mark] }
    static var lists: [WritableKeyPath<Self, [ControlRecord]>] { [\.chunks, \.pending] }

    var all: [ControlRecord] { [hardState, configuration, created, mark].compactMap { $0 } + chunks + pending }
}

extension ControlRecord {
    func isSameSnapshot(as other: ControlRecord) -> Bool { index == other.index && term == other.term }
}

extension RecordKind {
    /// Whether the record suppresses older ones and dies only with the last segment that may hold them.
    var isTombstone: Bool { self == .truncate || self == .groupRemoved }
}

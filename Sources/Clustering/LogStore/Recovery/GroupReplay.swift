import Primitives

/// The state of one Raft group, rebuilt from its log records at startup. It is a class because it is
/// too large to move whenever the table of all groups grows or is sorted.
final class GroupReplay {
    private(set) var term = Term.zero
    private(set) var vote: NodeID?
    private var hardState: RecoveredItem?
    private(set) var created: RecoveredItem?
    private(set) var configuration: RecoveredItem?
    /// The Raft entries found, sorted by index. There are gaps where a snapshot made entries obsolete. Entries from an
    /// abandoned snapshot transfer may follow the end of the contiguous log.
    private var entries: [EntryLocation] = []
    private var damaged: Set<LogIndex> = []
    /// The highest Raft index of any entry or snapshot seen, including entries dropped since.
    private var highestIndex = LogIndex.zero
    private var snapshots = SnapshotReplay()

    func apply(_ item: RecoveredItem) {
        switch item.item.kind {
        case .hardState: applyHardState(item)
        case .configuration: GroupReplay.adopt(item, over: &configuration)
        // A replica's creation records are all identical, so any intact one will do.
        case .groupCreated: if created == nil || item.damaged.isEmpty { created = item }
        case .truncate: truncate(from: max(LogIndex(item.item.index), snapshots.highestCommittedIndex.next))
        case .entries: applyEntries(item)
        case .snapshotChunk: snapshots.addChunk(item)
        case .snapshotCurrent:
            highestIndex = max(highestIndex, LogIndex(item.item.index))
            snapshots.addCommitRecord(item)
        case .groupRemoved: break
        }
    }

    /// Replaces `old` with `item`, unless `item` is a damaged copy of the same record.
    private static func adopt(_ item: RecoveredItem, over old: inout RecoveredItem?) {
        if let previous = old, previous.item.sequence == item.item.sequence, !item.damaged.isEmpty { return }
        old = item
    }

    private func applyHardState(_ item: RecoveredItem) {
        let state = item.item
        let vote = state.index == 0 ? nil : NodeID(UInt16(truncatingIfNeeded: state.index))
        if let previous = hardState, previous.item.sequence == state.sequence {
            hardState = item
        } else if hardState == nil || state.term > term || (state.term == term && self.vote == nil && vote != nil) {
            term = state.term
            self.vote = vote
            hardState = item
        }
    }

    // MARK: Entries

    private func applyEntries(_ item: RecoveredItem) {
        var start = 0
        for (position, record) in item.item.records.enumerated() {
            add(item.located(position, start: start).location, isDamaged: item.damaged.contains(position))
            start += Int(record.length)
        }
    }

    private func add(_ location: EntryLocation, isDamaged: Bool) {
        highestIndex = max(highestIndex, location.index)
        let isAfterLast = entries.last.map { $0.index < location.index } ?? true
        let position = isAfterLast ? entries.count : lowerBound(of: location.index)
        guard position < entries.count, entries[position].index == location.index else {
            entries.insert(location, at: position)
            setDamaged(location, isDamaged: isDamaged)
            return
        }
        if entries[position].term == location.term {
            // Repair or compaction wrote the same entry again. Ignore this copy if it is damaged.
            guard !isDamaged else { return }
            if damaged.contains(location.index) || entries[position].isBefore(location) { entries[position] = location }
            damaged.remove(location.index)
        } else {
            // A new leader overwrote this index with an entry of another term. Drop the following entries with older
            // terms. Any other stale entries are dropped by the truncation record that precedes the new entry on disk.
            entries[position] = location
            setDamaged(location, isDamaged: isDamaged)
            drop(from: position + 1) { $0.term < location.term }
        }
    }

    private func setDamaged(_ location: EntryLocation, isDamaged: Bool) {
        if isDamaged { damaged.insert(location.index) } else { damaged.remove(location.index) }
    }

    private func truncate(from index: LogIndex) {
        drop(from: lowerBound(of: index)) { _ in true }
    }

    private func drop(from position: Int, where isDropped: (EntryLocation) -> Bool) {
        guard position < entries.count else { return }
        for location in entries[position...] where isDropped(location) { damaged.remove(location.index) }
        let kept = entries[position...].filter { !isDropped($0) }
        entries.replaceSubrange(position..., with: kept)
    }

    /// The position of the first entry at or after `index`.
    private func lowerBound(of index: LogIndex) -> Int {
        entries.partitioningIndex { $0.index >= index }
    }

    // MARK: Result

    /// The group's current hard state, creation and configuration records, which compaction must keep.
    var controls: [ControlRecord] {
        [hardState.map(ControlRecord.init), created.map(ControlRecord.init), configuration.map(ControlRecord.init)]
            .compactMap { $0 }
    }

    struct Contents {
        var snapshot: FoundSnapshot?
        var retained: [EntryLocation] = []
        var missing: [LogIndex] = []
        var entries: [EntryLocation] = []
        var damaged: [LogIndex] = []
        /// Whether entries that the log once held are missing.
        var hasGap = false
        /// Whether the log has entries but neither entry 1 nor a snapshot, although no data loss was detected.
        var lacksBeginning = false
        /// An upper bound on the indices that the log has ever held.
        var highestIndex = LogIndex.zero
        /// The commit record of a damaged snapshot. Compaction must keep it: nothing else may show that one was lost.
        var evidence: ControlRecord?
    }

    /// Returns the group's snapshot and entries after all records have been applied.
    func contents(hasUnidentifiedLoss: Bool, payload: (RecoveredItem) -> Bytes?) -> Contents {
        var contents = Contents()
        contents.highestIndex = highestIndex
        let (snapshot, unusable) = snapshots.current(payload: payload)
        contents.snapshot = snapshot
        let base = snapshot?.recovered.index ?? .zero
        let live = snapshot?.recovered.live ?? []
        let firstAfterSnapshot = lowerBound(of: base.next)
        contents.retained = entries[..<firstAfterSnapshot].filter { live.holds($0.index) }
        contents.missing = GroupReplay.missing(live, in: contents.retained)
        takeEntries(after: base, at: firstAfterSnapshot, hasUnidentifiedLoss: hasUnidentifiedLoss, into: &contents)
        // The newest snapshot is damaged. Report a gap if the remaining log ends before the snapshot's index. Also do
        // so if the snapshot replaced a conflicting log, whose stale entries could make the log look complete.
        if let unusable,
            unusable.item.replacesLog || LogIndex(unusable.item.index) > contents.entries.last?.index ?? base
        {
            contents.hasGap = true
            contents.evidence = ControlRecord(unusable)
        }
        contents.damaged = (contents.retained + contents.entries).map(\.index).filter { damaged.contains($0) }
        return contents
    }

    private func takeEntries(
        after base: LogIndex, at firstAfterSnapshot: Int, hasUnidentifiedLoss: Bool, into contents: inout Contents
    ) {
        guard firstAfterSnapshot < entries.count else { return }
        let isContiguousWithSnapshot = entries[firstAfterSnapshot].index == base.next
        // A log begins at index 1 or directly after its snapshot.
        if !isContiguousWithSnapshot && hasUnidentifiedLoss { contents.hasGap = true }
        contents.lacksBeginning = !isContiguousWithSnapshot && !hasUnidentifiedLoss && contents.snapshot == nil
        guard isContiguousWithSnapshot || (hasUnidentifiedLoss && contents.snapshot == nil) else { return }
        var end = firstAfterSnapshot + 1
        while end < entries.count && entries[end].index == entries[end - 1].index.next { end += 1 }
        contents.entries = Array(entries[firstAfterSnapshot..<end])
        // A gap in the indices is data loss only if the disk lost records. Otherwise the entries after the gap are left
        // over from an abandoned snapshot transfer.
        if end < entries.count && hasUnidentifiedLoss { contents.hasGap = true }
    }

    private static func missing(_ live: [ClosedRange<LogIndex>], in found: [EntryLocation]) -> [LogIndex] {
        var missing: [LogIndex] = []
        var position = 0
        for range in live {
            var index = range.lowerBound
            while index <= range.upperBound {
                if position < found.count && found[position].index == index {
                    position += 1
                } else {
                    missing.append(index)
                }
                index = index.next
            }
        }
        return missing
    }
}

extension EntryLocation {
    fileprivate func isBefore(_ other: EntryLocation) -> Bool { (segment, offset) < (other.segment, other.offset) }
}

extension ControlRecord {
    init(_ found: RecoveredItem) {
        let item = found.item
        self.init(item.kind, item.sequence, item.group, index: item.index, term: item.term)
        length = item.payloadLength
        segment = found.segment
    }
}

import Primitives

/// A complete, intact snapshot and its records.
struct FoundSnapshot {
    var recovered: RecoveredSnapshot
    /// The snapshot's log records: its chunks in order, then its commit record.
    var controls: [ControlRecord]
}

/// Collects one Raft group's snapshot records during recovery, and reassembles the newest intact snapshot.
struct SnapshotReplay {
    private var commitRecords: [RecoveredItem] = []
    private var chunks: [RecoveredItem] = []
    private(set) var highestCommittedIndex = LogIndex.zero

    mutating func addCommitRecord(_ item: RecoveredItem) {
        SnapshotReplay.add(item, to: &commitRecords)
        highestCommittedIndex = max(highestCommittedIndex, LogIndex(item.item.index))
    }

    mutating func addChunk(_ item: RecoveredItem) { SnapshotReplay.add(item, to: &chunks) }

    private static func add(_ item: RecoveredItem, to items: inout [RecoveredItem]) {
        if let last = items.last, last.item.sequence == item.item.sequence {
            // Compaction wrote the same record again. Use this copy unless it is damaged.
            if item.damaged.isEmpty { items[items.count - 1] = item }
        } else {
            items.append(item)
        }
    }

    /// Returns the most recently written intact snapshot. If a damaged snapshot has a higher index, `unusable` is its
    /// commit record. Among several damaged ones, a snapshot that replaced a conflicting log wins, then the highest
    /// index. Write order is ignored there, because a replica that starts over takes snapshots at lower indices.
    func current(payload: (RecoveredItem) -> Bytes?) -> (snapshot: FoundSnapshot?, unusable: RecoveredItem?) {
        var snapshot: FoundSnapshot?
        for mark in commitRecords.reversed() where snapshot == nil { snapshot = intactSnapshot(mark, payload: payload) }
        let index = snapshot?.recovered.index.rawValue ?? 0
        let unusable = commitRecords.filter { $0.item.index > index }
            .max { ($0.item.replacesLog ? 1 : 0, $0.item.index) < ($1.item.replacesLog ? 1 : 0, $1.item.index) }
        return (snapshot, unusable)
    }

    private func intactSnapshot(_ item: RecoveredItem, payload: (RecoveredItem) -> Bytes?) -> FoundSnapshot? {
        guard let bytes = payload(item) else { return nil }
        do throws(DecodingFailure) {
            let mark = try SnapshotCommit(
                decoding: bytes, group: item.item.group, index: LogIndex(item.item.index), term: item.item.term)
            return try assemble(mark, item, payload: payload)
        } catch {
            return nil
        }
    }

    private struct Part {
        var offset: Int
        var bytes: Bytes
        var item: RecoveredItem
    }

    /// Reassembles a snapshot from the chunks written before its commit record. Returns nil if one is missing.
    private func assemble(
        _ mark: SnapshotCommit, _ item: RecoveredItem, payload: (RecoveredItem) -> Bytes?
    ) throws(DecodingFailure) -> FoundSnapshot? {
        var parts: [Part] = []
        for chunk in chunks where chunk.item.sequence < item.item.sequence {
            guard chunk.item.index == item.item.index, chunk.item.term == item.item.term,
                let bytes = payload(chunk)
            else { continue }
            let (offset, part) = try SnapshotChunk.decode(bytes)
            // A chunk at offset 0 means that the snapshot was written again, so drop its earlier chunks.
            if offset == 0 { parts = [] }
            parts.append(Part(offset: offset, bytes: part, item: chunk))
        }
        // If a chunk was written twice, the later one wins.
        parts.reverse()
        var writer = ByteWriter(capacity: parts.reduce(0) { $0 + $1.bytes.count })
        var controls: [ControlRecord] = []
        while writer.count < mark.byteCount {
            guard let part = parts.first(where: { $0.offset == writer.count && !$0.bytes.isEmpty }) else { return nil }
            var control = ControlRecord(part.item)
            control.chunkOffset = part.offset
            controls.append(control)
            writer.write(part.bytes)
        }
        guard writer.count == mark.byteCount else { return nil }
        var recovered = RecoveredSnapshot(index: mark.index, term: mark.term, bytes: writer.take(), live: mark.live)
        recovered.replacesLog = item.item.replacesLog
        return FoundSnapshot(recovered: recovered, controls: controls + [ControlRecord(item)])
    }
}

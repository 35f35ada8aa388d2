import Primitives

/// The copy of an entry that reclamation made.
package struct Relocation: Hashable, Sendable {
    /// The old location, in the segment being reclaimed.
    package var from: EntryLocation
    /// The durable copy.
    package var to: EntryLocation

    package init(from: EntryLocation, to: EntryLocation) {
        self.from = from
        self.to = to
    }
}

/// A record and its location, as listed in a segment's frame directories.
struct LocatedRecord: Sendable {
    var kind: RecordKind
    var replacesLog: Bool
    var sequence: UInt64
    var group: GroupID
    var index: UInt64
    var term: Term
    var segment: UInt32
    /// The byte offset in the segment file; 0 if unknown.
    var offset: Int
    var length: UInt32
    var checksum: UInt32

    /// Meaningful only if the record is an entry.
    var location: EntryLocation {
        EntryLocation(
            group: group, index: LogIndex(index), term: term, segment: segment, offset: UInt32(clamping: offset),
            length: length, checksum: checksum)
    }
}

/// A record that is copied to the head of the log. It keeps its sequence number.
struct RelocatedRecord: Sendable {
    var record: LocatedRecord
    var payload: Bytes
}

/// Relocated records that are written in one frame.
struct RelocationBatch: Sendable {
    var records: [RelocatedRecord]
    /// The segment that was active when the records' liveness was checked.
    var checkSegment: UInt32
}

extension RecoveredItem {
    /// Returns the item's record at `position`, which begins `start` bytes after the item's first record.
    func located(_ position: Int, start: Int) -> LocatedRecord {
        let record = item.records[position]
        let step = UInt64(position)
        return LocatedRecord(
            kind: item.kind, replacesLog: item.replacesLog, sequence: item.sequence + step, group: item.group,
            index: item.index + step, term: item.term, segment: segment,
            offset: offset == 0 ? 0 : offset + start, length: record.length, checksum: record.checksum)
    }

    var damagedRecords: [LocatedRecord] {
        guard let last = damaged.last else { return [] }
        var starts: [Int] = []
        var start = 0
        for record in item.records[...last] {
            starts.append(start)
            start += Int(record.length)
        }
        return damaged.map { located($0, start: starts[$0]) }
    }
}

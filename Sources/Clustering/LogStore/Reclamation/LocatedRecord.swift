import Primitives

/// The old and new locations of a Raft entry that compaction has moved.
package struct Relocation: Hashable, Sendable {
    /// The old location, in the segment being reclaimed.
    package var from: EntryLocation
    /// The new location, at which the entry is already durable.
    package var to: EntryLocation

    package init(from: EntryLocation, to: EntryLocation) {
        self.from = from
        self.to = to
    }
}

/// A log record's metadata and its position in a segment file.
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

    /// The record's position as an `EntryLocation`. Valid only if the record is a Raft entry.
    var location: EntryLocation {
        EntryLocation(
            group: group, index: LogIndex(index), term: term, segment: segment, offset: UInt32(clamping: offset),
            length: length, checksum: checksum)
    }
}

/// A live record that compaction copies to the end of the log. It keeps its sequence number.
struct RelocatedRecord: Sendable {
    var record: LocatedRecord
    var payload: Bytes
}

/// The live records that compaction copies to the end of the log in one write.
struct RelocationBatch: Sendable {
    var records: [RelocatedRecord]
    /// The log's newest segment at the time when compaction chose these records for copying.
    var selectionSegment: UInt32
}

extension RecoveredItem {
    /// Locates one record within a run of consecutive records. `start` is its byte offset from the first of them.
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

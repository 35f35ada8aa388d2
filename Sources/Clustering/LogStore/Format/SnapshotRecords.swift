package import Primitives

package struct SnapshotChunk: Sendable {
    package var group: GroupID
    /// The index of the last Raft entry that the snapshot includes.
    package var index: LogIndex
    package var term: Term
    /// The byte offset of this chunk within the whole snapshot.
    package var offset: Int
    /// The chunk's data. Together with its 8-byte offset field, it must not exceed 1 GiB.
    package var bytes: Bytes

    package init(group: GroupID, index: LogIndex, term: Term, offset: Int, bytes: Bytes) {
        self.group = group
        self.index = index
        self.term = term
        self.offset = offset
        self.bytes = bytes
    }

    /// The size of the offset field that precedes the data.
    static let headSize = 8
    /// The maximum size of a snapshot in bytes. A record that claims more is treated as damaged.
    static let snapshotLimit = 1 << 40

    /// The record's payload: a u64 offset, then the data.
    var payload: [Bytes] {
        var writer = ByteWriter(capacity: SnapshotChunk.headSize)
        writer.write(UInt64(offset))
        return [writer.take(), bytes]
    }

    /// Splits a record's payload into offset and data.
    static func decode(_ payload: Bytes) throws(DecodingFailure) -> (offset: Int, bytes: Bytes) {
        guard payload.count >= headSize else { throw .truncated }
        let offset = payload.withUnsafeBytes { $0.littleEndian(UInt64.self, at: 0) }
        guard offset <= UInt64(snapshotLimit) else { throw .invalid("chunk offset") }
        return (Int(offset), payload[headSize..<payload.count])
    }
}

/// The record that commits a snapshot after its chunks have been written. Raft entries up to its index are dropped,
/// except for those that the state machine still references.
package struct SnapshotCommit: Sendable {
    package var group: GroupID
    /// The index of the last Raft entry that the snapshot includes.
    package var index: LogIndex
    package var term: Term
    package var byteCount: Int
    /// The entries up to the snapshot's index that the state machine still needs, as ascending, disjoint ranges.
    package var live: [ClosedRange<LogIndex>]
    /// Whether this snapshot or an earlier one came from a leader and replaced a local log that may conflict with it.
    /// If the snapshot is lost, recovery must not fall back on the replaced entries. The flag survives damage to this
    /// record's payload, because it is stored in the write batch's table of contents, which is written twice.
    package var replacesLog: Bool

    package init(
        group: GroupID, index: LogIndex, term: Term, byteCount: Int, live: [ClosedRange<LogIndex>],
        replacesLog: Bool = false
    ) {
        self.group = group
        self.index = index
        self.term = term
        self.byteCount = byteCount
        self.live = live
        self.replacesLog = replacesLog
    }

    /// The record's payload: the snapshot's length as a u64, the number of ranges as a varint, then two varints for
    /// each range: the number of indices skipped since the previous range, and the range's length minus one.
    var payload: Bytes {
        var writer = ByteWriter(capacity: 16 + 4 * live.count)
        writer.write(UInt64(byteCount))
        writer.writeVarint(UInt64(live.count))
        var last: UInt64 = 0
        for range in live {
            precondition(range.lowerBound.rawValue > last && range.upperBound <= index, "live ranges out of order")
            writer.writeVarint(range.lowerBound.rawValue - last - 1)
            writer.writeVarint(range.upperBound - range.lowerBound)
            last = range.upperBound.rawValue
        }
        return writer.take()
    }

    /// Decodes a snapshot's commit record. The group, index and term come from the log frame's table of contents.
    init(decoding payload: Bytes, group: GroupID, index: LogIndex, term: Term) throws(DecodingFailure) {
        let (byteCount, live) = try payload.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let byteCount = try reader.read(UInt64.self)
            guard byteCount <= UInt64(SnapshotChunk.snapshotLimit) else { throw .invalid("snapshot length") }
            let count = try reader.readVarint()
            // Each encoded range takes at least two bytes, which bounds the allocation below.
            guard count <= UInt64(reader.remaining / 2) else { throw .invalid("count of live ranges") }
            var live: [ClosedRange<LogIndex>] = []
            live.reserveCapacity(Int(count))
            var last: UInt64 = 0
            for _ in 0..<count {
                let gap = try reader.readVarint()
                let length = try reader.readVarint()
                guard gap < index.rawValue - last, length < index.rawValue - last - gap else {
                    throw .invalid("live range")
                }
                let first = last + gap + 1
                last = first + length
                live.append(LogIndex(first)...LogIndex(last))
            }
            guard reader.isAtEnd else { throw .invalid("live ranges") }
            return (Int(byteCount), live)
        }
        self.init(group: group, index: index, term: term, byteCount: byteCount, live: live)
    }
}

extension [ClosedRange<LogIndex>] {
    /// Whether one of these ascending, disjoint ranges holds `index`.
    func holds(_ index: LogIndex) -> Bool {
        let found = partitioningIndex { $0.upperBound >= index }
        return found < count && self[found].lowerBound <= index
    }
}

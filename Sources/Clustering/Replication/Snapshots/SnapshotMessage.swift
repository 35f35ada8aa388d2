package import Primitives

/// A message of the protocol that transfers a snapshot to a follower whose next entry the leader has compacted. The
/// leader offers the snapshot, and the follower requests each part once it has stored the previous one. A transfer
/// therefore needs bounded memory and can resume after a peer link fails.
///
/// Layout, little-endian: u8 kind, u64 index and u64 term of the snapshot, then the fields listed for each case.
package enum SnapshotMessage: Sendable {
    /// The leader offers a snapshot. u64 leader term, u64 byte count, varint number of live ranges, and for each range
    /// a varint distance from the end of the previous one and a varint length - 1. If the configuration at the
    /// snapshot's index comes from a log entry, that entry's u64 index and the length-prefixed descriptor follow.
    case offer(SnapshotOffer)
    /// The follower requests the next part: first the old entries above `after` that the snapshot refers to, then the
    /// state from `offset` on. u64 after, u64 offset.
    case request(SnapshotID, after: LogIndex, offset: Int)
    /// The leader sends old log entries that the snapshot refers to, above `after` and up to `through`. u64 after, u64
    /// through, then the encoded entries.
    case entries(SnapshotID, after: LogIndex, through: LogIndex, [Entry])
    /// The leader sends a chunk of the snapshot's state that starts at `offset`. u64 offset, then the bytes.
    case chunk(SnapshotID, offset: Int, Bytes)
}

/// Identifies a snapshot by the index and term of the last entry that it covers.
package struct SnapshotID: Hashable, Sendable {
    package var index: LogIndex
    package var term: Term

    package init(index: LogIndex, term: Term) {
        self.index = index
        self.term = term
    }
}

package struct SnapshotOffer: Hashable, Sendable {
    package var name: SnapshotID
    package var leaderTerm: Term
    /// The size of the compressed state.
    package var byteCount: Int
    /// The entries at or below the snapshot's index that are still needed; ascending and disjoint.
    package var live: [ClosedRange<LogIndex>]
    /// The configuration at the snapshot's index; nil if it is the group's initial configuration.
    package var configuration: GroupConfiguration?

    package init(
        name: SnapshotID, leaderTerm: Term, byteCount: Int, live: [ClosedRange<LogIndex>],
        configuration: GroupConfiguration? = nil
    ) {
        self.name = name
        self.leaderTerm = leaderTerm
        self.byteCount = byteCount
        self.live = live
        self.configuration = configuration
    }
}

extension SnapshotMessage {
    private enum Kind: UInt8 {
        case offer = 1
        case request = 2
        case entries = 3
        case chunk = 4
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .offer(let offer):
            SnapshotMessage.head(.offer, offer.name, into: &writer)
            writer.write(offer.leaderTerm.rawValue)
            writer.write(UInt64(offer.byteCount))
            writer.writeVarint(UInt64(offer.live.count))
            var end = LogIndex.zero
            for range in offer.live {
                writer.writeVarint(range.lowerBound - end)
                writer.writeVarint(range.upperBound - range.lowerBound)
                end = range.upperBound
            }
            if let configuration = offer.configuration {
                writer.write(configuration.index.rawValue)
                writer.writeLengthPrefixed(configuration.descriptor.encoded())
            }
        case .request(let name, let after, let offset):
            SnapshotMessage.head(.request, name, into: &writer)
            writer.write(after.rawValue)
            writer.write(UInt64(offset))
        case .entries(let name, let after, let through, let entries):
            SnapshotMessage.head(.entries, name, into: &writer)
            writer.write(after.rawValue)
            writer.write(through.rawValue)
            for entry in entries { writer.write(entry.bytes) }
        case .chunk(let name, let offset, let bytes):
            SnapshotMessage.head(.chunk, name, into: &writer)
            writer.write(UInt64(offset))
            writer.write(bytes)
        }
    }

    private static func head(_ kind: Kind, _ name: SnapshotID, into writer: inout ByteWriter) {
        writer.write(kind.rawValue)
        writer.write(name.index.rawValue)
        writer.write(name.term.rawValue)
    }

    /// - Throws: `DecodingFailure` unless `content` is exactly one valid message for `group`.
    package init(decoding content: Bytes, group: GroupID) throws(DecodingFailure) {
        let (message, offset) = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            guard let kind = Kind(rawValue: try reader.read()) else { throw .invalid("snapshot message kind") }
            let name = SnapshotID(index: LogIndex(try reader.read()), term: Term(try reader.read()))
            let message = try SnapshotMessage(kind, name, decoding: &reader)
            return (message, reader.offset)
        }
        switch message {
        case .entries(let name, let after, let through, _):
            let entries = try SnapshotMessage.entries(in: content[offset..<content.count], group: group)
            self = .entries(name, after: after, through: through, entries)
        case .chunk(let name, let start, _):
            self = .chunk(name, offset: start, content[offset..<content.count])
        case .offer, .request:
            guard offset == content.count else { throw .invalid("snapshot message length") }
            self = message
        }
    }

    private init(_ kind: Kind, _ name: SnapshotID, decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch kind {
        case .offer:
            let term = Term(try reader.read())
            let byteCount = Int(clamping: try reader.read(UInt64.self))
            guard byteCount <= SnapshotLimits.compressedSize else { throw .invalid("snapshot size") }
            let live = try SnapshotMessage.ranges(&reader, through: name.index)
            var offer = SnapshotOffer(name: name, leaderTerm: term, byteCount: byteCount, live: live)
            if !reader.isAtEnd { offer.configuration = try SnapshotMessage.configuration(&reader, upTo: name.index) }
            self = .offer(offer)
        case .request:
            let after = LogIndex(try reader.read())
            let offset = Int(clamping: try reader.read(UInt64.self))
            self = .request(name, after: after, offset: offset)
        case .entries:
            let after = LogIndex(try reader.read())
            self = .entries(name, after: after, through: LogIndex(try reader.read()), [])
        case .chunk:
            self = .chunk(name, offset: Int(clamping: try reader.read(UInt64.self)), Bytes())
        }
    }

    private static func configuration(
        _ reader: inout ByteReader, upTo last: LogIndex
    ) throws(DecodingFailure) -> GroupConfiguration {
        let index = LogIndex(try reader.read())
        guard index > .zero, index <= last else { throw .invalid("configuration index") }
        return GroupConfiguration(index: index, descriptor: try GroupDescriptor(lengthPrefixed: &reader))
    }

    private static func ranges(
        _ reader: inout ByteReader, through last: LogIndex
    ) throws(DecodingFailure) -> [ClosedRange<LogIndex>] {
        let count = Int(clamping: try reader.readVarint())
        // Reject an impossible count before allocating: each encoded index range takes at least two bytes.
        guard count <= reader.remaining / 2 else { throw .truncated }
        var ranges: [ClosedRange<LogIndex>] = []
        ranges.reserveCapacity(count)
        var end: UInt64 = 0
        for _ in 0..<count {
            let (first, startWraps) = end.addingReportingOverflow(try reader.readVarint())
            let (final, endWraps) = first.addingReportingOverflow(try reader.readVarint())
            guard !startWraps, !endWraps, first > end, final <= last.rawValue else { throw .invalid("live range") }
            ranges.append(LogIndex(first)...LogIndex(final))
            end = final
        }
        return ranges
    }

    package static func entries(in content: Bytes, group: GroupID) throws(DecodingFailure) -> [Entry] {
        var entries: [Entry] = []
        var start = 0
        while start < content.count {
            let rest = content[start..<content.count]
            let header = try rest.withUnsafeBytes { buffer throws(DecodingFailure) in
                try EntryHeader(decoding: buffer)
            }
            let entry = try Entry(rest[0..<header.encodedLength])
            guard entry.group == group, entry.isIntact else { throw .invalid("snapshot entry") }
            entries.append(entry)
            start += header.encodedLength
        }
        return entries
    }
}

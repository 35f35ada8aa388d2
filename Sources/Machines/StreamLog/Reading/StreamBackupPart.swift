package import Primitives
import StreamProtocol

/// One page of a stream's backup, as used in the management API and in the backup file.
///
///     u64 first offset, u64 end offset, varint count and chunks,
///     varint count and stored offsets, varint count and publisher sequences (each a name and a varint),
///     [u8 `Loss`]
package struct StreamBackupPart: Sendable {
    /// The reason why a part is a gap, although the stream once had messages at its offsets.
    package enum Loss: UInt8, Sendable {
        /// No running replica has the messages.
        case missing = 1
        /// An operator has given the messages up as lost.
        case givenUp = 2
    }

    /// The offsets of `chunks`. A part without chunks marks where the stream starts.
    package let offsets: Range<UInt64>
    package let chunks: [StreamChunk]
    package var storedOffsets: [NamedNumber] = []
    package var sequences: [NamedNumber] = []
    package private(set) var loss: Loss?

    /// Creates a part of consecutive chunks, or an empty one at `offset` if there are none.
    package init(_ chunks: [StreamChunk], orAt offset: UInt64) {
        self.chunks = chunks
        offsets = (chunks.first?.firstOffset ?? offset)..<(chunks.last?.endOffset ?? offset)
    }

    package init(lost offsets: Range<UInt64>, _ loss: Loss) {
        self.init([StreamChunk(gap: offsets, time: .zero)], orAt: offsets.lowerBound)
        self.loss = loss
    }

    package var messageCount: Int { chunks.reduce(0) { $0 + ($1.format == .gap ? 0 : $1.recordCount) } }
    package var hasGaps: Bool { chunks.contains { $0.format == .gap } }

    package var encoded: Bytes {
        var writer = ByteWriter(capacity: chunks.reduce(64) { $0 + $1.footprint })
        encode(into: &writer)
        return writer.take()
    }

    package func encode(into writer: inout ByteWriter) {
        writer.write(offsets.lowerBound)
        writer.write(offsets.upperBound)
        writer.writeVarint(UInt64(chunks.count))
        for chunk in chunks { chunk.encode(into: &writer) }
        for list in [storedOffsets, sequences] {
            // Skip names that grew beyond the limit when invalid UTF-8 was replaced. No client can ask for them.
            let validItems = list.filter { $0.name.utf8.count <= StreamCommand.nameLimit }
            writer.writeVarint(UInt64(validItems.count))
            for item in validItems {
                writer.writeLengthPrefixed(item.name)
                writer.writeVarint(item.value)
            }
        }
        if let loss { writer.write(loss.rawValue) }
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        func readNamedNumber(_ reader: inout ByteReader) throws(DecodingFailure) -> NamedNumber {
            NamedNumber(name: try reader.readName(), value: try reader.readVarint())
        }
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let (first, end) = (try reader.read(UInt64.self), try reader.read(UInt64.self))
            let chunks = try reader.readList { reader throws(DecodingFailure) in
                try StreamChunk(decoding: &reader, of: bytes)
            }
            guard end <= StreamChunk.offsetLimit, [first] + chunks.map(\.endOffset) == chunks.map(\.firstOffset) + [end]
            else { throw .invalid("offsets of the chunks") }
            guard chunks.allSatisfy(\.hasValidEntries) else { throw .invalid("entries of a chunk") }
            var part = StreamBackupPart(chunks, orAt: first)
            part.storedOffsets = try reader.readList(readNamedNumber)
            part.sequences = try reader.readList(readNamedNumber)
            if !reader.isAtEnd {
                part.loss = Loss(rawValue: try reader.read())
                guard part.loss != nil, chunks.map(\.format) == [.gap] else { throw .invalid("bytes after the part") }
            }
            guard reader.isAtEnd else { throw .invalid("bytes after the part") }
            return part
        }
    }
}

extension StreamChunk {
    /// Whether the data of an `amqp10` chunk agrees with its counts and its checksum.
    fileprivate var hasValidEntries: Bool {
        guard format == .amqp10 else { return true }
        return data.withUnsafeBytes { buffer in
            var entries = 0
            var records = 0
            var start = 0
            while let entry = StreamEntry(in: buffer, at: start) {
                entries += 1
                records += entry.recordCount
                start = entry.payload.upperBound
            }
            return (entries, records, start) == (entryCount, recordCount, buffer.count)
                && CRC32.checksum(buffer) == checksum
        }
    }
}

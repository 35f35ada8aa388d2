import Primitives

/// A block whose payload refers to a log segment for the data of its chunks. <doc:Files> describes the format.
struct SharedBlock {
    let chunks: ArraySlice<StreamChunk>
    /// The log position of each chunk's data, all in one log segment; nil if the block holds the data itself.
    private let places: ArraySlice<LogDataPosition?>
    /// The data that comes first in the log segment.
    let first: (place: LogDataPosition, data: Bytes)
    let dataBytes: Int
    /// The part of `dataBytes` that is in the log segment.
    let sharedBytes: Int

    /// Returns nil if none of the chunks is in the node log.
    init?(_ chunks: ArraySlice<StreamChunk>, at places: ArraySlice<LogDataPosition?>) {
        invariant(chunks.count == places.count, "each chunk has a log position or nil")
        var first: (place: LogDataPosition, data: Bytes)?
        var sharedBytes = 0
        for case (let chunk, let place?) in zip(chunks, places) {
            if place.position < first?.place.position ?? .max { first = (place, chunk.data) }
            sharedBytes += chunk.data.count
        }
        guard let first else { return nil }
        self.chunks = chunks
        self.places = places
        self.first = first
        self.sharedBytes = sharedBytes
        dataBytes = chunks.reduce(0) { $0 + $1.data.count }
    }

    func payload() -> Bytes {
        var writer = ByteWriter(capacity: dataBytes - sharedBytes + 64 * chunks.count)
        var literal = ByteWriter()
        for (chunk, place) in zip(chunks, places) {
            literal.removeAll()
            if place == nil { chunk.encode(into: &literal) } else { chunk.encodeHead(into: &literal) }
            writer.writeVarint(UInt64(literal.count))
            literal.withUnsafeBytes { writer.write($0) }
            writer.writeVarint(place == nil ? 0 : UInt64(chunk.data.count))
            guard let place, !chunk.data.isEmpty else { continue }
            writer.write(UInt32(place.position))
            writer.write(CRC32C.checksum(chunk.data))
        }
        return writer.take()
    }
}

struct SharedPayload {
    private struct Part {
        let literal: Bytes
        var range = 0..<0
        var checksum: UInt32 = 0
    }

    private let parts: [Part]
    private let expandedSize: Int

    init(_ storedPayload: Bytes) throws(DecodingFailure) {
        (parts, expandedSize) = try storedPayload.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var parts: [Part] = []
            var size = 0
            while !reader.isAtEnd {
                var part = Part(literal: try reader.readSlice(of: storedPayload))
                guard let count = UInt32(exactly: try reader.readVarint()) else { throw .invalid("shared length") }
                if count > 0 {
                    let position = Int(try reader.read(UInt32.self))
                    part.range = position..<position + Int(count)
                    part.checksum = try reader.read(UInt32.self)
                }
                size += part.literal.count + part.range.count
                guard size <= BlockHeader.payloadLimit else { throw .invalid("shared block size") }
                parts.append(part)
            }
            return (parts, size)
        }
    }

    /// Returns the encoded chunks, or nil if their data in the log segment is damaged.
    func expanded<D: ReadableDisk>(from log: D.File, using files: OpenFiles<D>) throws(DiskFailure) -> Bytes? {
        var writer = ByteWriter(capacity: expandedSize)
        for part in parts {
            writer.write(part.literal)
            guard !part.range.isEmpty else { continue }
            let start = writer.count
            try files.read(log, at: part.range.lowerBound, count: part.range.count, into: &writer)
            let checksum = writer.withUnsafeBytes { CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0[start...])) }
            guard writer.count - start == part.range.count, checksum == part.checksum else { return nil }
        }
        return writer.take()
    }

    /// Drops the data from the page cache. The kernel drops only whole pages, so the ranges are widened to those.
    func evict<D: ReadableDisk>(from log: D.File, on disk: D) {
        for part in parts where !part.range.isEmpty {
            let start = part.range.lowerBound & ~4_095
            disk.evict(log, at: start, count: (part.range.upperBound - start + 4_095) & ~4_095)
        }
    }
}

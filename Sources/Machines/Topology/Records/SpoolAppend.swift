package import Primitives

/// A command that appends to several spools (hinted handoff, see `Spools`), and holds shared chunks only once.
package struct SpoolAppend: Hashable, Sendable {
    /// The chunks that a writer has yet to append to one spool.
    package struct Backlog {
        package let spool: SpoolID
        package fileprivate(set) var offset: Int
        /// Indices into the chunk table that all backlogs share.
        package fileprivate(set) var chunks: ArraySlice<Int>

        package init(spool: SpoolID, offset: Int, chunks: [Int]) {
            (self.spool, self.offset, self.chunks) = (spool, offset, chunks[...])
        }
    }

    struct Part: Hashable, Sendable {
        let spool: SpoolID
        let offset: UInt32
        /// Indices into the command's `chunks`; not empty.
        var chunks: [UInt16] = []
    }

    /// With `Spools.chunkLimit`, these keep a command within `TopologyRequest.sizeLimit`.
    private static let partLimit = 2_048
    private static let chunkReferenceLimit = 16_384

    private(set) var chunks: [Bytes] = []
    private(set) var parts: [Part] = []

    package var isEmpty: Bool { parts.isEmpty }

    /// Takes as many chunks as fit into one command, round-robin, so that equal chunks land in the same command.
    ///
    /// - Parameter table: the chunks, of 1 to `Spools.chunkLimit` bytes each.
    package init(taking backlogs: inout [Backlog], of table: [Bytes]) {
        let backlogIndices = backlogs.indices.filter { !backlogs[$0].chunks.isEmpty }.prefix(Self.partLimit).map(\.self)
        parts = backlogIndices.map { Part(spool: backlogs[$0].spool, offset: UInt32(backlogs[$0].offset)) }
        var numbers: [Int: UInt16] = [:]
        var (bytes, referenceCount, growingParts) = (0, 0, Array(parts.indices))
        while !growingParts.isEmpty, referenceCount + growingParts.count <= Self.chunkReferenceLimit {
            growingParts = growingParts.filter { part in
                let index = backlogIndices[part]
                guard let chunk = backlogs[index].chunks.first, case let length = table[chunk].count,
                    backlogs[index].offset - Int(parts[part].offset) + length <= Spools.chunkLimit,
                    numbers[chunk] != nil || bytes + length <= Spools.chunkLimit
                else { return false }
                let number = numbers[chunk] ?? UInt16(chunks.count)
                if numbers.updateValue(number, forKey: chunk) == nil {
                    chunks.append(table[chunk])
                    bytes += length
                }
                parts[part].chunks.append(number)
                backlogs[index].chunks.removeFirst()
                backlogs[index].offset += length
                return true
            }
            referenceCount += growingParts.count
        }
        parts.removeAll { $0.chunks.isEmpty }
    }

    /// Two lists with varint counts: the length-prefixed chunks, and the parts. Each part has its spool's ID, its
    /// offset (u32), and a list of chunk indices (u16).
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(chunks.count))
        for chunk in chunks { writer.writeLengthPrefixed(chunk) }
        writer.writeVarint(UInt64(parts.count))
        for part in parts {
            part.spool.encode(into: &writer)
            writer.write(part.offset)
            writer.writeVarint(UInt64(part.chunks.count))
            for index in part.chunks { writer.write(index) }
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount(limit: Self.chunkReferenceLimit)) {
            chunks.append(try reader.readSpoolChunk())
        }
        for _ in 0..<(try reader.readCount(limit: Self.partLimit)) {
            var part = Part(spool: try SpoolID(decoding: &reader), offset: try reader.read())
            for _ in 0..<(try reader.readCount(limit: Self.chunkReferenceLimit)) {
                part.chunks.append(try reader.read())
            }
            guard let highest = part.chunks.max(), highest < chunks.count else { throw .invalid("spool's pieces") }
            parts.append(part)
        }
    }
}

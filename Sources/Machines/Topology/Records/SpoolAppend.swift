package import Primitives

/// Adds to several spools at once, and holds what they have in common only once.
package struct SpoolAppend: Hashable, Sendable {
    /// What a writer has yet to add to one spool.
    package struct Backlog {
        package let spool: SpoolID
        package fileprivate(set) var offset: Int
        /// Indices into the table of all backlogs.
        package fileprivate(set) var pieces: ArraySlice<Int>

        package init(spool: SpoolID, offset: Int, pieces: [Int]) {
            (self.spool, self.offset, self.pieces) = (spool, offset, pieces[...])
        }
    }

    struct Part: Hashable, Sendable {
        let spool: SpoolID
        let offset: UInt32
        /// Indices into the command's `pieces`; not empty.
        var pieces: [UInt16] = []
    }

    /// With `Spools.pieceLimit`, these keep a command within `TopologyRequest.sizeLimit`.
    private static let partLimit = 2_048
    private static let useLimit = 16_384

    private(set) var pieces: [Bytes] = []
    private(set) var parts: [Part] = []

    package var isEmpty: Bool { parts.isEmpty }

    /// Takes as much as fits into one command. The backlogs take turns, so that those with equal pieces stay in step.
    ///
    /// - Parameter table: none of its pieces is empty, or longer than `Spools.pieceLimit`.
    package init(taking backlogs: inout [Backlog], of table: [Bytes]) {
        let chosen = backlogs.indices.filter { !backlogs[$0].pieces.isEmpty }.prefix(Self.partLimit).map(\.self)
        parts = chosen.map { Part(spool: backlogs[$0].spool, offset: UInt32(backlogs[$0].offset)) }
        var numbers: [Int: UInt16] = [:]
        var (bytes, uses, active) = (0, 0, Array(parts.indices))
        while !active.isEmpty, uses + active.count <= Self.useLimit {
            active = active.filter { part in
                let index = chosen[part]
                guard let piece = backlogs[index].pieces.first, case let length = table[piece].count,
                    backlogs[index].offset - Int(parts[part].offset) + length <= Spools.pieceLimit,
                    numbers[piece] != nil || bytes + length <= Spools.pieceLimit
                else { return false }
                let number = numbers[piece] ?? UInt16(pieces.count)
                if numbers.updateValue(number, forKey: piece) == nil {
                    pieces.append(table[piece])
                    bytes += length
                }
                parts[part].pieces.append(number)
                backlogs[index].pieces.removeFirst()
                backlogs[index].offset += length
                return true
            }
            uses += active.count
        }
        parts.removeAll { $0.pieces.isEmpty }
    }

    /// Commands with the same effect, but a copy for each spool, for clusters without the feature `shared_spools`.
    package var unshared: [TopologyCommand] {
        parts.map { part in
            var writer = ByteWriter()
            for index in part.pieces { writer.write(pieces[Int(index)]) }
            return .appendToSpool(part.spool, offset: part.offset, writer.take())
        }
    }

    /// Two lists with varint counts: the length-prefixed pieces, and the parts. Each of those has its spool's ID, its
    /// offset (u32), and a list of indices (u16).
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(pieces.count))
        for piece in pieces { writer.writeLengthPrefixed(piece) }
        writer.writeVarint(UInt64(parts.count))
        for part in parts {
            part.spool.encode(into: &writer)
            writer.write(part.offset)
            writer.writeVarint(UInt64(part.pieces.count))
            for index in part.pieces { writer.write(index) }
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.readCount(limit: Self.useLimit)) { pieces.append(try reader.readSpoolPiece()) }
        for _ in 0..<(try reader.readCount(limit: Self.partLimit)) {
            var part = Part(spool: try SpoolID(decoding: &reader), offset: try reader.read())
            for _ in 0..<(try reader.readCount(limit: Self.useLimit)) { part.pieces.append(try reader.read()) }
            guard let highest = part.pieces.max(), highest < pieces.count else { throw .invalid("spool's pieces") }
            parts.append(part)
        }
    }
}

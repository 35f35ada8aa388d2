import Primitives

extension ByteWriter {
    mutating func writeOptionalVarint(_ value: UInt64?) {
        write(value == nil ? 0 : 1 as UInt8)
        if let value { writeVarint(value) }
    }
}

extension ByteReader {
    mutating func readOptionalVarint() throws(DecodingFailure) -> UInt64? { try readBool() ? try readVarint() : nil }

    mutating func readBool() throws(DecodingFailure) -> Bool {
        let byte = try read(UInt8.self)
        guard byte < 2 else { throw .invalid("flag") }
        return byte == 1
    }

    /// Reads a name, which has to be valid UTF-8 so that it is encoded again as the same bytes.
    mutating func readName() throws(DecodingFailure) -> String {
        let bytes = try readLengthPrefixed(limit: StreamCommand.nameLimit)
        guard let name = String(validating: bytes, as: UTF8.self) else { throw .invalid("name") }
        return name
    }

    mutating func readOffset() throws(DecodingFailure) -> UInt64 {
        let offset = try readVarint()
        guard offset <= StreamChunk.offsetLimit else { throw .invalid("offset") }
        return offset
    }

    /// Reads a count and that many items, each of which takes at least one byte.
    mutating func readList<Item>(
        _ item: (inout ByteReader) throws(DecodingFailure) -> Item
    ) throws(DecodingFailure) -> [Item] {
        let count = try readVarint()
        guard count <= UInt64(remaining) else { throw .truncated }
        var items: [Item] = []
        for _ in 0..<count { items.append(try item(&self)) }
        return items
    }
}

import Primitives

/// One entry of a map. Maps keep their order and may repeat a key.
package struct StreamProperty: Hashable, Sendable {
    package var key: String
    package var value: String

    package init(_ key: String, _ value: String) {
        self.key = key
        self.value = value
    }
}

extension [StreamProperty] {
    /// The value of the last entry with this key.
    package subscript(key: String) -> String? { last { $0.key == key }?.value }
}

package enum StreamOffsetSpecification: Hashable, Sendable {
    case first
    case last
    case next
    case offset(UInt64)
    /// Milliseconds since 1970.
    case timestamp(Int64)
}

package struct StreamCommandVersions: Hashable, Sendable {
    package var key: UInt16
    package var min: UInt16
    package var max: UInt16

    package init(key: UInt16, min: UInt16, max: UInt16) {
        self.key = key
        self.min = min
        self.max = max
    }
}

extension ByteReader {
    /// The maximum number of items in a decoded list. An item takes more memory than its encoding.
    private static let listLimit = 65_536

    /// Reads a string in place. Returns nil for the null string.
    @inline(__always)
    mutating func readRawText() throws(DecodingFailure) -> UnsafeRawBufferPointer? {
        let length: Int16 = try readBigEndian()
        return length == -1 ? nil : try readBytes(Int(length))
    }

    /// Reads a string. The null string is read as an empty one.
    mutating func readText() throws(DecodingFailure) -> String {
        guard let raw = try readRawText() else { return "" }
        guard let text = String(validating: raw, as: UTF8.self) else { throw .invalid("UTF-8") }
        return text
    }

    mutating func readItems<Item>(
        _ item: (inout ByteReader) throws(DecodingFailure) -> Item
    ) throws(DecodingFailure) -> [Item] {
        let count = Int(try readBigEndian(UInt32.self))
        guard count <= min(remaining, ByteReader.listLimit) else { throw .invalid("number of items") }
        var items: [Item] = []
        for _ in 0..<count { items.append(try item(&self)) }
        return items
    }

    mutating func readTexts() throws(DecodingFailure) -> [String] {
        try readItems { reader throws(DecodingFailure) in try reader.readText() }
    }

    /// Reads a map. Some clients omit an empty map at the end of a frame.
    mutating func readProperties() throws(DecodingFailure) -> [StreamProperty] {
        guard !isAtEnd else { return [] }
        return try readItems { reader throws(DecodingFailure) in
            StreamProperty(try reader.readText(), try reader.readText())
        }
    }

    mutating func readCode() throws(DecodingFailure) -> StreamCode { StreamCode(rawValue: try readBigEndian()) }

    /// Returns nil for type 0, with which a consumer keeps the position of its subscription.
    mutating func readOffsetSpecification() throws(DecodingFailure) -> StreamOffsetSpecification? {
        switch try readBigEndian(UInt16.self) {
        case 0: return nil
        case 1: return .first
        case 2: return .last
        case 3: return .next
        case 4: return .offset(try readBigEndian())
        case 5: return .timestamp(try readBigEndian())
        default: throw .invalid("offset type")
        }
    }

    mutating func readCommandVersions() throws(DecodingFailure) -> [StreamCommandVersions] {
        try readItems { reader throws(DecodingFailure) in
            StreamCommandVersions(
                key: try reader.readBigEndian(), min: try reader.readBigEndian(), max: try reader.readBigEndian())
        }
    }
}

extension ByteWriter {
    /// Writes a string, truncated if it is too long for its length field.
    mutating func writeText(_ text: String) {
        var text = text
        text.withUTF8 { utf8 in
            let length = Swift.min(utf8.count, Int(Int16.max))
            writeBigEndian(Int16(length))
            write(UnsafeRawBufferPointer(start: utf8.baseAddress, count: length))
        }
    }

    mutating func writeItems<Item>(_ items: [Item], _ item: (inout ByteWriter, Item) -> Void) {
        writeBigEndian(UInt32(items.count))
        for value in items { item(&self, value) }
    }

    mutating func writeTexts(_ texts: [String]) { writeItems(texts) { $0.writeText($1) } }

    mutating func writeProperties(_ properties: [StreamProperty]) {
        writeItems(properties) {
            $0.writeText($1.key)
            $0.writeText($1.value)
        }
    }

    mutating func writeOffsetSpecification(_ specification: StreamOffsetSpecification?) {
        switch specification {
        case nil: writeBigEndian(UInt16(0))
        case .first: writeBigEndian(UInt16(1))
        case .last: writeBigEndian(UInt16(2))
        case .next: writeBigEndian(UInt16(3))
        case .offset(let offset):
            writeBigEndian(UInt16(4))
            writeBigEndian(offset)
        case .timestamp(let time):
            writeBigEndian(UInt16(5))
            writeBigEndian(time)
        }
    }

    mutating func writeCommandVersions(_ versions: [StreamCommandVersions]) {
        writeItems(versions) { writer, command in
            for field in [command.key, command.min, command.max] { writer.writeBigEndian(field) }
        }
    }
}

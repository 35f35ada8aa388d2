public import Primitives

extension ByteReader {
    /// One length octet and that many bytes, in place; not checked to be UTF-8.
    @inlinable public mutating func readShortBytes() throws(DecodingFailure) -> UnsafeRawBufferPointer {
        let count = try read(UInt8.self)
        return try readBytes(Int(count))
    }

    /// Reads a `shortstr` of a method without content. As in RabbitMQ, it must be valid UTF-8.
    public mutating func readShortString() throws(DecodingFailure) -> String {
        let bytes = try readShortBytes()
        guard let text = String(validating: bytes, as: UTF8.self) else { throw .invalid("UTF-8 in a short string") }
        return text
    }

    /// Reads a `shortstr` of a method with content, where RabbitMQ accepts any bytes. Invalid UTF-8 is repaired.
    public mutating func readRepairedString() throws(DecodingFailure) -> String {
        String(decoding: try readShortBytes(), as: UTF8.self).clipped(toBytes: 255)
    }

    /// A `longstr` in place: any bytes, up to what the frame holds.
    @inlinable public mutating func readLongBytes() throws(DecodingFailure) -> UnsafeRawBufferPointer {
        let count = try readBigEndian(UInt32.self)
        return try readBytes(Int(count))
    }

    /// A `longstr`, copied.
    public mutating func readLongString() throws(DecodingFailure) -> Bytes { Bytes(copying: try readLongBytes()) }
}

extension ByteWriter {
    /// Appends a `shortstr`, truncated to 255 bytes at a character boundary. Only the broker's own texts can be longer.
    public mutating func writeShortString(_ text: String) {
        let text = text.clipped(toBytes: 255)
        write(UInt8(text.utf8.count))
        write(utf8: text)
    }

    mutating func writeShortBytes(_ bytes: UnsafeRawBufferPointer) {
        precondition(bytes.count <= 255)
        write(UInt8(bytes.count))
        write(bytes)
    }

    /// Appends a `shortstr`.
    ///
    /// - Parameter original: the invalid UTF-8 that `text` was decoded from. It is written unless `text` has changed.
    mutating func writeShortString(_ text: String, original: Bytes?) {
        if let original, text.utf8.elementsEqual(String(decoding: original).utf8) {
            original.withUnsafeBytes { writeShortBytes($0) }
        } else {
            writeShortString(text)
        }
    }

    /// A `longstr`.
    public mutating func writeLongString(_ bytes: Bytes) {
        writeBigEndian(UInt32(bytes.count))
        write(bytes)
    }

    /// A `longstr` from text.
    public mutating func writeLongString(_ text: String) {
        writeBigEndian(UInt32(text.utf8.count))
        write(utf8: text)
    }

    mutating func overwriteBigEndian(at offset: Int, with value: UInt32) {
        overwrite(at: offset, with: value.byteSwapped)
    }
}

extension String {
    /// The longest prefix of whole characters that fits into `limit` bytes of UTF-8.
    public func clipped(toBytes limit: Int) -> String {
        guard utf8.count > limit else { return self }
        var end = startIndex
        var count = 0
        for index in indices {
            let next = self.index(after: index)
            count += utf8.distance(from: index, to: next)
            if count > limit { break }
            end = next
        }
        return String(self[..<end])
    }
}

import Primitives

/// The properties of a publish that the broker needs, found in one pass over the raw bytes without allocating.
///
/// The scan validates everything that decoding would, so scanned bytes can be sent to any consumer. Strings may be any
/// bytes, as in RabbitMQ. Ranges are offsets in the scanned buffer and exclude length prefixes. An absent property has
/// an empty range and no flag.
public struct PropertyScan: Hashable, Sendable {
    /// The properties present.
    public private(set) var flags: PropertyFlags
    /// 1 transient, 2 persistent; 0 when absent.
    public private(set) var deliveryMode: UInt8 = 0
    /// 0 when absent.
    public private(set) var priority: UInt8 = 0
    /// The fields of the header table, without its length word.
    public private(set) var headers = 0..<0
    /// The offset of the header table, or the offset at which it would be inserted.
    private(set) var headersPosition = 0
    /// The TTL in milliseconds, as decimal text.
    public private(set) var expiration = 0..<0
    /// The queue for replies.
    public private(set) var replyTo = 0..<0
    /// The user the publisher claims to be.
    public private(set) var userID = 0..<0
    /// The publisher's ID for the message.
    public private(set) var messageID = 0..<0

    /// Scans the property flags and the property list, which must fill `raw`.
    ///
    /// - Throws: 501.
    public init(_ raw: UnsafeRawBufferPointer) throws(AMQPError) {
        do throws(DecodingFailure) {
            try self.init(scanning: raw)
        } catch {
            throw .syntax(error, in: MethodID(classID: 60, methodID: 0), name: "basic properties")
        }
    }

    private init(scanning raw: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(raw)
        flags = PropertyFlags(rawValue: try reader.readBigEndian(UInt16.self))
        guard flags.isDisjoint(with: .undefined) else { throw .invalid("property flags") }
        if flags.contains(.contentType) { _ = try reader.text() }
        if flags.contains(.contentEncoding) { _ = try reader.text() }
        headersPosition = reader.offset
        if flags.contains(.headers) {
            let fields = try reader.readLongBytes()
            headers = reader.offset - fields.count..<reader.offset
            try FieldTable.validate(fields: fields)
        }
        if flags.contains(.deliveryMode) { deliveryMode = try reader.read(UInt8.self) }
        if flags.contains(.priority) { priority = try reader.read(UInt8.self) }
        if flags.contains(.correlationID) { _ = try reader.text() }
        if flags.contains(.replyTo) { replyTo = try reader.text() }
        if flags.contains(.expiration) { expiration = try reader.text() }
        if flags.contains(.messageID) { messageID = try reader.text() }
        if flags.contains(.timestamp) { try reader.skip(8) }
        if flags.contains(.type) { _ = try reader.text() }
        if flags.contains(.userID) { userID = try reader.text() }
        if flags.contains(.appID) { _ = try reader.text() }
        if flags.contains(.clusterID) { _ = try reader.text() }
        guard reader.isAtEnd else { throw .invalid("bytes after the last property") }
    }

    /// Per-message time to live in milliseconds: nil when absent.
    ///
    /// - Throws: 406 when it is not a decimal number below 2^32 (RabbitMQ's limit for timers).
    public func expirationMilliseconds(in raw: UnsafeRawBufferPointer) throws(AMQPError) -> UInt64? {
        guard flags.contains(.expiration) else { return nil }
        var value: UInt64 = 0
        guard expiration.count > 0 && expiration.count <= 10 else { throw invalidExpiration(in: raw) }
        for index in expiration {
            let digit = raw[index] &- UInt8(ascii: "0")
            guard digit <= 9 else { throw invalidExpiration(in: raw) }
            value = value * 10 + UInt64(digit)
        }
        guard value <= UInt64(UInt32.max) else { throw invalidExpiration(in: raw) }
        return value
    }

    private func invalidExpiration(in raw: UnsafeRawBufferPointer) -> AMQPError {
        let text = String(decoding: raw[expiration], as: UTF8.self)
        return AMQPError(
            .preconditionFailed, "invalid expiration '\(text)': not a number of milliseconds below 2^32",
            method: BasicPublish.id)
    }

    /// The header table decoded; nil when absent.
    ///
    /// - Throws: 501, never for the buffer that was scanned.
    public func headerTable(in raw: UnsafeRawBufferPointer) throws(AMQPError) -> FieldTable? {
        guard flags.contains(.headers) else { return nil }
        do throws(DecodingFailure) {
            var reader = ByteReader(UnsafeRawBufferPointer(rebasing: raw[(headers.lowerBound - 4)...]))
            return try reader.readFieldTable()
        } catch {
            throw .syntax(error, in: MethodID(classID: 60, methodID: 0), name: "headers")
        }
    }

    /// Calls `visit` with the name and the value of each header.
    @inline(__always)
    public func forEachHeader(
        in raw: UnsafeRawBufferPointer, _ visit: (UnsafeRawBufferPointer, HeaderValue) throws(AMQPError) -> Void
    ) throws(AMQPError) {
        guard !headers.isEmpty else { return }
        let fields = UnsafeRawBufferPointer(rebasing: raw[headers])
        var reader = ByteReader(fields)
        while !reader.isAtEnd {
            // The scan validated these fields, so a failure means that `raw` is not the scanned buffer.
            guard let name = try? reader.readShortBytes() else { return }
            let start = reader.offset
            guard (try? reader.skipFieldValue(depth: 1)) != nil else { return }
            try visit(name, HeaderValue(raw: UnsafeRawBufferPointer(rebasing: fields[start..<reader.offset])))
        }
    }
}

/// A header's value in the receive buffer. It is decoded only on demand.
public struct HeaderValue {
    let raw: UnsafeRawBufferPointer

    /// The size of the type tag and the value.
    public var byteCount: Int { raw.count }

    /// The bytes of a long string or a byte array, without copying them; nil for other types.
    package var stringBytes: UnsafeRawBufferPointer? {
        guard raw.count >= 5, raw[0] == UInt8(ascii: "S") || raw[0] == UInt8(ascii: "x") else { return nil }
        return UnsafeRawBufferPointer(rebasing: raw[5...])
    }

    /// The type tag and the value, as they were received.
    package var encoded: UnsafeRawBufferPointer { raw }

    /// Whether it is a byte array rather than a string.
    package var isByteArray: Bool { raw.first == FieldTag.bytes }

    package var isCompound: Bool { raw.first == FieldTag.table || raw.first == FieldTag.array }

    /// The decoded value; nil if the bytes are invalid.
    public var decoded: FieldValue? {
        var reader = ByteReader(raw)
        return try? reader.readFieldValue(depth: 1)
    }
}

extension ByteReader {
    /// Skips a `shortstr` and returns the range of its bytes.
    fileprivate mutating func text() throws(DecodingFailure) -> Range<Int> {
        let count = try readShortBytes().count
        return offset - count..<offset
    }
}

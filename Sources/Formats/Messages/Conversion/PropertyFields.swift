import AMQP
import Primitives

/// The properties of AMQP 0-9-1, read in place. Absent ones are nil.
struct PropertyFields {
    var flags: PropertyFlags = []
    var contentType: UnsafeRawBufferPointer?
    var contentEncoding: UnsafeRawBufferPointer?
    /// Where the header table is, with its length. Without a table, the range is empty and marks where it would be.
    var headerRange = 0..<0
    var deliveryMode: UInt8?
    var priority: UInt8?
    var correlationID: UnsafeRawBufferPointer?
    var replyTo: UnsafeRawBufferPointer?
    var messageID: UnsafeRawBufferPointer?
    var timestamp: UInt64?
    var type: UnsafeRawBufferPointer?
    var userID: UnsafeRawBufferPointer?
    var appID: UnsafeRawBufferPointer?

    /// Reads the flags and the list. The header table is not validated.
    init(_ raw: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(raw)
        flags = PropertyFlags(rawValue: try reader.readBigEndian(UInt16.self))
        if flags.contains(.contentType) { contentType = try reader.readShortBytes() }
        if flags.contains(.contentEncoding) { contentEncoding = try reader.readShortBytes() }
        let start = reader.offset
        if flags.contains(.headers) { _ = try reader.readLongBytes() }
        headerRange = start..<reader.offset
        if flags.contains(.deliveryMode) { deliveryMode = try reader.read(UInt8.self) }
        if flags.contains(.priority) { priority = try reader.read(UInt8.self) }
        if flags.contains(.correlationID) { correlationID = try reader.readShortBytes() }
        if flags.contains(.replyTo) { replyTo = try reader.readShortBytes() }
        if flags.contains(.expiration) { _ = try reader.readShortBytes() }
        if flags.contains(.messageID) { messageID = try reader.readShortBytes() }
        if flags.contains(.timestamp) { timestamp = try reader.readBigEndian(UInt64.self) }
        if flags.contains(.type) { type = try reader.readShortBytes() }
        if flags.contains(.userID) { userID = try reader.readShortBytes() }
        if flags.contains(.appID) { appID = try reader.readShortBytes() }
    }
}

public import Primitives

/// Which properties a content header carries, highest bit first (AMQP 0-9-1, section 4.2.6.1).
public struct PropertyFlags: OptionSet, Hashable, Sendable {
    /// The word on the wire.
    public let rawValue: UInt16
    /// Creates the flags from their wire format.
    @inlinable public init(rawValue: UInt16) { self.rawValue = rawValue }

    /// MIME type of the body.
    public static let contentType = PropertyFlags(rawValue: 1 << 15)
    /// MIME encoding of the body.
    public static let contentEncoding = PropertyFlags(rawValue: 1 << 14)
    /// The header table.
    public static let headers = PropertyFlags(rawValue: 1 << 13)
    /// 1 transient, 2 persistent.
    public static let deliveryMode = PropertyFlags(rawValue: 1 << 12)
    /// The priority: 0 to 9 by the specification. Each queue decides how to use it.
    public static let priority = PropertyFlags(rawValue: 1 << 11)
    /// Matches a reply with its request.
    public static let correlationID = PropertyFlags(rawValue: 1 << 10)
    /// The queue for replies.
    public static let replyTo = PropertyFlags(rawValue: 1 << 9)
    /// The TTL in milliseconds, as decimal text.
    public static let expiration = PropertyFlags(rawValue: 1 << 8)
    /// The publisher's ID for the message.
    public static let messageID = PropertyFlags(rawValue: 1 << 7)
    /// Seconds since 1970.
    public static let timestamp = PropertyFlags(rawValue: 1 << 6)
    /// The application-defined message type.
    public static let type = PropertyFlags(rawValue: 1 << 5)
    /// The user who published; the broker checks it.
    public static let userID = PropertyFlags(rawValue: 1 << 4)
    /// The application that published.
    public static let appID = PropertyFlags(rawValue: 1 << 3)
    /// `cluster-id`, reserved since 0-9-1.
    public static let clusterID = PropertyFlags(rawValue: 1 << 2)
    /// The bits without a property. Bit 1 is unused. Bit 0 announces a second flag word, which 0-9-1 never needs.
    static let undefined = PropertyFlags(rawValue: 0b11)
}

/// The 14 properties of class basic. To pass a message through, keep the raw bytes and use `PropertyScan` instead.
///
/// A string property can hold any bytes, such as a UUID in `correlation-id`. Invalid UTF-8 is repaired in the `String`
/// value. The original bytes are encoded again unless the value is changed, and `subscript(bytes:)` returns them.
public struct BasicProperties: Hashable, Sendable {
    /// MIME type of the body.
    public var contentType: String?
    /// MIME encoding of the body.
    public var contentEncoding: String?
    /// The header table.
    public var headers: FieldTable?
    /// 1 transient, 2 persistent.
    public var deliveryMode: UInt8?
    /// The priority: 0 to 9 by the specification. Each queue decides how to use it.
    public var priority: UInt8?
    /// Matches a reply with its request.
    public var correlationID: String?
    /// The queue for replies.
    public var replyTo: String?
    /// The TTL in milliseconds, as decimal text.
    public var expiration: String?
    /// The publisher's ID for the message.
    public var messageID: String?
    /// Seconds since 1970.
    public var timestamp: UInt64?
    /// The application-defined message type.
    public var type: String?
    /// The user who published; the broker checks it.
    public var userID: String?
    /// The application that published.
    public var appID: String?
    /// `cluster-id`, reserved since 0-9-1.
    public var clusterID: String?
    /// The original bytes of the string properties that are not valid UTF-8.
    private var originals: [PropertyFlags: Bytes] = [:]

    /// Creates empty properties.
    public init() {}

    /// Decodes the property flags and the property list, which must fill `bytes`.
    ///
    /// - Throws: 501.
    public init(decoding bytes: UnsafeRawBufferPointer) throws(AMQPError) {
        do throws(DecodingFailure) {
            var reader = ByteReader(bytes)
            try self.init(from: &reader)
            guard reader.isAtEnd else { throw .invalid("bytes after the last property") }
        } catch {
            throw .syntax(error, in: MethodID(classID: 60, methodID: 0), name: "basic properties")
        }
    }

    private init(from reader: inout ByteReader) throws(DecodingFailure) {
        let flags = PropertyFlags(rawValue: try reader.readBigEndian(UInt16.self))
        guard flags.isDisjoint(with: .undefined) else { throw .invalid("property flags") }
        var originals: [PropertyFlags: Bytes] = [:]
        func readShortProperty(_ flag: PropertyFlags) throws(DecodingFailure) -> String? {
            guard flags.contains(flag) else { return nil }
            let bytes = try reader.readShortBytes()
            if let text = String(validating: bytes, as: UTF8.self) { return text }
            originals[flag] = Bytes(copying: bytes)
            return String(decoding: bytes, as: UTF8.self)
        }
        contentType = try readShortProperty(.contentType)
        contentEncoding = try readShortProperty(.contentEncoding)
        headers = flags.contains(.headers) ? try reader.readFieldTable() : nil
        deliveryMode = flags.contains(.deliveryMode) ? try reader.read(UInt8.self) : nil
        priority = flags.contains(.priority) ? try reader.read(UInt8.self) : nil
        correlationID = try readShortProperty(.correlationID)
        replyTo = try readShortProperty(.replyTo)
        expiration = try readShortProperty(.expiration)
        messageID = try readShortProperty(.messageID)
        timestamp = flags.contains(.timestamp) ? try reader.readBigEndian(UInt64.self) : nil
        type = try readShortProperty(.type)
        userID = try readShortProperty(.userID)
        appID = try readShortProperty(.appID)
        clusterID = try readShortProperty(.clusterID)
        self.originals = originals
    }

    /// Whether all string properties are valid UTF-8.
    public var areTexts: Bool { originals.isEmpty }

    private static func text(_ property: PropertyFlags) -> WritableKeyPath<BasicProperties, String?>? {
        switch property {
        case .contentType: \.contentType
        case .contentEncoding: \.contentEncoding
        case .correlationID: \.correlationID
        case .replyTo: \.replyTo
        case .expiration: \.expiration
        case .messageID: \.messageID
        case .type: \.type
        case .userID: \.userID
        case .appID: \.appID
        case .clusterID: \.clusterID
        default: nil
        }
    }

    /// The wire bytes of a string property, at most 255. Nil if the property is absent or is not a string.
    public subscript(bytes property: PropertyFlags) -> Bytes? {
        get {
            guard let path = BasicProperties.text(property), let text = self[keyPath: path] else { return nil }
            var writer = ByteWriter()
            writer.writeShortString(text, original: originals[property])
            let encodedBytes = writer.take()
            return encodedBytes[1..<encodedBytes.count]
        }
        set {
            guard let path = BasicProperties.text(property) else { return }
            let bytes = newValue.map { $0[0..<min($0.count, 255)] }
            self[keyPath: path] = bytes.map { String(decoding: $0) }
            let isText = bytes?.withUnsafeBytes { String(validating: $0, as: UTF8.self) != nil } ?? true
            originals[property] = isText ? nil : bytes
        }
    }

    /// The flags of the properties that are set.
    public var flags: PropertyFlags {
        var flags: PropertyFlags = []
        if contentType != nil { flags.insert(.contentType) }
        if contentEncoding != nil { flags.insert(.contentEncoding) }
        if headers != nil { flags.insert(.headers) }
        if deliveryMode != nil { flags.insert(.deliveryMode) }
        if priority != nil { flags.insert(.priority) }
        if correlationID != nil { flags.insert(.correlationID) }
        if replyTo != nil { flags.insert(.replyTo) }
        if expiration != nil { flags.insert(.expiration) }
        if messageID != nil { flags.insert(.messageID) }
        if timestamp != nil { flags.insert(.timestamp) }
        if type != nil { flags.insert(.type) }
        if userID != nil { flags.insert(.userID) }
        if appID != nil { flags.insert(.appID) }
        if clusterID != nil { flags.insert(.clusterID) }
        return flags
    }

    /// Appends the property flags and the property list.
    public func encode(into writer: inout ByteWriter) {
        writer.writeBigEndian(flags.rawValue)
        if let contentType { writer.writeShortString(contentType, original: originals[.contentType]) }
        if let contentEncoding { writer.writeShortString(contentEncoding, original: originals[.contentEncoding]) }
        if let headers { writer.writeFieldTable(headers) }
        if let deliveryMode { writer.write(deliveryMode) }
        if let priority { writer.write(priority) }
        if let correlationID { writer.writeShortString(correlationID, original: originals[.correlationID]) }
        if let replyTo { writer.writeShortString(replyTo, original: originals[.replyTo]) }
        if let expiration { writer.writeShortString(expiration, original: originals[.expiration]) }
        if let messageID { writer.writeShortString(messageID, original: originals[.messageID]) }
        if let timestamp { writer.writeBigEndian(timestamp) }
        if let type { writer.writeShortString(type, original: originals[.type]) }
        if let userID { writer.writeShortString(userID, original: originals[.userID]) }
        if let appID { writer.writeShortString(appID, original: originals[.appID]) }
        if let clusterID { writer.writeShortString(clusterID, original: originals[.clusterID]) }
    }

    /// Returns the encoded property flags and property list.
    public func encoded() -> Bytes {
        var writer = ByteWriter(capacity: 64)
        encode(into: &writer)
        return writer.take()
    }
}

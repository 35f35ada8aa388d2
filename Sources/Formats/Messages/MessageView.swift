public import AMQP
public import Primitives

/// The parts of a stored message, read in place. A view must not outlive the buffer that it was made from.
public struct MessageView {
    /// A reader that needs the properties and the body of AMQP 0-9-1 must check it, or use `withAMQP091`.
    public let format: MessageFormat
    /// How many entries at the start of the header `x-death` the broker itself wrote. Any others were sent by a client
    /// that republished a delivered message with its headers.
    public let deaths: Int
    /// `extraRoutingKeys` as they are stored, so that a view owns no memory.
    @usableFromInline let encodedKeys: UnsafeRawBufferPointer
    /// The exchange that the message was published to; at most 255 bytes.
    public let exchange: UnsafeRawBufferPointer
    /// At most 255 bytes.
    public let routingKey: UnsafeRawBufferPointer
    /// The property flags and list, as in a content header frame of AMQP 0-9-1. They have not been validated.
    public let properties: UnsafeRawBufferPointer
    /// The payload, as it was published.
    public let body: UnsafeRawBufferPointer

    /// Reads a stored message. All lengths are checked, because the bytes come from a disk or a peer.
    @inlinable public init(_ buffer: UnsafeRawBufferPointer) throws(UnreadableMessage) {
        var reader = ByteReader(buffer)
        let view: MessageView?
        do throws(DecodingFailure) {
            view = try MessageView(reading: &reader)
        } catch {
            throw .malformed(error)
        }
        guard let view else { throw reader.isAtEnd ? .malformed(.truncated) : .unknownFormat(buffer[reader.offset]) }
        self = view
    }

    /// Nil for an unknown format; the reader is then at the format byte.
    @inlinable @inline(__always)
    init?(reading reader: inout ByteReader) throws(DecodingFailure) {
        var origin = try reader.read(UInt8.self)
        var format = MessageFormat.amqp091
        var hasKeys = origin == Envelope.escape
        if hasKeys { origin = try reader.read() }
        if origin == Envelope.escape {
            var peeker = reader
            guard !peeker.isAtEnd, try peeker.read(UInt8.self) == MessageFormat.amqp10.rawValue else { return nil }
            reader = peeker
            format = .amqp10
            origin = try reader.read()
            hasKeys = origin == Envelope.escape
            if hasKeys { origin = try reader.read() }
            guard origin != Envelope.escape else { throw .invalid("origin") }
        }
        self.format = format
        encodedKeys =
            hasKeys
            ? try reader.readBytes(Int(try reader.read(UInt32.self))) : UnsafeRawBufferPointer(start: nil, count: 0)
        deaths = Int(origin - Envelope.published)
        exchange = try reader.readBytes(Int(try reader.read(UInt8.self)))
        routingKey = try reader.readBytes(Int(try reader.read(UInt8.self)))
        properties = try reader.readBytes(Int(try reader.read(UInt32.self)))
        body = try reader.readBytes(reader.remaining)
    }

    /// Additional routing keys for the message's dead letters; nil for almost all messages.
    public var extraRoutingKeys: ExtraRoutingKeys? {
        guard !encodedKeys.isEmpty else { return nil }
        var reader = ByteReader(encodedKeys)
        return try? ExtraRoutingKeys(decoding: &reader)
    }

    /// Passes the message in the format of AMQP 0-9-1 to `body`. A message in another format is converted first.
    package func withAMQP091<Value>(_ body: (MessageView) -> Value) -> Value {
        guard format != .amqp091 else { return body(self) }
        return amqp091Envelope().withUnsafeBytes { body((try? MessageView($0)) ?? self) }
    }

    package func amqp091Envelope() -> Bytes {
        var converted = ByteWriter(capacity: properties.count + body.count + 128)
        MessageConversion.appendAMQP091Envelope(of: self, to: &converted)
        return converted.take()
    }

    /// The properties by which exchanges route the message; nil if they are malformed.
    package var routingProperties: BasicProperties? {
        format == .amqp091 ? decodedProperties : MessageConversion.amqp091Properties(of: self)
    }

    /// The decoded properties; nil if they are malformed.
    public var decodedProperties: BasicProperties? { try? BasicProperties(decoding: properties) }

    /// Whether the property flags announce a header table. Nothing is parsed.
    @inlinable @inline(__always)
    public var hasHeaders: Bool {
        properties.count > 6 && properties[0] & UInt8(PropertyFlags.headers.rawValue >> 8) != 0
    }

    /// Finds a header without decoding the others. If the name occurs several times, the last value counts.
    ///
    /// - Returns: nil if the header is absent or the properties are malformed.
    public func header(_ name: StaticString) -> HeaderValue? {
        let name = name.bytes
        guard hasHeaders, mayContain(shortString: name), let scan = try? PropertyScan(properties) else { return nil }
        var found: HeaderValue?
        try? scan.forEachHeader(in: properties) { key, value in if key.elementsEqual(name) { found = value } }
        return found
    }

    /// Searches the raw properties, which is faster than parsing them but may give a false positive.
    private func mayContain(shortString name: UnsafeRawBufferPointer) -> Bool {
        guard let first = name.first else { return true }
        guard let length = UInt8(exactly: name.count), properties.count > name.count else { return false }
        for index in 0..<properties.count - name.count
        where properties[index] == length && properties[index + 1] == first {
            if properties[(index + 1)...].starts(with: name) { return true }
        }
        return false
    }
}

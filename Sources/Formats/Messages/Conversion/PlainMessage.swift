import AMQP
import AMQP10
import Primitives

/// An envelope in the format of AMQP 0-9-1 whose properties and headers all have exact counterparts in AMQP 1.0.
///
/// Most messages are plain. They get the same sections as from `AMQP091Content`, but without an allocation.
struct PlainMessage {
    /// Bounds the search for repeated names.
    private static let maximumHeaders = 32

    private let envelope: MessageView
    private let scan: PropertyScan
    private let fields: PropertyFields
    private let ttl: UInt64?

    /// Nil if the message is not plain.
    init?(_ envelope: MessageView) {
        let raw = envelope.properties
        guard let scan = try? PropertyScan(raw), let fields = try? PropertyFields(raw) else { return nil }
        self.envelope = envelope
        self.scan = scan
        self.fields = fields
        ttl = try? scan.expirationMilliseconds(in: raw)
        guard hasPlainProperties, hasPlainHeaders else { return nil }
    }

    private var hasPlainProperties: Bool {
        func isText(_ text: UnsafeRawBufferPointer?) -> Bool { text?.isUTF8 ?? true }
        func isPlainID(_ id: UnsafeRawBufferPointer?) -> Bool {
            guard let id, AMQP10Value.Bits128(urn: id) != nil else { return isText(id) }
            return !id.contains { (UInt8(ascii: "A")...UInt8(ascii: "F")).contains($0) }
        }
        if fields.flags.contains(.expiration) {
            guard ttl != nil else { return false }
            if scan.expiration.count > 1, envelope.properties[scan.expiration.lowerBound] == UInt8(ascii: "0") {
                return false
            }
        }
        if let mode = fields.deliveryMode, mode != 1, mode != 2 { return false }
        if let seconds = fields.timestamp, seconds > AMQP10Value.maximumSeconds { return false }
        if let type = fields.type, type.equals(BodyLayout.encodedType) { return false }
        return !fields.flags.contains(.clusterID) && isPlainID(fields.messageID) && isPlainID(fields.correlationID)
            && isText(fields.contentType) && isText(fields.contentEncoding) && isText(fields.appID)
    }

    private var hasPlainHeaders: Bool {
        guard !scan.headers.isEmpty else { return true }
        return withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer.self, capacity: Self.maximumHeaders) { names in
            var count = 0
            var isPlain = true
            try? scan.forEachHeader(in: envelope.properties) { name, value in
                guard isPlain else { return }
                isPlain =
                    count < Self.maximumHeaders && name.isPlainHeaderName && value.isPlain
                    && !names[0..<count].contains { $0.count == name.count && $0.elementsEqual(name) }
                guard isPlain else { return }
                names.initializeElement(at: count, to: name)
                count += 1
            }
            return isPlain
        }
    }

    func appendSections(to writer: inout ByteWriter) {
        writer.writeAMQP10Descriptor(.header)
        let list = writer.beginAMQP10List()
        writer.writeAMQP10(.boolean(fields.deliveryMode == 2))
        writer.writeAMQP10(fields.priority.map { .ubyte($0) } ?? .null)
        writer.writeAMQP10(ttl.map { .uint(UInt32(clamping: $0)) } ?? .null)
        writer.endAMQP10(list, itemCount: 3)
        appendSectionsAfterHeader(to: &writer)
    }

    func appendSectionsAfterHeader(to writer: inout ByteWriter) {
        appendAnnotations(to: &writer)
        appendProperties(to: &writer)
        appendApplicationProperties(to: &writer)
        BodyLayout.data.appendSections(of: envelope.body, to: &writer)
    }

    private func appendAnnotations(to writer: inout ByteWriter) {
        writer.writeAMQP10Descriptor(.messageAnnotations)
        let map = writer.beginAMQP10Map()
        var count = 0
        func addKey(_ name: String, to writer: inout ByteWriter) {
            writer.writeAMQP10(.symbol(name))
            count += 2
        }
        addKey(ConversionName.exchange, to: &writer)
        writer.writeStringOrBinary(envelope.exchange)
        addKey(ConversionName.routingKey, to: &writer)
        writer.writeStringOrBinary(envelope.routingKey)
        if fields.deliveryMode == nil {
            addKey(ConversionName.noDeliveryMode, to: &writer)
            writer.writeAMQP10(.boolean(true))
        }
        if fields.flags.contains(.headers) && scan.headers.isEmpty {
            addKey(ConversionName.properties, to: &writer)
            // The property flags, and the length of an empty table.
            withUnsafeBytes(of: (PropertyFlags.headers.rawValue.bigEndian, UInt16(0), UInt16(0))) {
                writer.writeAMQP10(binary: $0)
            }
        }
        if let type = fields.type {
            addKey(ConversionName.type, to: &writer)
            writer.writeStringOrBinary(type)
        }
        try? scan.forEachHeader(in: envelope.properties) { name, value in
            guard name.starts(with: "x-".utf8) else { return }
            writer.writeAMQP10(symbol: name)
            writer.writeAMQP10(plain: value)
            count += 2
        }
        writer.endAMQP10(map, itemCount: count)
    }

    private func appendProperties(to writer: inout ByteWriter) {
        let mapped: PropertyFlags = PropertyFlags.messageID.union(.userID).union(.replyTo).union(.correlationID)
            .union(.contentType).union(.contentEncoding).union(.timestamp).union(.appID)
        guard !fields.flags.isDisjoint(with: mapped) else { return }
        writer.writeAMQP10Descriptor(.properties)
        let list = writer.beginAMQP10List()
        writer.writeIdentifier(fields.messageID)
        if let user = fields.userID { writer.writeAMQP10(binary: user) } else { writer.writeAMQP10(.null) }
        // AMQP 0-9-1 has no `to` and no `subject`.
        writer.writeAMQP10(.null)
        writer.writeAMQP10(.null)
        if let queue = fields.replyTo {
            ReplyAddress.withAddress(ofQueue: queue) { writer.writeAMQP10(string: $0) }
        } else {
            writer.writeAMQP10(.null)
        }
        writer.writeIdentifier(fields.correlationID)
        writer.writeSymbolOrNull(fields.contentType)
        writer.writeSymbolOrNull(fields.contentEncoding)
        // AMQP 0-9-1 has no `absolute-expiry-time`.
        writer.writeAMQP10(.null)
        writer.writeAMQP10(fields.timestamp.map { AMQP10Value(seconds: $0) } ?? .null)
        if let app = fields.appID { writer.writeAMQP10(string: app) } else { writer.writeAMQP10(.null) }
        writer.endAMQP10(list, itemCount: PropertyField.groupID.rawValue + 1)
    }

    private func appendApplicationProperties(to writer: inout ByteWriter) {
        var map: OpenCompound?
        var count = 0
        try? scan.forEachHeader(in: envelope.properties) { name, value in
            guard !name.starts(with: "x-".utf8) else { return }
            if map == nil {
                writer.writeAMQP10Descriptor(.applicationProperties)
                map = writer.beginAMQP10Map()
            }
            writer.writeAMQP10(string: name)
            writer.writeAMQP10(plain: value)
            count += 2
        }
        if let map { writer.endAMQP10(map, itemCount: count) }
    }
}

extension HeaderValue {
    fileprivate var isPlain: Bool {
        guard let bytes = stringBytes else { return !isCompound && scalar != nil }
        return isByteArray || bytes.isUTF8
    }

    /// Converts a value of a fixed size without `decoded`, which allocates. Nil if the conversion is not exact.
    var scalar: AMQP10Value? {
        let bits = encoded.dropFirst().prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        switch encoded.first.map({ Unicode.Scalar($0) }) {
        case "V"?: return .null
        case "t"?: return .boolean(bits != 0)
        case "b"?: return .byte(Int8(truncatingIfNeeded: bits))
        case "B"?: return .ubyte(UInt8(truncatingIfNeeded: bits))
        case "s"?: return .short(Int16(truncatingIfNeeded: bits))
        case "u"?: return .ushort(UInt16(truncatingIfNeeded: bits))
        case "I"?: return .int(Int32(truncatingIfNeeded: bits))
        case "i"?: return .uint(UInt32(truncatingIfNeeded: bits))
        case "l"?, "L"?: return .long(Int64(truncatingIfNeeded: bits))
        case "f"?: return .float(Float(bitPattern: UInt32(truncatingIfNeeded: bits)))
        case "d"?: return .double(Double(bitPattern: bits))
        case "T"? where bits <= AMQP10Value.maximumSeconds: return AMQP10Value(seconds: bits)
        default: return nil
        }
    }
}

extension ByteWriter {
    mutating func writeStringOrBinary(_ bytes: UnsafeRawBufferPointer) {
        if bytes.isUTF8 { writeAMQP10(string: bytes) } else { writeAMQP10(binary: bytes) }
    }

    fileprivate mutating func writeSymbolOrNull(_ bytes: UnsafeRawBufferPointer?) {
        if let bytes { writeAMQP10(symbol: bytes) } else { writeAMQP10(.null) }
    }

    fileprivate mutating func writeIdentifier(_ bytes: UnsafeRawBufferPointer?) {
        guard let bytes else { return writeAMQP10(.null) }
        if let uuid = AMQP10Value.Bits128(urn: bytes) { writeAMQP10(.uuid(uuid)) } else { writeAMQP10(string: bytes) }
    }

    fileprivate mutating func writeAMQP10(plain value: HeaderValue) {
        guard let bytes = value.stringBytes else { return writeAMQP10(value.scalar ?? .null) }
        if value.isByteArray { writeAMQP10(binary: bytes) } else { writeAMQP10(string: bytes) }
    }
}

extension UnsafeRawBufferPointer {
    /// Whether `ItemMapping` has no special rule for a simple value of this name.
    fileprivate var isPlainHeaderName: Bool {
        guard isUTF8, !equals("CC"), !starts(with: "x-opt-".utf8) else { return false }
        return !equals("x-cc") && !equals("x-exchange") && !equals("x-routing-key") && !equals("x-basic-type")
    }

    fileprivate func equals(_ text: StaticString) -> Bool {
        count == text.utf8CodeUnitCount && elementsEqual(text.bytes)
    }
}

import AMQP
import AMQP10
package import Primitives

/// Converts between envelopes and the AMQP 1.0 messages of the stream protocol, with RabbitMQ's mapping.
///
/// A conversion never fails, because one record that cannot be read would block every consumer of its stream.
package enum MessageConversion {
    static let queueAddressPrefix = "/queues/"

    /// Appends the sections of the equivalent AMQP 1.0 message. Only headers that are not strings allocate memory.
    package static func appendAMQP10(of envelope: MessageView, to writer: inout ByteWriter) {
        let scan = try? PropertyScan(envelope.properties)
        let fields = scan.flatMap { _ in try? PropertyFields(envelope.properties) } ?? PropertyFields()
        let ttl = scan.flatMap { try? $0.expirationMilliseconds(in: envelope.properties) }
        appendHeader(fields, ttl: ttl, to: &writer)
        appendAnnotations(of: envelope, scan, type: fields.type, to: &writer)
        appendProperties(fields, to: &writer)
        if let scan { appendApplicationProperties(of: envelope, scan, to: &writer) }
        writer.writeAMQP10Descriptor(.data)
        writer.writeAMQP10(binary: envelope.body)
    }

    private static func appendHeader(_ fields: PropertyFields, ttl: UInt64?, to writer: inout ByteWriter) {
        writer.writeAMQP10Descriptor(.header)
        let list = writer.beginAMQP10List()
        writer.writeAMQP10(.boolean(fields.deliveryMode == 2))
        writer.writeAMQP10(fields.priority.map { .ubyte($0) } ?? .null)
        writer.writeAMQP10(ttl.map { .uint(UInt32(clamping: $0)) } ?? .null)
        writer.endAMQP10(list, itemCount: 3)
    }

    private static func appendAnnotations(
        of envelope: MessageView, _ scan: PropertyScan?, type: UnsafeRawBufferPointer?, to writer: inout ByteWriter
    ) {
        writer.writeAMQP10Descriptor(.messageAnnotations)
        let map = writer.beginAMQP10Map()
        var count = 0
        func add(_ name: StaticString, _ text: UnsafeRawBufferPointer, to writer: inout ByteWriter) {
            writer.writeAMQP10(symbol: name.bytes)
            writer.writeStringOrBinary(text)
            count += 2
        }
        add("x-exchange", envelope.exchange, to: &writer)
        add("x-routing-key", envelope.routingKey, to: &writer)
        if let type { add("x-basic-type", type, to: &writer) }
        try? scan?.forEachHeader(in: envelope.properties) { name, value in
            let isCC = name.equals("CC")
            guard isCC || name.isAnnotationName, name.isUTF8 else { return }
            // The keys of a map must be unique, and these three come from the envelope.
            if name.equals("x-exchange") || name.equals("x-routing-key") { return }
            if type != nil && name.equals("x-basic-type") { return }
            writer.writeAMQP10(symbol: isCC ? ("x-cc" as StaticString).bytes : name)
            writer.writeAMQP10(header: value)
            count += 2
        }
        writer.endAMQP10(map, itemCount: count)
    }

    private static func appendProperties(_ fields: PropertyFields, to writer: inout ByteWriter) {
        let mapped: PropertyFlags = [
            .messageID, .userID, .replyTo, .correlationID, .contentType, .contentEncoding, .timestamp, .appID,
        ]
        guard !fields.flags.isDisjoint(with: mapped) else { return }
        writer.writeAMQP10Descriptor(.properties)
        let list = writer.beginAMQP10List()
        writer.writeIdentifier(fields.messageID)
        if let user = fields.userID { writer.writeAMQP10(binary: user) } else { writer.writeAMQP10(.null) }
        // AMQP 0-9-1 has no `to` and no `subject`.
        writer.writeAMQP10(.null)
        writer.writeAMQP10(.null)
        writer.writeAMQP10(fields.replyTo.map { .string(queueAddressPrefix + percentEncoded($0)) } ?? .null)
        writer.writeIdentifier(fields.correlationID)
        writer.writeSymbolOrNull(fields.contentType)
        writer.writeSymbolOrNull(fields.contentEncoding)
        // It has no `absolute-expiry-time` either.
        writer.writeAMQP10(.null)
        writer.writeAMQP10(fields.timestamp.map { AMQP10Value(.timestamp($0)) } ?? .null)
        if let app = fields.appID, app.isUTF8 { writer.writeAMQP10(string: app) } else { writer.writeAMQP10(.null) }
        writer.endAMQP10(list, itemCount: PropertyField.groupID.rawValue + 1)
    }

    private static func appendApplicationProperties(
        of envelope: MessageView, _ scan: PropertyScan, to writer: inout ByteWriter
    ) {
        var map: OpenCompound?
        var count = 0
        try? scan.forEachHeader(in: envelope.properties) { name, value in
            // Application properties can only have simple values.
            guard !name.isAnnotationName, name.isUTF8, !value.isCompound else { return }
            if map == nil {
                writer.writeAMQP10Descriptor(.applicationProperties)
                map = writer.beginAMQP10Map()
            }
            writer.writeAMQP10(string: name)
            writer.writeAMQP10(header: value)
            count += 2
        }
        if let map { writer.endAMQP10(map, itemCount: count) }
    }

    private static func percentEncoded(_ name: UnsafeRawBufferPointer) -> String {
        var encoded = ""
        for byte in name {
            let character = Character(Unicode.Scalar(byte))
            if character.isASCII && (character.isLetter || character.isNumber || "-._~".contains(character)) {
                encoded.append(character)
            } else {
                encoded += (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
            }
        }
        return encoded
    }
}

extension ByteWriter {
    fileprivate mutating func writeStringOrBinary(_ bytes: UnsafeRawBufferPointer) {
        if bytes.isUTF8 { writeAMQP10(string: bytes) } else { writeAMQP10(binary: bytes) }
    }

    fileprivate mutating func writeSymbolOrNull(_ bytes: UnsafeRawBufferPointer?) {
        if let bytes, bytes.isUTF8 { writeAMQP10(symbol: bytes) } else { writeAMQP10(.null) }
    }

    /// Appends a message ID or a correlation ID.
    fileprivate mutating func writeIdentifier(_ bytes: UnsafeRawBufferPointer?) {
        guard let bytes else { return writeAMQP10(.null) }
        if let uuid = AMQP10Value.Bits128(urn: bytes) { writeAMQP10(.uuid(uuid)) } else { writeStringOrBinary(bytes) }
    }

    fileprivate mutating func writeAMQP10(header value: HeaderValue) {
        guard let bytes = value.stringBytes else { return writeAMQP10(value.decoded.map { AMQP10Value($0) } ?? .null) }
        if value.isByteArray { writeAMQP10(binary: bytes) } else { writeStringOrBinary(bytes) }
    }
}

extension UnsafeRawBufferPointer {
    fileprivate var isUTF8: Bool { allSatisfy { $0 < 0x80 } || String(validating: self, as: UTF8.self) != nil }

    fileprivate var isAnnotationName: Bool {
        count >= 2 && self[0] == UInt8(ascii: "x") && self[1] == UInt8(ascii: "-")
    }

    fileprivate func equals(_ text: StaticString) -> Bool {
        count == text.utf8CodeUnitCount && elementsEqual(text.bytes)
    }
}

package import Primitives

/// The sections of an AMQP 1.0 message, by their numeric descriptors and in their prescribed order.
package enum MessageSection: UInt8, Sendable, CaseIterable {
    case header = 0x70
    case deliveryAnnotations
    case messageAnnotations
    case properties
    case applicationProperties
    case data
    case sequence
    case value
    case footer

    private var symbol: String {
        switch self {
        case .header: "amqp:header:list"
        case .deliveryAnnotations: "amqp:delivery-annotations:map"
        case .messageAnnotations: "amqp:message-annotations:map"
        case .properties: "amqp:properties:list"
        case .applicationProperties: "amqp:application-properties:map"
        case .data: "amqp:data:binary"
        case .sequence: "amqp:amqp-sequence:list"
        case .value: "amqp:amqp-value:*"
        case .footer: "amqp:footer:map"
        }
    }

    package init(reading reader: inout ByteReader) throws(DecodingFailure) {
        guard try reader.readFormatCode() == .described else { throw .invalid("section") }
        let section: MessageSection? =
            if let number = try reader.readUnsigned() {
                UInt8(exactly: number).flatMap { MessageSection(rawValue: $0) }
            } else if case .symbol(let name) = try reader.readAMQP10Value() {
                MessageSection.allCases.first { $0.symbol == name }
            } else {
                nil
            }
        guard let section else { throw .invalid("section descriptor") }
        self = section
    }
}

/// The positions in the list of a `header` section.
package enum HeaderField: Int, Sendable { case durable, priority, ttl, firstAcquirer, deliveryCount }

/// A `header` section for a consumer.
package struct MessageHeader {
    package var isDurable = false
    package var priority: UInt8?
    /// In milliseconds.
    package var ttl: UInt32?
    package var isFirstAcquirer = false
    /// The earlier deliveries that have failed.
    package var deliveryCount: UInt32 = 0

    package init() {}

    package func write(to writer: inout ByteWriter) {
        writer.writeAMQP10Descriptor(.header)
        writer.writeCode(.list8)
        let start = writer.count
        writer.write(UInt8(0))
        writer.write(UInt8(HeaderField.deliveryCount.rawValue + 1))
        writer.writeAMQP10(flag: isDurable)
        writer.writeCode(priority == nil ? .null : .ubyte)
        if let priority { writer.write(priority) }
        if let ttl { writer.writeAMQP10(uint: ttl) } else { writer.writeCode(.null) }
        writer.writeAMQP10(flag: isFirstAcquirer)
        writer.writeAMQP10(uint: deliveryCount)
        writer.overwrite(at: start, with: UInt8(writer.count - start - 1))
    }
}

/// The positions in the list of a `properties` section.
package enum PropertyField: Int, Sendable {
    case messageID, userID, to, subject, replyTo, correlationID, contentType, contentEncoding, absoluteExpiryTime
    case creationTime, groupID, groupSequence, replyToGroupID
}

extension ByteWriter {
    /// Starts a section. The caller appends its value.
    package mutating func writeAMQP10Descriptor(_ section: MessageSection) {
        writeCode(.described)
        writeCode(.smallUlong)
        write(section.rawValue)
    }
}

/// A decoded AMQP 1.0 message. Its body is read in place, so it must not outlive the buffer that it was made from.
///
/// Decoding a message that has only a body allocates nothing.
package struct AMQP10Message {
    package enum Body {
        /// The bytes of a single `data` section; empty if the message has no body.
        case data(UnsafeRawBufferPointer)
        /// The bytes of several `data` sections, which form the body together.
        case joined([UnsafeRawBufferPointer])
        /// A `value` section, or `sequence` sections, with their descriptors. Their contents are not checked.
        case encoded(UnsafeRawBufferPointer)

        /// The bytes of a single `value` section that holds a string or a binary value. A string is not validated.
        package var stringOrBinaryValue: (bytes: UnsafeRawBufferPointer, isString: Bool)? {
            guard case .encoded(let sections) = self else { return nil }
            var reader = ByteReader(sections)
            guard (try? MessageSection(reading: &reader)) == .value, let code = try? reader.readFormatCode() else {
                return nil
            }
            let isString = code == .string8 || code == .string32
            guard isString || code == .binary8 || code == .binary32, let bytes = try? reader.readSized(code) else {
                return nil
            }
            return reader.isAtEnd ? (bytes, isString) : nil
        }
    }

    private var header: [AMQP10Value] = []
    private var properties: [AMQP10Value] = []
    package private(set) var annotations: [AMQP10Value.Pair] = []
    package private(set) var applicationProperties: [AMQP10Value.Pair] = []
    package private(set) var body = Body.data(UnsafeRawBufferPointer(start: nil, count: 0))
    /// Whether the message has a body section, which some clients omit.
    package private(set) var hasBody = false
    /// The encoded map of the footer, which is not checked; nil if there is none.
    package private(set) var footer: UnsafeRawBufferPointer?

    /// Decodes the sections that fill `buffer`. Clients differ in the order of the sections, so any order is accepted,
    /// as long as those of the body are adjacent. Delivery annotations are skipped.
    package init(_ buffer: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(buffer)
        var bodySoFar: (section: MessageSection, range: Range<Int>)?
        var laterData: [UnsafeRawBufferPointer] = []
        repeat {
            let start = reader.offset
            let section = try MessageSection(reading: &reader)
            switch section {
            case .header: header = try AMQP10Message.list(&reader)
            case .properties: properties = try AMQP10Message.list(&reader)
            case .messageAnnotations: annotations = try AMQP10Message.map(&reader)
            case .applicationProperties: applicationProperties = try AMQP10Message.map(&reader)
            case .deliveryAnnotations: try reader.skipAMQP10Value()
            case .footer:
                let mapStart = reader.offset
                try reader.skipAMQP10Value()
                footer = UnsafeRawBufferPointer(rebasing: buffer[mapStart..<reader.offset])
            case .data, .sequence, .value:
                if let bodySoFar, bodySoFar.section != section || bodySoFar.range.upperBound != start {
                    throw .invalid("body sections")
                }
                let bodyStart = bodySoFar?.range.lowerBound ?? start
                if section == .data {
                    let bytes = try AMQP10Message.binary(&reader)
                    if bodySoFar == nil { body = .data(bytes) } else { laterData.append(bytes) }
                } else {
                    try reader.skipAMQP10Value()
                    body = .encoded(UnsafeRawBufferPointer(rebasing: buffer[bodyStart..<reader.offset]))
                }
                bodySoFar = (section, bodyStart..<reader.offset)
            }
        } while !reader.isAtEnd
        if case .data(let first) = body, !laterData.isEmpty { body = .joined([first] + laterData) }
        hasBody = bodySoFar != nil
    }

    /// A field of the header; null if it is absent.
    package subscript(field: HeaderField) -> AMQP10Value {
        field.rawValue < header.count ? header[field.rawValue] : .null
    }

    /// A property; null if it is absent.
    package subscript(field: PropertyField) -> AMQP10Value {
        field.rawValue < properties.count ? properties[field.rawValue] : .null
    }

    /// Whether the message consists of its body alone.
    package var isBare: Bool {
        header.isEmpty && properties.isEmpty && annotations.isEmpty && applicationProperties.isEmpty && footer == nil
    }

    private static func binary(_ reader: inout ByteReader) throws(DecodingFailure) -> UnsafeRawBufferPointer {
        let code = try reader.readFormatCode()
        guard code == .binary8 || code == .binary32 else { throw .invalid("section: not binary") }
        return try reader.readSized(code)
    }

    private static func list(_ reader: inout ByteReader) throws(DecodingFailure) -> [AMQP10Value] {
        switch try reader.readAMQP10Value() {
        case .list(let items): return items
        case .null: return []
        default: throw .invalid("section: not a list")
        }
    }

    private static func map(_ reader: inout ByteReader) throws(DecodingFailure) -> [AMQP10Value.Pair] {
        switch try reader.readAMQP10Value() {
        case .map(let pairs): return pairs
        case .null: return []
        default: throw .invalid("section: not a map")
        }
    }
}

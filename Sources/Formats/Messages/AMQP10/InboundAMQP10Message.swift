import AMQP
import AMQP10
package import Primitives

/// The fields that the broker acts on in an AMQP 1.0 message from a publisher. They are read in place, without decoding
/// the rest, and an ordinary message allocates nothing.
package struct InboundAMQP10Message {
    /// The names of *directives*: annotations and application properties that instruct the broker, and so become
    /// headers of the broker's properties.
    private static let directives: Set = [
        "x-delay", "x-trace", "x-publishing-id", "x-publisher-name", "x-stream-filter-value",
    ]

    /// The property `to`, which addresses a message on a link without a target address.
    package private(set) var to: UnsafeRawBufferPointer?
    /// The property `subject`, which some version 1 addresses use as the routing key.
    package private(set) var subject: UnsafeRawBufferPointer?
    /// The annotation `x-opt-jms-dest`: `to` names a queue (0), a topic (1), or a temporary queue (2) or topic (3).
    package var jmsDestination: UInt8?
    package var isForJMSTopic: Bool { jmsDestination == 1 || jmsDestination == 3 }
    package var isForTemporaryJMSQueue: Bool { jmsDestination == 2 }
    /// The annotations `x-exchange` and `x-routing-key`, if they fit into an envelope.
    private(set) var exchange: UnsafeRawBufferPointer?
    package private(set) var routingKey: UnsafeRawBufferPointer?
    private var isDurable = false
    private var priority: UInt8?
    private var ttl: UInt32?
    private var creationTime: Int64?
    private var userID: UnsafeRawBufferPointer?
    private var headers: FieldTable?
    /// Whether the message has an `x-opt-delivery-time` in a form that has no effect.
    package private(set) var ignoresDelay = false
    private var directiveCount = 0

    /// Checks the structure of the message, so that it can later be delivered section by section.
    ///
    /// - Parameter now: the time from which `x-opt-delivery-time` counts.
    package init(_ message: UnsafeRawBufferPointer, now: @autoclosure () -> WallTime) throws(DecodingFailure) {
        var previous: MessageSection?
        try MessageSection.forEach(in: message) { section, value, bytes throws(DecodingFailure) in
            // Azure's Python clients put the delivery annotations at the end.
            guard section.mayFollow(previous) || (section == .deliveryAnnotations && bytes.isAtEnd(of: message)) else {
                throw .invalid("order of sections")
            }
            previous = section
            switch section {
            case .header: try value.forEachItem { readHeaderField($0, $1) }
            case .properties:
                try value.forEachItem { position, item throws(DecodingFailure) in try readProperty(position, item) }
            case .messageAnnotations, .applicationProperties:
                try value.forEachPair { key, value throws(DecodingFailure) in
                    guard let name = key.contents, name.starts(with: "x-".utf8) else { return }
                    try readDirective(String(decoding: name, as: UTF8.self), value, in: section, now: now)
                }
            case .data: guard value.bytes[0] & 0xEF == 0xA0 else { throw .invalid("section: not binary") }
            case .deliveryAnnotations, .sequence, .value, .footer: break
            }
        }
    }

    private mutating func readHeaderField(_ position: Int, _ value: EncodedValue) {
        switch HeaderField(rawValue: position) {
        case .durable?: isDurable = value.flag == true
        case .priority?: priority = value.integer.map { UInt8(clamping: $0) }
        case .ttl?: ttl = value.integer.map { UInt32(clamping: $0) }
        default: break
        }
    }

    private mutating func readProperty(_ position: Int, _ value: EncodedValue) throws(DecodingFailure) {
        switch PropertyField(rawValue: position) {
        case .to?: to = value.contents
        case .subject?: subject = value.contents
        case .creationTime?: creationTime = value.integer
        case .userID?:
            guard value.contents != nil || value.isNull else { throw .invalid("user-id: not binary") }
            // Some clients send an empty value for none.
            userID = value.contents?.isEmpty == false ? value.contents : nil
            guard userID?.count ?? 0 <= 255 else { throw .invalid("user-id: longer than 255 bytes") }
        default: break
        }
    }

    /// Annotations come first and take precedence, because a republished message has the broker's markers there.
    private mutating func readDirective(
        _ name: String, _ value: EncodedValue, in section: MessageSection, now: () -> WallTime
    ) throws(DecodingFailure) {
        func decode() throws(DecodingFailure) -> FieldValue {
            // Bound the number of directives, because each value has its own decoding budget.
            directiveCount += 1
            guard directiveCount <= 2 * InboundAMQP10Message.directives.count + 1 else {
                throw .invalid("\(name): repeated")
            }
            return FieldValue(try value.decoded())
        }
        let isAnnotation = section == .messageAnnotations
        var header = FieldTable.Field(name, .void)
        var replacesExisting = isAnnotation
        switch name {
        case _ where InboundAMQP10Message.directives.contains(name): header.value = try decode()
        case "x-exchange" where isAnnotation:
            exchange = value.contents.flatMap { $0.count <= 255 ? $0 : nil }
            return
        case "x-routing-key" where isAnnotation:
            routingKey = value.contents.flatMap { $0.count <= 255 ? $0 : nil }
            return
        case "x-opt-jms-dest" where isAnnotation:
            jmsDestination = value.integer.map { UInt8(clamping: $0) }
            return
        case "x-cc" where isAnnotation:
            header = FieldTable.Field("CC", try decode())
            guard case .array = header.value else { throw .invalid("x-cc: not a list") }
        case "x-opt-delivery-delay" where isAnnotation, "x-opt-delivery-time" where isAnnotation:
            guard let number = value.integer else { throw .invalid("\(name): not a number") }
            let start = name == "x-opt-delivery-time" ? Int64(clamping: now().milliseconds) : 0
            if start != 0 && FieldValue.int64(number).isMalformedDeliveryTime { ignoresDelay = true }
            guard number > start else { return }
            header = FieldTable.Field("x-delay", .int64(number - start))
            replacesExisting = false
        case "x-opt-delivery-time":
            let time = FieldValue(directive: value)
            if time?.isMalformedDeliveryTime ?? true { ignoresDelay = true }
            guard let delay = time?.delay(from: now()) else { return }
            header = FieldTable.Field("x-delay", .int64(Int64(clamping: delay)))
        default: return
        }
        if header.name == "x-delay", let earlierDelay = headers?[header.name]?.integer {
            let delay = header.value.integer ?? header.value.text.flatMap { Int64($0) } ?? 0
            // A negative value is the broker's marker for an elapsed delay, and a new delay replaces it. An application
            // property is delivered unchanged, so it is a new delay only if it differs from the marker.
            if earlierDelay < 0 && delay > 0 {
                replacesExisting = isAnnotation || name != "x-delay" || delay + earlierDelay != 0
            }
            if earlierDelay > 0 && delay < 0 { replacesExisting = false }
        }
        if headers == nil { headers = FieldTable() }
        if replacesExisting || headers?[header.name] == nil { headers?[header.name] = header.value }
    }

    /// Appends the broker's properties for the message's envelope. See ``MessageFormat/amqp10``.
    package func appendBrokerProperties(to writer: inout ByteWriter) {
        var flags: PropertyFlags = []
        if headers != nil { flags.insert(.headers) }
        if isDurable { flags.insert(.deliveryMode) }
        if priority != nil { flags.insert(.priority) }
        if ttl != nil { flags.insert(.expiration) }
        if creationTime != nil { flags.insert(.timestamp) }
        if userID != nil { flags.insert(.userID) }
        writer.writeBigEndian(flags.rawValue)
        if let headers { writer.writeFieldTable(headers) }
        if isDurable { writer.write(UInt8(2)) }
        if let priority { writer.write(priority) }
        if let ttl {
            let digits = String(ttl)
            writer.write(UInt8(digits.utf8.count))
            writer.write(utf8: digits)
        }
        if let creationTime { writer.writeBigEndian(UInt64(clamping: creationTime / 1_000)) }
        if let userID {
            writer.write(UInt8(userID.count))
            writer.write(userID)
        }
    }
}

extension MessageSection {
    /// Sections have a fixed order. Only `data` and `sequence` repeat, and a body has sections of one type.
    fileprivate func mayFollow(_ previous: MessageSection?) -> Bool {
        guard let previous else { return true }
        if previous.rawValue >= MessageSection.data.rawValue && self != .footer {
            return self == previous && self != .value
        }
        return rawValue > previous.rawValue
    }
}

extension UnsafeRawBufferPointer {
    fileprivate func isAtEnd(of enclosingBuffer: UnsafeRawBufferPointer) -> Bool {
        baseAddress.map { $0 + count } == enclosingBuffer.baseAddress.map { $0 + enclosingBuffer.count }
    }
}

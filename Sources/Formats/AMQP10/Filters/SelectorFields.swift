package import Primitives

package enum JMSHeader: String, Sendable {
    case deliveryMode = "JMSDeliveryMode"
    case priority = "JMSPriority"
    case messageID = "JMSMessageID"
    case timestamp = "JMSTimestamp"
    case correlationID = "JMSCorrelationID"
    case type = "JMSType"
    case expiration = "JMSExpiration"
    case userID = "JMSXUserID"
    case groupID = "JMSXGroupID"
    case groupSequence = "JMSXGroupSeq"

    /// The fields that have no value when a message is routed, or none that a selector could compare.
    static let unselectable: Set = [
        "JMSDestination", "JMSReplyTo", "JMSRedelivered", "JMSDeliveryTime", "JMSXDeliveryCount",
    ]
}

/// The fields of one AMQP 1.0 message, as a JMS consumer sees them. Each is decoded when the first selector reads it.
package final class SelectorFields {
    private static let stepsPerProperty = 8

    private var header: EncodedValue?
    private var properties: EncodedValue?
    private var applicationProperties: EncodedValue?
    private var headers: [JMSHeader: FilterValue] = [:]
    private var cachedProperties: [Bytes: FilterValue] = [:]
    /// Keeps the sections alive, if they are not the caller's.
    private var storage: UnsafeMutableRawBufferPointer?
    /// The bytes of the sections that precede the body.
    package private(set) var size = 0

    /// Reads a message in place, so the result must not outlive `sections`.
    package init(sections: UnsafeRawBufferPointer) {
        var reader = ByteReader(sections)
        // A valid message has at most five sections before its body.
        for _ in 0..<5 {
            guard let section = try? MessageSection(reading: &reader), let value = try? EncodedValue(reading: &reader),
                section.rawValue < MessageSection.data.rawValue
            else { return }
            if section == .header { header = value }
            if section == .properties { properties = value }
            if section == .applicationProperties { applicationProperties = value }
            size = reader.offset
        }
    }

    package convenience init(_ sections: Bytes) {
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: sections.count, alignment: 1)
        sections.withUnsafeBytes { copy.copyMemory(from: $0) }
        self.init(sections: UnsafeRawBufferPointer(copy))
        storage = copy
    }

    deinit { storage?.deallocate() }

    /// - Parameter steps: becomes 0 if it does not suffice to find an application property.
    func value(of field: FilterField, steps: inout Int) -> FilterValue {
        switch field {
        case .applicationProperty(let name): return applicationProperty(Bytes(name), steps: &steps)
        case .jms(let name):
            let value = headers[name] ?? decode(name)
            headers[name] = value
            return value
        case .priority, .property, .stored: return .unknown
        }
    }

    private func applicationProperty(_ name: Bytes, steps: inout Int) -> FilterValue {
        if let value = cachedProperties[name] { return value }
        var found: EncodedValue?
        var stepsLeft = steps
        name.withUnsafeBytes { name in
            try? applicationProperties?.forEachPair { key, value throws(DecodingFailure) in
                stepsLeft -= SelectorFields.stepsPerProperty
                if let text = key.contents, text.count == name.count {
                    stepsLeft -= name.count / 8
                    if text.elementsEqual(name) { found = value }
                }
                // Throwing ends the search.
                if found != nil || stepsLeft <= 0 { throw .truncated }
            }
        }
        steps = max(0, stepsLeft)
        let value = FilterValue(found)
        if found != nil || stepsLeft > 0 { cachedProperties[name] = value }
        return value
    }

    private func decode(_ name: JMSHeader) -> FilterValue {
        func property(_ field: PropertyField) -> EncodedValue? { properties?.item(at: field.rawValue) }
        switch name {
        case .deliveryMode:
            return .text(header?.item(at: HeaderField.durable.rawValue)?.flag == true ? "PERSISTENT" : "NON_PERSISTENT")
        case .priority: return .integer(Int128(min(header?.item(at: HeaderField.priority.rawValue)?.integer ?? 4, 9)))
        case .messageID: return SelectorFields.identifier(property(.messageID), isMessageID: true)
        case .correlationID: return SelectorFields.identifier(property(.correlationID), isMessageID: false)
        case .timestamp: return .integer(Int128(property(.creationTime)?.integer ?? 0))
        case .expiration: return .integer(Int128(property(.absoluteExpiryTime)?.integer ?? 0))
        case .type: return FilterValue(property(.subject))
        case .userID: return FilterValue(property(.userID))
        case .groupID: return FilterValue(property(.groupID))
        case .groupSequence: return FilterValue(property(.groupSequence))
        }
    }

    /// A message ID or a correlation ID as the string that the AMQP JMS mapping makes of it.
    private static func identifier(_ encoded: EncodedValue?, isMessageID: Bool) -> FilterValue {
        func prefixed(_ prefix: String, _ bytes: some Sequence<UInt8>) -> FilterValue {
            .binary(Bytes(Array(prefix.utf8) + bytes))
        }
        func hexadecimal(_ bytes: some Collection<UInt8>, digits: String) -> [UInt8] {
            let digits = Array(digits.utf8)
            return Array(unsafeUninitializedCapacity: 2 * bytes.count) { text, count in
                for byte in bytes {
                    (text[count], text[count + 1]) = (digits[Int(byte >> 4)], digits[Int(byte & 15)])
                    count += 2
                }
            }
        }
        guard let encoded, !encoded.isNull else { return .unknown }
        let code = FormatCode(rawValue: encoded.bytes[0])
        guard let contents = encoded.contents else {
            if case .integer(let number) = FilterValue(encoded) { return .text("ID:AMQP_ULONG:\(number)") }
            guard code == .uuid else { return .unknown }
            var text = hexadecimal(encoded.bytes.dropFirst(), digits: "0123456789abcdef")
            for position in [20, 16, 12, 8] { text.insert(UInt8(ascii: "-"), at: position) }
            return prefixed("ID:AMQP_UUID:", text)
        }
        if code == .binary8 || code == .binary32 {
            return prefixed("ID:AMQP_BINARY:", hexadecimal(contents, digits: "0123456789ABCDEF"))
        }
        guard contents.starts(with: "ID:".utf8) else {
            return prefixed(isMessageID ? "ID:AMQP_NO_PREFIX:" : "", contents)
        }
        let isAmbiguous = ["STRING", "UUID", "ULONG", "BINARY", "NO_PREFIX"].contains {
            contents.starts(with: "ID:AMQP_\($0):".utf8)
        }
        return prefixed(isAmbiguous ? "ID:AMQP_STRING:" : "", contents)
    }
}

extension EncodedValue {
    fileprivate func item(at wanted: Int) -> EncodedValue? {
        var found: EncodedValue?
        try? forEachItem { position, item throws(DecodingFailure) in
            guard position == wanted else { return }
            found = item
            throw .truncated
        }
        return found
    }
}

extension FilterValue {
    /// Lists, maps and arrays are not decoded, because no selector can compare them.
    fileprivate init(_ encoded: EncodedValue?) {
        if let contents = encoded?.contents {
            self = .binary(Bytes(copying: contents))
        } else if let encoded, (4...9).contains(encoded.bytes[0] >> 4), let value = try? encoded.decoded() {
            self.init(value)
        } else {
            self = .unknown
        }
    }
}

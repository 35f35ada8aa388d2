package import Primitives

/// The identifier of a property of MQTT 5.0 (section 2.2.2.2).
package enum Property: UInt8, CaseIterable, Sendable {
    case payloadFormat = 0x01
    case messageExpiry = 0x02
    case contentType = 0x03
    case responseTopic = 0x08
    case correlationData = 0x09
    case subscriptionID = 0x0B
    case sessionExpiry = 0x11
    case assignedClientID = 0x12
    case serverKeepAlive = 0x13
    case authenticationMethod = 0x15
    case authenticationData = 0x16
    case requestProblemInformation = 0x17
    case willDelay = 0x18
    case requestResponseInformation = 0x19
    case responseInformation = 0x1A
    case serverReference = 0x1C
    case reasonString = 0x1F
    case receiveMaximum = 0x21
    case topicAliasMaximum = 0x22
    case topicAlias = 0x23
    case maximumQoS = 0x24
    case retainAvailable = 0x25
    case userProperty = 0x26
    case maximumPacketSize = 0x27
    case wildcardsAvailable = 0x28
    case subscriptionIDsAvailable = 0x29
    case sharedSubscriptionsAvailable = 0x2A

    enum ValueType { case byte, uint16, uint32, varint, text, binary, pair }

    var valueType: ValueType {
        switch self {
        case .payloadFormat, .requestProblemInformation, .requestResponseInformation, .maximumQoS, .retainAvailable,
            .wildcardsAvailable, .subscriptionIDsAvailable, .sharedSubscriptionsAvailable:
            .byte
        case .serverKeepAlive, .receiveMaximum, .topicAliasMaximum, .topicAlias: .uint16
        case .messageExpiry, .sessionExpiry, .willDelay, .maximumPacketSize: .uint32
        case .subscriptionID: .varint
        case .contentType, .responseTopic, .assignedClientID, .authenticationMethod, .responseInformation,
            .serverReference, .reasonString:
            .text
        case .correlationData, .authenticationData: .binary
        case .userProperty: .pair
        }
    }
}

package struct PropertySet: ExpressibleByArrayLiteral, Sendable {
    fileprivate var bits: UInt64 = 0

    package init(arrayLiteral properties: Property...) {
        for property in properties { bits |= 1 << property.rawValue }
    }

    package func contains(_ property: Property) -> Bool { bits & (1 << property.rawValue) != 0 }

    func union(_ other: PropertySet) -> PropertySet {
        var sum = self
        sum.bits |= other.bits
        return sum
    }

    /// The properties that a server passes on to subscribers unchanged.
    package static let forwarded: PropertySet = [
        .payloadFormat, .contentType, .responseTopic, .correlationData, .userProperty,
    ]
    static let publish = forwarded.union([.messageExpiry, .topicAlias])
    static let delivery = publish.union([.subscriptionID])
    static let will = forwarded.union([.messageExpiry, .willDelay])
    static let connect: PropertySet = [
        .sessionExpiry, .authenticationMethod, .authenticationData, .requestProblemInformation,
        .requestResponseInformation, .receiveMaximum, .topicAliasMaximum, .userProperty, .maximumPacketSize,
    ]
    static let connack: PropertySet = [
        .sessionExpiry, .assignedClientID, .serverKeepAlive, .authenticationMethod, .authenticationData,
        .responseInformation, .serverReference, .reasonString, .receiveMaximum, .topicAliasMaximum, .maximumQoS,
        .retainAvailable, .userProperty, .maximumPacketSize, .wildcardsAvailable, .subscriptionIDsAvailable,
        .sharedSubscriptionsAvailable,
    ]
    static let acknowledgement: PropertySet = [.reasonString, .userProperty]
    static let disconnect = acknowledgement.union([.sessionExpiry, .serverReference])
}

/// One property, read in place.
package struct PropertyValue {
    package let property: Property
    package fileprivate(set) var integer: UInt32 = 0
    /// A string, binary data, or the value of a user property.
    package fileprivate(set) var bytes = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The name of a user property.
    package fileprivate(set) var name = UnsafeRawBufferPointer(start: nil, count: 0)
    /// The identifier and the value as they are on the wire.
    package fileprivate(set) var encoded = UnsafeRawBufferPointer(start: nil, count: 0)

    fileprivate init(reading reader: inout PacketReader) throws(MQTTError) {
        let start = reader.offset
        let identifier = try reader.byte()
        guard let property = Property(rawValue: identifier) else { throw .malformed("unknown property \(identifier)") }
        self.property = property
        switch property.valueType {
        case .byte: integer = UInt32(try reader.byte())
        case .uint16: integer = UInt32(try reader.uint16())
        case .uint32: integer = try reader.uint32()
        case .varint: integer = try reader.varint()
        case .text: bytes = try reader.text()
        case .binary: bytes = try reader.binary()
        case .pair:
            name = try reader.text()
            bytes = try reader.text()
        }
        encoded = reader.slice(from: start)
    }

    fileprivate var isInRange: Bool {
        switch property {
        case .receiveMaximum, .maximumPacketSize, .subscriptionID: integer != 0
        case .responseTopic: Topic.problem(inName: bytes) == nil
        default: property.valueType != .byte || integer <= 1
        }
    }
}

/// The validated properties of a packet, read in place. A value must not outlive the buffer that it was made from.
package struct Properties {
    /// The properties without their length.
    package let encoded: UnsafeRawBufferPointer
    private var present: PropertySet = []

    package init() { encoded = UnsafeRawBufferPointer(start: nil, count: 0) }

    /// Validates properties without a length.
    /// As in Mosquitto, a valid property in the wrong packet is a protocol error (0x82), except in SUBSCRIBE and
    /// UNSUBSCRIBE, where it makes the packet malformed (0x81).
    ///
    /// - Parameter misplaced: the reason code for a property that is not in `allowed`.
    package init(
        _ encoded: UnsafeRawBufferPointer, allowing allowed: PropertySet, misplaced: ReasonCode = .protocolError
    ) throws(MQTTError) {
        self.encoded = encoded
        var reader = PacketReader(encoded)
        while !reader.isAtEnd {
            let value = try PropertyValue(reading: &reader)
            let property = value.property
            guard allowed.contains(property) else {
                throw MQTTError(misplaced, "the property \(property) is not allowed in this packet")
            }
            // Only a delivery, which also allows a topic alias, may have several subscription identifiers.
            let mayRepeat = property == .userProperty || (property == .subscriptionID && allowed.contains(.topicAlias))
            guard mayRepeat || !present.contains(property) else {
                throw .violation("the property \(property) occurs twice")
            }
            guard value.isInRange else { throw .violation("the property \(property) has an invalid value") }
            present.bits |= 1 << property.rawValue
        }
    }

    package func contains(_ property: Property) -> Bool { present.contains(property) }

    package func forEach(_ body: (PropertyValue) -> Void) {
        var reader = PacketReader(encoded)
        while !reader.isAtEnd, let value = try? PropertyValue(reading: &reader) { body(value) }
    }

    package subscript(property: Property) -> PropertyValue? {
        guard contains(property) else { return nil }
        var found: PropertyValue?
        forEach { if $0.property == property { found = $0 } }
        return found
    }
}

extension PacketReader {
    /// Reads the length and the properties, which only MQTT 5.0 has.
    mutating func properties(
        _ version: MQTTVersion, allowing allowed: @autoclosure () -> PropertySet,
        misplaced: ReasonCode = .protocolError
    ) throws(MQTTError) -> Properties {
        guard version == .v5 else { return Properties() }
        let encoded = try bytes(Int(try varint()))
        return encoded.isEmpty ? Properties() : try Properties(encoded, allowing: allowed(), misplaced: misplaced)
    }
}

extension ByteWriter {
    package mutating func write(_ property: Property, _ value: UInt32) {
        write(property.rawValue)
        switch property.valueType {
        case .byte: write(UInt8(truncatingIfNeeded: value))
        case .uint16: writeBigEndian(UInt16(truncatingIfNeeded: value))
        case .uint32: writeBigEndian(value)
        case .varint: writeVarint(UInt64(value))
        case .text, .binary, .pair: preconditionFailure("\(property) is not a number")
        }
    }

    /// Writes a property whose value is a string or binary data of at most 65,535 bytes.
    package mutating func write(_ property: Property, _ value: Bytes) {
        write(property.rawValue)
        writeMQTTString(value)
    }

    package mutating func writeUserProperty(_ name: Bytes, _ value: Bytes) {
        write(.userProperty, name)
        writeMQTTString(value)
    }
}

/// The message that the server publishes when a client's connection ends without a normal DISCONNECT packet.
package struct Will: Hashable, Sendable {
    package var message: MQTTMessage
    /// The will delay interval, in seconds.
    package var delay: UInt32

    package init(_ message: MQTTMessage, delay: UInt32 = 0) {
        self.message = message
        self.delay = delay
    }
}

package struct Connect: Hashable, Sendable {
    package struct UserProperty: Hashable, Sendable {
        package let name: String
        package let value: String
    }

    package static let neverExpires = UInt32.max

    /// The bit of the protocol level by which a bridge of Mosquitto identifies itself before MQTT 5.0.
    static let bridgeBit: UInt8 = 0x80

    package var version: MQTTVersion
    /// Whether the client is another broker.
    package var isBridge = false
    package var clientID: String
    package var cleanStart = true
    /// In seconds; 0 for none.
    package var keepAlive: UInt16 = 0
    package var user: String?
    package var password: [UInt8]?
    package var will: Will?
    /// In seconds. Before MQTT 5.0, it follows from the clean session flag.
    package var sessionExpiry: UInt32 = 0
    package var receiveMaximum = UInt16.max
    package var maximumPacketSize: UInt32?
    package var topicAliasMaximum: UInt16 = 0
    package var authenticationMethod: String?
    package var userProperties: [UserProperty] = []

    package init(_ version: MQTTVersion, clientID: String) {
        self.version = version
        self.clientID = clientID
    }

    /// Reads the version of a CONNECT packet, which decides how the rest is read and how an error is reported.
    package static func version(of packet: Packet) throws(MQTTError) -> MQTTVersion {
        var reader = PacketReader(packet.body)
        return try Connect(protocolIn: &reader).version
    }

    private init(protocolIn reader: inout PacketReader) throws(MQTTError) {
        let name = String(decoding: try reader.binary(), as: UTF8.self)
        guard name == "MQTT" || name == "MQIsdp" else { throw .malformed("the protocol name is not MQTT") }
        let level = try reader.byte()
        let isBridge = level & Connect.bridgeBit != 0
        guard let version = MQTTVersion(rawValue: level & ~Connect.bridgeBit), version.protocolName == name,
            !isBridge || version != .v5
        else { throw MQTTError(.unsupportedVersion, "the protocol level \(level) is not supported") }
        self.init(version, clientID: "")
        self.isBridge = isBridge
    }

    package init(_ packet: Packet) throws(MQTTError) {
        // MQTT 3.1 does not require unused flags to be 0.
        var reader = try Connect.version(of: packet) == .v31 ? PacketReader(packet.body) : packet.reader()
        try self.init(protocolIn: &reader)
        let flags = try reader.byte()
        let hasWill = flags & 0x04 != 0
        guard flags & 0x01 == 0 || version == .v31, let willQoS = QoS(rawValue: (flags >> 3) & 3),
            hasWill || flags & 0x38 == 0,
            version == .v5 || flags & 0xC0 != 0x40
        else { throw .malformed("the CONNECT packet has the invalid flags \(flags)") }
        cleanStart = flags & 0x02 != 0
        keepAlive = try reader.uint16()
        try apply(try reader.properties(version, allowing: .connect))
        let id = try reader.binary()
        guard MQTTText.isValid(id, isName: true) else {
            throw MQTTError(
                version == .v5 ? .invalidClientID : .malformedPacket,
                "the client identifier is not UTF-8, or contains a control character")
        }
        clientID = String(decoding: id, as: UTF8.self)
        if hasWill {
            let properties = try reader.properties(version, allowing: .will)
            let topic = try reader.name("will topic")
            if let problem = Topic.problem(inName: topic) { throw .malformed("invalid will: \(problem)") }
            let message = MQTTMessage(
                topic: topic, qos: willQoS, retain: flags & 0x20 != 0, properties: properties,
                payload: try reader.binary())
            will = Will(message, delay: properties[.willDelay]?.integer ?? 0)
        }
        if flags & 0x80 != 0 { user = String(decoding: try reader.name("user name"), as: UTF8.self) }
        if flags & 0x40 != 0 { password = Array(try reader.binary()) }
        try reader.expectEnd()
    }

    private mutating func apply(_ properties: Properties) throws(MQTTError) {
        guard properties.contains(.authenticationMethod) || !properties.contains(.authenticationData) else {
            throw .violation("the CONNECT packet has authentication data without an authentication method")
        }
        if version != .v5 && !cleanStart { sessionExpiry = Connect.neverExpires }
        properties.forEach { value in
            let text = String(decoding: value.bytes, as: UTF8.self)
            switch value.property {
            case .sessionExpiry: sessionExpiry = value.integer
            case .receiveMaximum: receiveMaximum = UInt16(value.integer)
            case .maximumPacketSize: maximumPacketSize = value.integer
            case .topicAliasMaximum: topicAliasMaximum = UInt16(value.integer)
            case .authenticationMethod: authenticationMethod = text
            case .userProperty:
                userProperties.append(UserProperty(name: String(decoding: value.name, as: UTF8.self), value: text))
            default: break
            }
        }
    }
}

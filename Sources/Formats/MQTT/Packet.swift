/// A whole packet in a buffer, of which only the fixed header has been read.
package struct Packet {
    /// The maximum number of bytes after a fixed header.
    package static let maxRemainingLength = (1 << 28) - 1

    package let type: PacketType
    let flags: UInt8
    let body: UnsafeRawBufferPointer

    /// Returns the size of the packet at the start of `buffer`, or nil if its fixed header is incomplete.
    package static func size(in buffer: UnsafeRawBufferPointer) throws(MQTTError) -> Int? {
        guard buffer.count >= 2 else { return nil }
        if buffer[1] < 0x80 { return 2 + Int(buffer[1]) }
        guard buffer.count >= 5 || buffer[1...].contains(where: { $0 < 0x80 }) else { return nil }
        var reader = PacketReader(UnsafeRawBufferPointer(rebasing: buffer[1...]))
        let length = Int(try reader.varint())
        return 1 + reader.offset + length
    }

    /// - Parameter bytes: exactly one packet, as measured by `size(in:)`.
    package init(_ bytes: UnsafeRawBufferPointer) throws(MQTTError) {
        var reader = PacketReader(bytes)
        let first = try reader.byte()
        guard let type = PacketType(rawValue: first >> 4) else { throw .violation("the packet type is 0") }
        self.type = type
        flags = first & 0x0F
        body = try reader.bytes(Int(try reader.varint()))
    }

    /// Returns a reader of the body, after checking the reserved flags.
    func reader() throws(MQTTError) -> PacketReader {
        guard flags == type.flags else { throw .malformed("a \(type.name) packet has invalid flags") }
        return PacketReader(body)
    }

    /// As `reader()`, but allows the DUP flag that MQTT 3.1 sets on a repeated PUBREL, SUBSCRIBE or UNSUBSCRIBE packet.
    func reader(_ version: MQTTVersion) throws(MQTTError) -> PacketReader {
        version == .v31 && type.flags != 0 && flags == type.flags | 8 ? PacketReader(body) : try reader()
    }

    /// Checks that a PINGREQ or PINGRESP packet has no body.
    package func expectEmpty() throws(MQTTError) { try reader().expectEnd() }
}

/// A PUBLISH packet, read in place.
package struct Publish {
    package let qos: QoS
    package let retain: Bool
    package let isDuplicate: Bool
    /// Empty if the topic alias stands for it.
    package let topic: UnsafeRawBufferPointer
    /// 0 at QoS 0.
    package let packetID: UInt16
    package let properties: Properties
    package let payload: UnsafeRawBufferPointer

    /// - Parameter isFromServer: whether the packet may have subscription identifiers.
    package init(_ packet: Packet, _ version: MQTTVersion, isFromServer: Bool = false) throws(MQTTError) {
        guard let qos = QoS(rawValue: (packet.flags >> 1) & 3) else { throw .malformed("a message has QoS 3") }
        self.qos = qos
        retain = packet.flags & 1 != 0
        isDuplicate = packet.flags & 8 != 0
        guard qos != .atMostOnce || !isDuplicate else { throw .malformed("a message with QoS 0 has the DUP flag") }
        var reader = PacketReader(packet.body)
        topic = try reader.name("topic name")
        packetID = qos == .atMostOnce ? 0 : try reader.packetID()
        properties = try reader.properties(version, allowing: isFromServer ? .delivery : .publish)
        payload = try reader.bytes(reader.remaining)
        guard !topic.isEmpty || !properties.contains(.topicAlias) else { return }
        if let problem = Topic.problem(inName: topic) { throw .malformed(problem) }
    }
}

/// A PUBACK, PUBREC, PUBREL or PUBCOMP packet.
package struct Acknowledgement: Hashable, Sendable {
    package let type: PacketType
    package let packetID: UInt16
    package let reason: ReasonCode

    package init(_ packet: Packet, _ version: MQTTVersion) throws(MQTTError) {
        var reader = try packet.reader(version)
        type = packet.type
        packetID = try reader.packetID()
        reason = version == .v5 && !reader.isAtEnd ? ReasonCode(try reader.byte()) : .success
        if !reader.isAtEnd { _ = try reader.properties(version, allowing: .acknowledgement) }
        try reader.expectEnd()
        let isKnown =
            switch reason.rawValue {
            case 0: true
            case 0x92: type == .pubrel || type == .pubcomp
            case 0x10, 0x80, 0x83, 0x87, 0x90, 0x91, 0x97, 0x99: type == .puback || type == .pubrec
            default: false
            }
        guard isKnown else { throw .violation("a \(type.name) packet has the reason code \(reason.rawValue)") }
    }
}

package struct Disconnect: Hashable, Sendable {
    package let reason: ReasonCode
    /// The new session expiry interval, in seconds.
    package let sessionExpiry: UInt32?
    package let reasonString: String?

    package init(_ packet: Packet, _ version: MQTTVersion) throws(MQTTError) {
        var reader = try packet.reader()
        reason = version == .v5 && !reader.isAtEnd ? ReasonCode(try reader.byte()) : .success
        let properties = reader.isAtEnd ? Properties() : try reader.properties(version, allowing: .disconnect)
        try reader.expectEnd()
        sessionExpiry = properties[.sessionExpiry]?.integer
        reasonString = properties[.reasonString].map { String(decoding: $0.bytes, as: UTF8.self) }
    }
}

package struct Connack {
    package let isSessionPresent: Bool
    /// The reason code, or the return code of an earlier version. Both are 0 for success.
    package let code: UInt8
    package let properties: Properties

    package init(_ packet: Packet, _ version: MQTTVersion) throws(MQTTError) {
        var reader = try packet.reader()
        isSessionPresent = try reader.byte() == 1
        code = try reader.byte()
        properties = try reader.properties(version, allowing: .connack)
        try reader.expectEnd()
    }
}

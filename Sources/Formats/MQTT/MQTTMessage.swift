package import Primitives

/// An application message in the form in which nodes exchange and store it. It does not depend on the protocol version.
///
/// Layout, little-endian: u8 flags (3 QoS, 4 retain, 8 has an expiry interval, 16 from another protocol), [u32 expiry
/// interval in seconds], u16 topic length, topic, u32 properties length, the forwarded properties as in MQTT 5.0,
/// payload.
package struct MQTTMessage: Hashable, Sendable {
    package let bytes: Bytes
    private let topicStart: UInt8
    private let topicLength: UInt16
    private let flags: UInt8
    private let payloadStart: UInt32

    /// - Parameters:
    ///   - topic: a valid topic name.
    ///   - properties: only the expiry interval and `PropertySet.forwarded` are kept.
    package init(
        topic: UnsafeRawBufferPointer, qos: QoS, retain: Bool = false, isForeign: Bool = false,
        properties: Properties = Properties(), payload: UnsafeRawBufferPointer
    ) {
        let expiry = properties[.messageExpiry]?.integer
        var writer = ByteWriter(capacity: 11 + topic.count + properties.encoded.count + payload.count)
        flags = qos.rawValue | (retain ? 4 : 0) | (expiry == nil ? 0 : 8) | (isForeign ? 16 : 0)
        writer.write(flags)
        if let expiry { writer.write(expiry) }
        topicLength = UInt16(topic.count)
        writer.write(topicLength)
        topicStart = UInt8(writer.count)
        writer.write(topic)
        writer.write(UInt32(0))
        let start = writer.count
        properties.forEach { if PropertySet.forwarded.contains($0.property) { writer.write($0.encoded) } }
        writer.overwrite(at: start - 4, with: UInt32(writer.count - start))
        payloadStart = UInt32(writer.count)
        writer.write(payload)
        bytes = writer.take()
    }

    /// Reads a message without copying it. Its topic and properties are not validated; see `isValid`.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self.bytes = bytes
        (flags, topicStart, topicLength, payloadStart) = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let flags = try reader.read(UInt8.self)
            guard flags < 32, flags & 3 != 3, buffer.count <= UInt32.max else { throw .invalid("message flags") }
            if flags & 8 != 0 { try reader.skip(4) }
            let length = try reader.read(UInt16.self)
            let start = reader.offset
            try reader.skip(Int(length))
            try reader.skip(Int(try reader.read(UInt32.self)))
            return (flags, UInt8(start), length, UInt32(reader.offset))
        }
    }

    /// Whether a client could have published the message.
    package var isValid: Bool {
        withTopic { MQTTText.isValid($0, isName: true) && Topic.problem(inName: $0) == nil }
            && properties.withUnsafeBytes { (try? Properties($0, allowing: .forwarded)) != nil }
    }

    package var qos: QoS { QoS(rawValue: flags & 3) ?? .atMostOnce }
    package var retain: Bool { flags & 4 != 0 }
    /// Whether a client of another protocol published the message.
    package var isForeign: Bool { flags & 16 != 0 }
    /// Whether persistent sessions store the message. A message from another protocol is stored even at QoS 0, because
    /// its publisher's confirm promises that.
    package var isKeptForSessions: Bool { qos != .atMostOnce || isForeign }

    /// The message expiry interval, in seconds.
    package var expiry: UInt32? {
        guard flags & 8 != 0 else { return nil }
        return bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: 1, as: UInt32.self).littleEndian }
    }

    var topicRange: Range<Int> { Int(topicStart)..<Int(topicStart) + Int(topicLength) }
    var propertiesRange: Range<Int> { topicRange.upperBound + 4..<Int(payloadStart) }
    package var payloadRange: Range<Int> { Int(payloadStart)..<bytes.count }

    package var topic: Bytes { bytes[topicRange] }
    /// The encoded properties, without their length.
    package var properties: Bytes { bytes[propertiesRange] }
    package var payload: Bytes { bytes[payloadRange] }

    package func withTopic<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        bytes.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[topicRange])) }
    }

    /// A checksum of the topic and the payload. A client may change the properties when it repeats a message.
    package var checksum: UInt32 { CRC32C.checksum(topic) &* 31 &+ CRC32C.checksum(payload) }

    package var withoutRetain: MQTTMessage {
        var copy = bytes.toArray()
        copy[0] &= ~4
        return (try? MQTTMessage(decoding: Bytes(copy))) ?? self
    }

    /// A copy that does not keep a larger buffer in memory.
    package func compacted() -> MQTTMessage {
        bytes.heldByteCount <= bytes.count + 64 ? self : (try? MQTTMessage(decoding: bytes.compacted())) ?? self
    }
}

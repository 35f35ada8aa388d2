import MQTT
import Primitives

/// Reads words of hexadecimal digits. A word that begins with an apostrophe is text.
func wire(_ text: String) -> [UInt8] {
    text.split(separator: " ").flatMap { word -> [UInt8] in
        if word.first == "'" { return Array(word.utf8.dropFirst()) }
        let digits = word.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] * 16 + digits[$0 + 1]) }
    }
}

/// Like `wire`, but inserts the remaining length after the first byte.
func framed(_ text: String) -> [UInt8] { framed(wire(text)) }

func framed(_ bytes: [UInt8]) -> [UInt8] {
    written {
        $0.write(bytes[0])
        $0.writeLengthPrefixed(Bytes(Array(bytes.dropFirst())))
    }
}

func written(_ body: (inout ByteWriter) -> Void) -> [UInt8] {
    var writer = ByteWriter()
    body(&writer)
    return writer.take().toArray()
}

func parse<Value>(_ bytes: [UInt8], _ read: (Packet) throws -> Value) throws -> Value {
    try bytes.withUnsafeBytes { try read(Packet($0)) }
}

func message(
    _ topic: String, _ qos: QoS = .atMostOnce, retain: Bool = false, properties: String = "", payload: [UInt8] = []
) throws -> MQTTMessage {
    let allowed: PropertySet = [.payloadFormat, .messageExpiry, .contentType, .correlationData, .userProperty]
    return try wire(properties).withUnsafeBytes { encoded in
        let properties = try Properties(encoded, allowing: allowed)
        return Bytes(topic).withUnsafeBytes { topic in
            payload.withUnsafeBytes {
                MQTTMessage(topic: topic, qos: qos, retain: retain, properties: properties, payload: $0)
            }
        }
    }
}

extension Publish {
    var message: MQTTMessage {
        MQTTMessage(topic: topic, qos: qos, retain: retain, properties: properties, payload: payload)
    }
}

/// Parses a client's packet and writes it again.
func rewrite(_ packet: Packet, _ version: MQTTVersion) throws -> [UInt8] {
    var writer = ByteWriter()
    switch packet.type {
    case .connect: writer.writeConnect(try Connect(packet))
    case .publish:
        let publish = try Publish(packet, version)
        var header = PublishHeader(qos: publish.qos)
        (header.retain, header.isDuplicate, header.packetID) = (publish.retain, publish.isDuplicate, publish.packetID)
        header.expiry = publish.message.expiry
        header.topicAlias = UInt16(publish.properties[.topicAlias]?.integer ?? 0)
        writer.writePublish(publish.message, header, version)
    case .puback, .pubrec, .pubrel, .pubcomp:
        let acknowledgement = try Acknowledgement(packet, version)
        writer.writeAcknowledgement(acknowledgement.type, acknowledgement.packetID, acknowledgement.reason, version)
    case .subscribe, .unsubscribe:
        let subscribe = try Subscribe(packet, version)
        writer.writeSubscribe(packet.type, subscribe.packetID, subscribe.subscriptions, version)
    case .disconnect: writer.writeDisconnect(try Disconnect(packet, version).reason, version)
    default:
        try packet.expectEmpty()
        writer.writePacket(packet.type)
    }
    return writer.take().toArray()
}

/// The reason code with which a client's packet is refused, or 0 if it is accepted.
func refusal(_ bytes: [UInt8], _ version: MQTTVersion) -> UInt8? {
    do {
        _ = try parse(bytes) { try rewrite($0, version) }
        return 0
    } catch {
        return (error as? MQTTError)?.code.rawValue
    }
}

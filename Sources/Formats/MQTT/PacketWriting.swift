package import Primitives

/// Everything in a PUBLISH packet that depends on its receiver rather than on its message.
package struct PublishHeader: Sendable {
    package var qos: QoS
    package var retain = false
    package var isDuplicate = false
    package var packetID: UInt16 = 0
    /// The seconds for which the message remains valid.
    package var expiry: UInt32?
    /// 0 for none.
    package var topicAlias: UInt16 = 0
    /// The receiver knows `topicAlias`, so the topic name is left out.
    package var omitsTopic = false
    /// The first subscription identifier, or 0 for none. Few messages have more.
    package var subscriptionID: UInt32 = 0
    package var moreSubscriptionIDs: [UInt32] = []

    package init(qos: QoS) { self.qos = qos }

    /// Adds the identifier of a matching subscription, unless it is 0.
    package mutating func add(subscriptionID id: UInt32) {
        guard id != 0 else { return }
        if subscriptionID == 0 { subscriptionID = id } else { moreSubscriptionIDs.append(id) }
    }

    fileprivate func propertiesLength(for message: MQTTMessage) -> Int {
        var length = message.propertiesRange.count + (expiry == nil ? 0 : 5) + (topicAlias == 0 ? 0 : 3)
        if subscriptionID != 0 { length += 1 + varintLength(Int(subscriptionID)) }
        for id in moreSubscriptionIDs { length += 1 + varintLength(Int(id)) }
        return length
    }

    fileprivate func remainingLength(for message: MQTTMessage, _ version: MQTTVersion) -> Int {
        let length = (omitsTopic ? 2 : 2 + message.topicRange.count) + (qos == .atMostOnce ? 0 : 2)
        guard version == .v5 else { return length + message.payloadRange.count }
        let properties = propertiesLength(for: message)
        return length + varintLength(properties) + properties + message.payloadRange.count
    }

    /// The size of the whole packet, or nil if the message is too large for MQTT.
    package func packetSize(for message: MQTTMessage, _ version: MQTTVersion) -> Int? {
        let length = remainingLength(for: message, version)
        return length <= Packet.maxRemainingLength ? 1 + varintLength(length) + length : nil
    }
}

private func varintLength(_ value: Int) -> Int { value < 1 << 7 ? 1 : value < 1 << 14 ? 2 : value < 1 << 21 ? 3 : 4 }

extension ByteWriter {
    /// Writes a string or binary data of at most 65,535 bytes.
    package mutating func writeMQTTString(_ bytes: Bytes) {
        writeBigEndian(UInt16(bytes.count))
        write(bytes)
    }

    /// Writes a packet other than PUBLISH. `body` writes what follows the fixed header.
    package mutating func writePacket(_ type: PacketType, _ body: (inout ByteWriter) -> Void = { _ in }) {
        write(type.rawValue << 4 | type.flags)
        writeWithLength(body)
    }

    private mutating func writeWithLength(_ content: (inout ByteWriter) -> Void) {
        var inner = ByteWriter()
        content(&inner)
        writeLengthPrefixed(inner.take())
    }

    /// Writes a PUBLISH packet, for which `PublishHeader.packetSize` must not be nil.
    ///
    /// - Parameter withPayload: false if the caller sends the payload.
    package mutating func writePublish(
        _ message: MQTTMessage, _ header: PublishHeader, _ version: MQTTVersion, withPayload: Bool = true
    ) {
        let flags: UInt8 = (header.isDuplicate ? 8 : 0) | header.qos.rawValue << 1 | (header.retain ? 1 : 0)
        let length = header.remainingLength(for: message, version)
        if withPayload { reserve(5 + length) }
        write(PacketType.publish.rawValue << 4 | flags)
        writeVarint(UInt64(length))
        message.bytes.withUnsafeBytes { bytes in
            let topic = header.omitsTopic ? 0..<0 : message.topicRange
            writeBigEndian(UInt16(topic.count))
            write(UnsafeRawBufferPointer(rebasing: bytes[topic]))
            if header.qos != .atMostOnce { writeBigEndian(header.packetID) }
            if version == .v5 {
                writeVarint(UInt64(header.propertiesLength(for: message)))
                if let expiry = header.expiry { write(.messageExpiry, expiry) }
                if header.topicAlias != 0 { write(.topicAlias, UInt32(header.topicAlias)) }
                if header.subscriptionID != 0 { write(.subscriptionID, header.subscriptionID) }
                for id in header.moreSubscriptionIDs { write(.subscriptionID, id) }
                write(UnsafeRawBufferPointer(rebasing: bytes[message.propertiesRange]))
            }
            if withPayload { write(UnsafeRawBufferPointer(rebasing: bytes[message.payloadRange])) }
        }
    }

    /// Writes a PUBACK, PUBREC, PUBREL or PUBCOMP packet. Only MQTT 5.0 has a place for the reason.
    package mutating func writeAcknowledgement(
        _ type: PacketType, _ packetID: UInt16, _ reason: ReasonCode = .success, _ version: MQTTVersion
    ) {
        let hasReason = version == .v5 && reason != .success
        write(type.rawValue << 4 | type.flags)
        write(UInt8(hasReason ? 3 : 2))
        writeBigEndian(packetID)
        if hasReason { write(reason.rawValue) }
    }

    /// Writes a CONNACK packet, or nothing if an earlier version has no return code for the reason.
    package mutating func writeConnack(
        _ reason: ReasonCode, isSessionPresent: Bool = false, _ version: MQTTVersion,
        properties: (inout ByteWriter) -> Void = { _ in }
    ) {
        guard let code = version == .v5 ? reason.rawValue : reason.legacyConnectCode else { return }
        writePacket(.connack) {
            $0.write(UInt8(isSessionPresent && version != .v31 ? 1 : 0))
            $0.write(code)
            if version == .v5 { $0.writeWithLength(properties) }
        }
    }

    package mutating func writeSuback(
        _ type: PacketType, _ packetID: UInt16, _ codes: [ReasonCode], _ version: MQTTVersion
    ) {
        writePacket(type) { body in
            body.writeBigEndian(packetID)
            if version == .v5 {
                body.write([0] + codes.map(\.rawValue))
            } else if type == .suback {
                body.write(codes.map { $0.isError ? 0x80 : $0.rawValue })
            }
        }
    }

    /// Writes a DISCONNECT packet. Before MQTT 5.0 it has no reason, and only clients send it.
    package mutating func writeDisconnect(_ reason: ReasonCode = .success, _ version: MQTTVersion) {
        writePacket(.disconnect) { if version == .v5 && reason != .success { $0.write(reason.rawValue) } }
    }

    /// Writes a SUBSCRIBE or UNSUBSCRIBE packet. All subscriptions get the identifier of the first.
    package mutating func writeSubscribe(
        _ type: PacketType = .subscribe, _ packetID: UInt16, _ subscriptions: [MQTTSubscription], _ version: MQTTVersion
    ) {
        let identifier = type == .subscribe ? subscriptions.first?.identifier ?? 0 : 0
        writePacket(type) { body in
            body.writeBigEndian(packetID)
            if version == .v5 { body.writeWithLength { if identifier != 0 { $0.write(.subscriptionID, identifier) } } }
            for subscription in subscriptions {
                body.writeMQTTString(subscription.filter)
                if type == .subscribe { body.write(subscription.options.byte) }
            }
        }
    }

    package mutating func writeConnect(_ connect: Connect) {
        var flags: UInt8 = (connect.user == nil ? 0 : 0x80) | (connect.password == nil ? 0 : 0x40)
        if connect.cleanStart { flags |= 0x02 }
        if let will = connect.will?.message { flags |= 0x04 | will.qos.rawValue << 3 | (will.retain ? 0x20 : 0) }
        writePacket(.connect) { body in
            body.writeMQTTString(Bytes(connect.version.protocolName))
            body.write([connect.version.rawValue | (connect.isBridge ? Connect.bridgeBit : 0), flags])
            body.writeBigEndian(connect.keepAlive)
            if connect.version == .v5 { body.writeWithLength { $0.writeProperties(of: connect) } }
            body.writeMQTTString(Bytes(connect.clientID))
            if let will = connect.will {
                if connect.version == .v5 {
                    body.writeWithLength {
                        if will.delay != 0 { $0.write(.willDelay, will.delay) }
                        if let expiry = will.message.expiry { $0.write(.messageExpiry, expiry) }
                        $0.write(will.message.properties)
                    }
                }
                body.writeMQTTString(will.message.topic)
                body.writeMQTTString(will.message.payload)
            }
            if let user = connect.user { body.writeMQTTString(Bytes(user)) }
            if let password = connect.password { body.writeMQTTString(Bytes(password)) }
        }
    }

    private mutating func writeProperties(of connect: Connect) {
        if connect.sessionExpiry != 0 { write(.sessionExpiry, connect.sessionExpiry) }
        if connect.receiveMaximum != .max { write(.receiveMaximum, UInt32(connect.receiveMaximum)) }
        if let size = connect.maximumPacketSize { write(.maximumPacketSize, size) }
        if connect.topicAliasMaximum != 0 { write(.topicAliasMaximum, UInt32(connect.topicAliasMaximum)) }
        if let method = connect.authenticationMethod { write(.authenticationMethod, Bytes(method)) }
        for property in connect.userProperties { writeUserProperty(Bytes(property.name), Bytes(property.value)) }
    }
}

/// The protocol level of a CONNECT packet.
package enum MQTTVersion: UInt8, CaseIterable, Sendable {
    case v31 = 3
    case v311 = 4
    case v5 = 5

    package var protocolName: String { self == .v31 ? "MQIsdp" : "MQTT" }
}

/// The quality of service of a message or a subscription.
package enum QoS: UInt8, Comparable, CaseIterable, Sendable {
    case atMostOnce = 0
    case atLeastOnce = 1
    case exactlyOnce = 2

    package static func < (a: QoS, b: QoS) -> Bool { a.rawValue < b.rawValue }
}

/// The high four bits of a packet's first byte.
package enum PacketType: UInt8, Sendable {
    case connect = 1
    case connack, publish, puback, pubrec, pubrel, pubcomp, subscribe, suback, unsubscribe, unsuback
    case pingreq, pingresp, disconnect, auth

    /// The low four bits, for every type but PUBLISH.
    var flags: UInt8 { self == .pubrel || self == .subscribe || self == .unsubscribe ? 2 : 0 }

    /// The specification's name, such as `PUBACK`.
    package var name: String { "\(self)".uppercased() }
}

/// A reason code of MQTT 5.0 (section 2.4). A client may send one that has no name here.
package struct ReasonCode: Hashable, Sendable {
    package let rawValue: UInt8

    package init(_ rawValue: UInt8) { self.rawValue = rawValue }

    package static var success: ReasonCode { ReasonCode(0x00) }
    package static var noMatchingSubscribers: ReasonCode { ReasonCode(0x10) }
    package static var noSubscriptionExisted: ReasonCode { ReasonCode(0x11) }
    package static var unspecifiedError: ReasonCode { ReasonCode(0x80) }
    package static var malformedPacket: ReasonCode { ReasonCode(0x81) }
    package static var protocolError: ReasonCode { ReasonCode(0x82) }
    package static var unsupportedVersion: ReasonCode { ReasonCode(0x84) }
    package static var invalidClientID: ReasonCode { ReasonCode(0x85) }
    package static var badCredentials: ReasonCode { ReasonCode(0x86) }
    package static var notAuthorized: ReasonCode { ReasonCode(0x87) }
    package static var serverUnavailable: ReasonCode { ReasonCode(0x88) }
    package static var serverShuttingDown: ReasonCode { ReasonCode(0x8B) }
    package static var badAuthenticationMethod: ReasonCode { ReasonCode(0x8C) }
    package static var keepAliveTimeout: ReasonCode { ReasonCode(0x8D) }
    package static var sessionTakenOver: ReasonCode { ReasonCode(0x8E) }
    package static var receiveMaximumExceeded: ReasonCode { ReasonCode(0x93) }
    package static var invalidTopicAlias: ReasonCode { ReasonCode(0x94) }
    package static var packetTooLarge: ReasonCode { ReasonCode(0x95) }
    package static var quotaExceeded: ReasonCode { ReasonCode(0x97) }
    package static var administrativeAction: ReasonCode { ReasonCode(0x98) }
    package static var useAnotherServer: ReasonCode { ReasonCode(0x9C) }

    package var isError: Bool { rawValue >= 0x80 }

    /// The return code of a CONNACK packet before MQTT 5.0; nil if the server can only close the connection.
    package var legacyConnectCode: UInt8? {
        switch self {
        case .success: 0
        case .unsupportedVersion: 1
        case .invalidClientID: 2
        case .serverUnavailable, .serverShuttingDown, .quotaExceeded: 3
        case .badCredentials: 4
        case .notAuthorized: 5
        default: nil
        }
    }
}

/// Why a connection ends: the reason code for the client, and a sentence for the log.
package struct MQTTError: Error, Hashable, Sendable {
    package let code: ReasonCode
    package let text: String

    package init(_ code: ReasonCode, _ text: String) {
        self.code = code
        self.text = text
    }

    package static func malformed(_ text: String) -> MQTTError { MQTTError(.malformedPacket, text) }
    package static func violation(_ text: String) -> MQTTError { MQTTError(.protocolError, text) }
}

/// The options byte of a subscription (section 3.8.3.1).
package struct SubscriptionOptions: Hashable, Sendable {
    /// When a SUBSCRIBE packet is answered with retained messages.
    package enum RetainHandling: UInt8, Sendable { case always, ifNew, never }

    package var qos: QoS
    /// The client does not receive its own messages.
    package var noLocal = false
    /// Live messages keep the RETAIN flag that they were published with.
    package var retainAsPublished = false
    package var retainHandling = RetainHandling.always

    package init(qos: QoS) { self.qos = qos }

    /// Returns nil if a reserved bit or value is set.
    package init?(byte: UInt8) {
        guard byte < 0x40, let qos = QoS(rawValue: byte & 3), let handling = RetainHandling(rawValue: byte >> 4) else {
            return nil
        }
        self.qos = qos
        noLocal = byte & 4 != 0
        retainAsPublished = byte & 8 != 0
        retainHandling = handling
    }

    package var byte: UInt8 {
        qos.rawValue | (noLocal ? 4 : 0) | (retainAsPublished ? 8 : 0) | retainHandling.rawValue << 4
    }

    /// Whether a subscription with these options receives the retained messages.
    package func wantsRetained(isNew: Bool) -> Bool { retainHandling == .always || (retainHandling == .ifNew && isNew) }
}

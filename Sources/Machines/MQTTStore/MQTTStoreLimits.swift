import Primitives

/// The limits of one virtual host's MQTT store. They are part of its state, so that all replicas apply the same ones.
package struct MQTTStoreLimits: Hashable, Sendable {
    /// The messages that may wait for one session or one shared subscription.
    package var queuedMessages = 1_000_000
    /// The messages that may wait for all sessions and shared subscriptions together.
    package var totalQueuedMessages = 5_000_000
    /// Whether a message that does not fit is dropped for the full session, instead of being refused.
    package var dropsOverflow = false
    package var retainedMessages = 100_000
    package var retainedBytes = 1 << 30

    package init() {}

    func encode(into writer: inout ByteWriter) {
        for limit in [queuedMessages, totalQueuedMessages, retainedMessages, retainedBytes] { writer.put(limit) }
        writer.put(dropsOverflow)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        queuedMessages = try reader.number()
        totalQueuedMessages = try reader.number()
        retainedMessages = try reader.number()
        retainedBytes = try reader.number()
        dropsOverflow = try reader.flag()
    }
}

/// The kinds of message for which a topic filter has subscribers, on one node or in the MQTT store.
package struct Interest: OptionSet, Hashable, Sendable {
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue & 3 }

    /// Messages that persistent sessions do not keep: those of MQTT clients at QoS 0.
    package static var transient: Interest { Interest(rawValue: 1) }
    /// Messages that persistent sessions keep.
    package static var kept: Interest { Interest(rawValue: 2) }
    package static var all: Interest { Interest(rawValue: 3) }

    package init(isKept: Bool) { self = isKept ? .kept : .transient }
}

/// A bug that the simulator plants to test its checks.
package enum MQTTBug: Sendable {
    /// PUBACK is sent before the store has the message.
    case acknowledgesEarly
    /// A session forgets the QoS 2 packet identifiers that it has received when its client reconnects.
    case forgetsPacketIDs
    /// PUBREL is sent although the store does not know that the client has received the message.
    case releasesEarly
    /// Packet identifiers start at 1 on every connection.
    case renumbersDeliveries
    /// The clients of a lost node are disconnected without their wills.
    case losesWills
    /// SUBACK is sent before the other nodes know the subscription.
    case subscribesLocally
    /// A node does not close its connection when another node claims the client identifier.
    case ignoresClaims
    /// CONNACK is sent before the will of the client's previous connection has been forwarded.
    case acceptsBeforeWill
    /// A subscriber reads the retained messages without waiting for those that other nodes are storing.
    case readsRetainedEarly
    /// Clean subscribers stay connected although messages for them may have been lost between nodes.
    case hidesGaps
    /// An abandoned session stays although it is full.
    case keepsAbandonedSessions
    /// The later messages of an MQTT 3 client are accepted after a full queue has refused one.
    case passesRefusedMessage
}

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

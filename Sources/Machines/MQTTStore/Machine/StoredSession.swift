package import MQTT
package import Primitives

/// A will whose message is in the log.
package struct StoredWill: Hashable, Sendable {
    let message: UInt64
    package let topic: Bytes
    /// In seconds.
    package let delay: UInt32
    /// Whether the payload is empty, which removes a retained message.
    let isEmpty: Bool
}

package struct StoredSession: Sendable {
    /// The pseudo-session whose queue holds the wills that must still be forwarded to subscribers outside the store.
    package static let wills: UInt64 = 0

    package let clientID: Bytes
    /// The user who connected last.
    package internal(set) var user = Bytes()
    /// The session expiry interval, in seconds.
    package internal(set) var expiry: UInt32 = 0
    var stamp: UInt64 = 0
    package internal(set) var receiveMaximum = UInt16.max
    /// Nil while the client is offline.
    package internal(set) var connection: ConnectionID?
    /// When the client last connected or disconnected.
    package internal(set) var since = WallTime.zero
    package internal(set) var will: StoredWill?
    package internal(set) var subscriptions: [Bytes: MQTTSubscription] = [:]
    package internal(set) var queue = DeliveryQueue()
    var queuedBytes = 0
    /// The shared subscriptions from which deliveries came, by delivery number.
    var sharedDeliveries: [UInt64: Bytes] = [:]
    /// The QoS 2 messages that the client has published and not released, by packet identifier.
    var incoming: [UInt16: (serial: UInt64, checksum: UInt32)] = [:]
    var lastSerial: UInt64 = 0

    package var sortedSubscriptions: [MQTTSubscription] {
        subscriptions.values.sorted { $0.filter.precedes($1.filter) }
    }

    /// Nil while the client is connected, and for a session that never expires.
    package var expiresAt: WallTime? { connection != nil || expiry == Connect.neverExpires ? nil : since + expiry }

    var offlineSince: WallTime? { connection == nil ? since : nil }

    /// When the will is published or the session expires, whichever is first.
    var deadline: WallTime? {
        guard connection == nil, let will else { return expiresAt }
        return since + min(will.delay, expiry)
    }

    /// The estimated size in a snapshot, without the subscriptions and the queue.
    var baseSize: Int { 64 + clientID.count + user.count + (will?.topic.count ?? 0) + 16 * incoming.count }

    /// The part of the store's estimated size that belongs to `MQTTStoreRules.connectionQuota`.
    var connectionSize: Int {
        (expiry == 0 ? baseSize : will?.topic.count ?? 0) + (will == nil ? 0 : StoredMessage.snapshotSize)
    }
}

extension StoredSession {
    func encode(into writer: inout ByteWriter) {
        writer.put(clientID)
        writer.put(user)
        writer.put(expiry)
        writer.put(stamp)
        writer.put(receiveMaximum)
        writer.put(connection != nil)
        if let connection {
            writer.put(connection.gateway)
            writer.put(connection.incarnation.rawValue)
            writer.put(connection.number)
        }
        writer.put(since)
        writer.put(will != nil)
        if let will {
            writer.put(will.message)
            writer.put(will.topic)
            writer.put(will.delay)
            writer.put(will.isEmpty)
        }
        writer.put(sortedSubscriptions)
        queue.encode(into: &writer)
        writer.put(sharedDeliveries.sorted { $0.key < $1.key }) {
            $0.put($1.key)
            $0.put($1.value)
        }
        writer.put(lastSerial)
        writer.put(incoming.sorted { $0.key < $1.key }) {
            $0.put($1.key)
            $0.put($1.value.serial)
            $0.put($1.value.checksum)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(clientID: try reader.name(), user: try reader.name(), expiry: try reader.number())
        stamp = try reader.number()
        receiveMaximum = try reader.number()
        if try reader.flag() {
            connection = ConnectionID(
                gateway: try reader.gateway(), incarnation: Incarnation(try reader.number()),
                number: try reader.number())
        }
        since = try reader.time()
        if try reader.flag() {
            will = StoredWill(
                message: try reader.number(), topic: try reader.topic(), delay: try reader.number(),
                isEmpty: try reader.flag())
        }
        for subscription in try reader.subscriptions() { subscriptions[subscription.filter] = subscription }
        queue = try DeliveryQueue(decoding: &reader)
        for _ in 0..<(try reader.count()) {
            let number: UInt64 = try reader.number()
            guard queue[number] != nil else { throw .invalid("shared delivery") }
            sharedDeliveries[number] = try reader.filter()
        }
        lastSerial = try reader.number()
        for _ in 0..<(try reader.count()) {
            let packetID: UInt16 = try reader.number()
            incoming[packetID] = (try reader.number() as UInt64, try reader.number() as UInt32)
        }
    }
}

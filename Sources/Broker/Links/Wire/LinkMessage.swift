package import Messages
package import Primitives

/// A message on its way through a link. Its parts share the memory into which it was read.
package struct LinkMessage: Sendable {
    /// In the format of AMQP 1.0, `body` has all sections, and the address and the properties are empty.
    package var format = MessageFormat.amqp091
    /// At most 255 bytes, like `routingKey`.
    package var exchange = Bytes()
    package var routingKey = Bytes()
    /// The encoded AMQP 0-9-1 properties.
    package var properties = Bytes()
    package var body = Bytes()
    package var isRedelivered = false
    /// Set for a record of a stream that an earlier consumer of the shovel may have moved.
    var mayBeStored = false
    /// Set by a role for a message that is acknowledged at the source without being forwarded.
    package var isDropped = false
    /// Zero once the source has requeued the message.
    package var deliveryTag: UInt64 = 0
    package var receivedAt = Instant.zero
    /// The exchange and the routing key that the target stores in place of those that it routes by.
    var origin: (exchange: Bytes, key: Bytes)?
    /// A Warren source's ID for the message, which stays the same in a redelivery.
    var identity: UInt64?
    /// The value by which a Warren target deduplicates the message.
    package var fingerprint: UInt64 = 0

    package init() {}

    /// Whether the link forwards the message although it can no longer acknowledge it.
    var isKept: Bool { deliveryTag == 0 }
    var size: Int { properties.count + body.count }
}

package import AMQP
package import AMQP10
package import Messages
import Primitives
import QueueClient
package import QuorumQueue

/// The part of an adapter that encodes a subscription's deliveries.
package protocol Subscriber: AnyObject {
    /// Appends a frame to the connection's output for each delivery of the run, until `next` returns nil.
    func deliver(_ run: inout DeliveryRun)
    /// Tells the client that the broker has ended a subscription. Its deliveries can still be settled.
    func subscriptionEnded(_ subscription: Subscription, _ reason: SubscriptionEnd)
}

package enum SubscriptionEnd: Sendable {
    /// The queue was deleted, or an exclusive consumer has replaced this one.
    case endedByQueue
    case permissionRevoked
    case timedOut
    /// The consumer has reached records of a stream that cannot be unpacked. The text says which.
    case unreadable(String)
    /// The next message of a stream has this size in bytes, which exceeds the consumer's limit.
    case exceedsSizeLimit(Int)
}

package struct SubscriptionOptions {
    package enum Acknowledgement: Sendable {
        /// A delivery is settled when the socket has accepted it.
        case automatic
        case individual
        /// Settling a delivery also settles the subscription's earlier ones.
        case cumulative
    }

    /// The consumer tag, which is unique within the channel. If it is empty, the broker generates one.
    package var tag: String
    package var acknowledgement: Acknowledgement
    /// The most unacknowledged deliveries; 0 leaves the limit to the queue.
    package var prefetch: UInt32 = 0
    /// Replaces the prefetch count by ``Credit``, of which the subscription has none at first.
    package var usesCredit = false
    /// Whether the adapter takes messages in their stored format, with ``DeliveryRun/nextStored(sizeLimit:_:)``.
    package var readsAMQP10 = false
    /// A consumer of a stream gets only the messages that match. A queue refuses it.
    package var filter = MessageFilter()
    package var isExclusive = false
    /// The consumer arguments. `x-priority`, `x-consumer-timeout` and those of `StreamArguments` are supported.
    package var arguments = FieldTable()
    /// Whether the client can be told that its subscription has ended. If not, a timeout fails the channel.
    package var supportsCancellation = false
    /// The shovel or federation link that consumes; 0 for other consumers. See `ConsumerOptions.link`.
    package var link: UInt64 = 0
    /// Set by a shovel: the `StreamStart.stream` that its offset belongs to, or 0. If the stream has a different
    /// identity, it is read from its first record.
    package var knownStream: UInt64?

    package init(tag: String, acknowledgement: Acknowledgement) {
        self.tag = tag
        self.acknowledgement = acknowledgement
    }

    /// The value of an integer argument; nil if it is absent.
    func number<Number: BinaryInteger>(_ name: String) throws(Refusal) -> Number? {
        guard let value = arguments[name] else { return nil }
        if let number = value.integer.flatMap({ Number(exactly: $0) }) { return number }
        throw .invalid("invalid arg '\(name)' for consumer '\(tag)'")
    }
}

/// One message for a client. Its buffers are valid until the next call of ``DeliveryRun/next()``.
package struct OutgoingMessage {
    /// Identifies the delivery within its channel, counting from 1.
    package let tag: UInt64
    package let exchange: UnsafeRawBufferPointer
    package let routingKey: UnsafeRawBufferPointer
    /// The encoded AMQP 0-9-1 properties, including the broker's delivery counts.
    package let properties: UnsafeRawBufferPointer
    package let body: UnsafeRawBufferPointer
}

/// Consecutive deliveries of one subscription. Taking one records it as delivered.
package struct DeliveryRun: ~Copyable {
    package let subscription: Subscription
    package let isRedelivered: Bool
    package let deliveryRecord: DeliveryRecord
    private let bodies: MessageBodies
    private let bytes: UnsafeRawBufferPointer
    private let firstNumber: UInt64
    private let propertiesLimit: Int
    private let count: Int
    private var index = 0
    private var offset = 0
    /// Owns the properties of the current delivery, if they differ from the stored ones.
    private var amendedProperties = Bytes()
    /// Owns the current delivery, if it was converted from another format.
    private var converted = Bytes()

    init(
        _ subscription: Subscription, firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies,
        bytes: UnsafeRawBufferPointer
    ) {
        self.subscription = subscription
        self.firstNumber = firstNumber
        self.deliveryRecord = deliveryRecord
        self.bodies = bodies
        self.bytes = bytes
        isRedelivered = deliveryRecord.redelivered
        propertiesLimit = subscription.channel.connection.propertiesLimit
        count = bodies.endIndex
    }

    /// Identifies the message that `next` returned last among all messages of the cluster's queues, across requeues and
    /// failovers. It is nil unless the subscription belongs to a shovel or a federation link.
    package var identity: UInt64? { subscription.positionOffset.map { $0 &+ firstNumber &+ UInt64(index) &- 1 } }

    /// Returns the next delivery in the format of AMQP 0-9-1, skipping messages that the client must not get now.
    package mutating func next() -> OutgoingMessage? {
        while let (number, storedMessage) = nextAdmitted() {
            guard
                let envelope = storedMessage.format == .amqp091 ? storedMessage : convert(storedMessage, number: number)
            else { continue }
            var properties = envelope.properties
            if deliveryRecord.acquiredCount > 0 || properties.count > propertiesLimit {
                guard let fittedProperties = envelope.properties(deliveryRecord, maxSize: propertiesLimit) else {
                    if storedMessage.format != .amqp091 {
                        subscription.withheld.remember(size: properties.count, of: storedMessage)
                    }
                    subscription.withhold(number, .tooLarge(properties.count))
                    continue
                }
                amendedProperties = fittedProperties
                properties = fittedProperties.withUnsafeBytes { $0 }
            }
            return OutgoingMessage(
                tag: subscription.record(number, envelope, isRedelivered: isRedelivered), exchange: envelope.exchange,
                routingKey: envelope.routingKey, properties: properties, body: envelope.body)
        }
        return nil
    }

    /// As `next`, but passes the message to `encode` in its stored format, and returns its delivery tag.
    ///
    /// - Parameter encode: returns the size of the message for the client. One above `sizeLimit` is withheld,
    ///   or ends the subscription to a stream.
    package mutating func nextStored(sizeLimit: Int, _ encode: (MessageView) -> Int) -> UInt64? {
        while let (number, envelope) = nextAdmitted() {
            let size = subscription.withheld.knownSize(of: envelope) ?? encode(envelope)
            if size <= sizeLimit { return subscription.record(number, envelope, isRedelivered: isRedelivered) }
            if let feed = subscription.feed {
                feed.stopReading(because: .exceedsSizeLimit(size))
                index = count
                break
            }
            subscription.withheld.remember(size: size, of: envelope)
            subscription.withhold(number, .exceedsSizeLimit(size))
        }
        return nil
    }

    @inline(__always)
    private mutating func nextAdmitted() -> (number: UInt64, envelope: MessageView)? {
        while index < count {
            let number = firstNumber + UInt64(index)
            let length = bodies.length(of: index)
            let message = UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + length])
            index += 1
            offset += length
            guard subscription.admits(number, deliveryRecord, message) else { continue }
            do throws(UnreadableMessage) {
                return (number, try MessageView(message))
            } catch {
                subscription.withhold(number, .unreadable(error))
            }
        }
        return nil
    }

    /// Converts a message to AMQP 0-9-1. If its properties are known not to fit, withholds it and returns nil.
    @inline(never)
    private mutating func convert(_ envelope: MessageView, number: UInt64) -> MessageView? {
        let knownSize = subscription.withheld.knownSize(of: envelope)
        if let size = knownSize ?? MessageConversion.headerSize(of: envelope, exceeding: propertiesLimit) {
            if knownSize == nil { subscription.withheld.remember(size: size, of: envelope) }
            subscription.withhold(number, .tooLarge(size))
            return nil
        }
        converted = envelope.amqp091Envelope()
        return converted.withUnsafeBytes { (try? MessageView($0)) ?? envelope }
    }
}

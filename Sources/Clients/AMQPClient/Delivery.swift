public import AMQP
public import Primitives

/// A delivered message that points into the read buffer. It is valid only inside the callback that receives it.
public struct Delivery {
    /// The tag with which the message is acknowledged.
    public var deliveryTag: UInt64
    /// Whether the server may have delivered the message before.
    public var redelivered: Bool
    /// The exchange to which the message was published.
    public var exchange: UnsafeRawBufferPointer
    /// The routing key with which the message was published.
    public var routingKey: UnsafeRawBufferPointer
    /// Property flags and list, undecoded: see `BasicProperties.init(decoding:)`.
    public var properties: UnsafeRawBufferPointer
    /// The complete body.
    public var body: UnsafeRawBufferPointer
}

/// A message that owns its bytes: the result of `get`, a returned message, or a copy of a delivery.
public struct Message: Hashable, Sendable {
    /// The tag with which the message is acknowledged; 0 for a returned message.
    public var deliveryTag: UInt64
    /// Whether the server may have delivered the message before.
    public var redelivered: Bool
    /// The exchange to which the message was published.
    public var exchange: String
    /// The routing key, with invalid UTF-8 replaced.
    public var routingKey: String
    /// The routing key's original bytes, which need not be UTF-8.
    public var routingKeyBytes: Bytes
    /// The properties; empty if they cannot be decoded.
    public var properties: BasicProperties
    /// The body.
    public var body: Bytes

    /// A copy of a delivery.
    public init(_ delivery: Delivery) {
        deliveryTag = delivery.deliveryTag
        redelivered = delivery.redelivered
        exchange = String(decoding: delivery.exchange, as: UTF8.self)
        routingKey = String(decoding: delivery.routingKey, as: UTF8.self)
        routingKeyBytes = Bytes(copying: delivery.routingKey)
        properties = (try? BasicProperties(decoding: delivery.properties)) ?? BasicProperties()
        body = Bytes(copying: delivery.body)
    }
}

/// The exchange and routing key of a `basic.get-ok` or `basic.return`, pointing into the frame.
struct ContentAddress {
    var exchange: UnsafeRawBufferPointer
    var routingKey: UnsafeRawBufferPointer

    /// The payload must already have been decoded successfully.
    init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        do throws(DecodingFailure) {
            var reader = ByteReader(payload)
            if MethodID.peek(payload) == BasicReturn.id {
                try reader.skip(6)
                _ = try reader.readShortBytes()
            } else {
                try reader.skip(13)
            }
            exchange = try reader.readShortBytes()
            routingKey = try reader.readShortBytes()
        } catch {
            throw .syntax(error, in: BasicGetOk.id, name: "a message's address")
        }
    }
}

/// The arguments of `basic.deliver`, pointing into the frame.
struct DeliverArguments {
    var consumerTag: UnsafeRawBufferPointer
    var deliveryTag: UInt64
    var redelivered: Bool
    var exchange: UnsafeRawBufferPointer
    var routingKey: UnsafeRawBufferPointer

    /// Decodes a payload whose id is `BasicDeliver.id`.
    init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        do throws(DecodingFailure) {
            var reader = ByteReader(payload)
            try reader.skip(4)
            consumerTag = try reader.readShortBytes()
            deliveryTag = try reader.readBigEndian(UInt64.self)
            redelivered = try reader.read(UInt8.self) & 1 != 0
            exchange = try reader.readShortBytes()
            routingKey = try reader.readShortBytes()
            guard reader.isAtEnd else { throw .invalid("bytes after the last argument") }
        } catch {
            throw .syntax(error, in: BasicDeliver.id, name: BasicDeliver.name)
        }
    }
}

/// The arguments of `basic.publish`, read in place without copying or allocating. The buffer must outlive them.
public struct PublishArguments {
    /// At most 255 arbitrary bytes; empty for the default exchange.
    public var exchange: UnsafeRawBufferPointer
    /// At most 255 arbitrary bytes.
    public var routingKey: UnsafeRawBufferPointer
    /// Whether an unroutable message is returned to the publisher.
    public var mandatory: Bool
    /// Unsupported. RabbitMQ answers 540 if it is set.
    public var immediate: Bool

    /// Decodes the payload of a method frame whose id is `BasicPublish.id` (see `MethodID.peek`).
    ///
    /// - Throws: 501 for arguments that do not fill the payload.
    @inlinable public init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        // Layout: method ID (4), ticket (2), exchange and routing key (each a `shortstr`), flag bits (1).
        guard payload.count >= 9 else { throw PublishArguments.malformed }
        let exchangeLength = Int(payload[6])
        guard payload.count >= 9 + exchangeLength else { throw PublishArguments.malformed }
        let keyLength = Int(payload[7 + exchangeLength])
        guard payload.count == 9 + exchangeLength + keyLength else { throw PublishArguments.malformed }
        exchange = UnsafeRawBufferPointer(rebasing: payload[7..<7 + exchangeLength])
        routingKey = UnsafeRawBufferPointer(rebasing: payload[8 + exchangeLength..<8 + exchangeLength + keyLength])
        let bits = payload[8 + exchangeLength + keyLength]
        mandatory = bits & 1 != 0
        immediate = bits & 2 != 0
    }

    @usableFromInline static var malformed: AMQPError {
        AMQPError(.frameError, "cannot decode basic.publish", method: BasicPublish.id)
    }
}

public import AMQP
public import Primitives

/// The exchange, routing key and properties of a publish, encoded once for many messages.
public struct PublishRoute: Hashable, Sendable {
    @usableFromInline let exchange: Bytes
    @usableFromInline let routingKey: Bytes
    @usableFromInline let mandatory: Bool
    @usableFromInline let properties: Bytes

    /// - Throws: `ClientError.invalid` for a name of more than 255 octets.
    public init(
        exchange: String = "", routingKey: String, mandatory: Bool = false,
        properties: BasicProperties = BasicProperties()
    ) throws(ClientError) {
        try self.init(
            exchange: exchange, routingKeyBytes: Bytes(routingKey), mandatory: mandatory, properties: properties)
    }

    /// Creates a route whose routing key need not be UTF-8.
    ///
    /// - Throws: `ClientError.invalid` for a name of more than 255 octets.
    public init(
        exchange: String = "", routingKeyBytes: Bytes, mandatory: Bool = false,
        properties: BasicProperties = BasicProperties()
    ) throws(ClientError) {
        try checkNames(exchange)
        guard routingKeyBytes.count <= 255 else { throw .invalid("a name is longer than 255 bytes") }
        self.exchange = Bytes(exchange)
        self.routingKey = routingKeyBytes
        self.mandatory = mandatory
        self.properties = properties.encoded()
    }
}

/// Throws if a name does not fit into an AMQP short string.
func checkNames(_ names: String...) throws(ClientError) {
    for name in names where name.utf8.count > 255 { throw .invalid("a name is longer than 255 bytes") }
}

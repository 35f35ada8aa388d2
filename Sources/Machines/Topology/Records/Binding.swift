package import Primitives

package enum BindingDestination: Hashable, Sendable {
    case queue(String)
    case exchange(String)

    package var name: String {
        switch self {
        case .queue(let name), .exchange(let name): name
        }
    }
}

/// As in RabbitMQ, all fields are part of a binding's identity, so a source and a destination can have several.
package struct Binding: Hashable, Sendable {
    package var vhost: String
    /// The exchange that messages come from; never the default exchange.
    package var source: String
    package var destination: BindingDestination
    /// At most 255 bytes.
    package var routingKey: Bytes
    /// The match rule for a headers exchange. The arguments are part of the binding's identity for all exchange types.
    package var arguments: TopologyArguments

    package init(
        vhost: String, source: String, destination: BindingDestination, routingKey: Bytes,
        arguments: TopologyArguments = [:]
    ) {
        self.vhost = vhost
        self.source = source
        self.destination = destination
        self.routingKey = routingKey
        self.arguments = arguments
    }

    package init(
        vhost: String, source: String, destination: BindingDestination, routingKey: String,
        arguments: TopologyArguments = [:]
    ) {
        self.init(
            vhost: vhost, source: source, destination: destination, routingKey: Bytes(routingKey), arguments: arguments)
    }

    /// Identity inside a virtual host, and the canonical order of bindings.
    var key: Bytes {
        var writer = ByteWriter(capacity: 64)
        writer.writeLengthPrefixed(source)
        if case .exchange = destination { writer.write(UInt8(1)) } else { writer.write(UInt8(0)) }
        writer.writeLengthPrefixed(destination.name)
        writer.writeLengthPrefixed(routingKey)
        writer.write(arguments: arguments)
        return writer.take()
    }
}

package enum ExchangeType: String, Hashable, Sendable, CaseIterable {
    case direct
    case fanout
    /// Routes by patterns over the words of the routing key.
    case topic
    case headers
    /// Routes to one binding, by a hash of the key, a header or a property. A binding's key is its weight.
    case consistentHash = "x-consistent-hash"
    /// Routes to one binding, by a hash of the routing key.
    case modulusHash = "x-modulus-hash"
    case random = "x-random"
    /// Routes to a random bound queue whose preferred leader is the node that received the message.
    case localRandom = "x-local-random"
    /// Routes to all bindings, and replays the latest messages to new bindings.
    case recentHistory = "x-recent-history"
    /// Routes like the type in its argument `x-delayed-type`. The queues delay each message by its `x-delay` header, as
    /// they do for every exchange type. The delay queue keeps a copy for queues that are bound later.
    case delayedMessage = "x-delayed-message"
    /// Routes to all bindings, unless `FederationFilter` stops the message. Federation links declare it upstream.
    case federationUpstream = "x-federation-upstream"
}

/// An exchange, as declared with `exchange.declare`.
package struct ExchangeRecord: Hashable, Sendable {
    package var vhost: String
    /// At most 255 bytes; empty for the default exchange.
    package var name: String
    package var type: ExchangeType
    /// Only compared on redeclaration; every exchange survives restarts.
    package var durable: Bool
    /// Whether the exchange is deleted when its last outgoing binding is removed.
    package var autoDelete: Bool
    /// Takes messages from other exchanges only, not from clients.
    package var isInternal: Bool
    /// As the client sent them.
    package var arguments: TopologyArguments
    /// The user that declared it, for management.
    package var user: String

    package init(
        vhost: String, name: String, type: ExchangeType, durable: Bool, autoDelete: Bool = false,
        isInternal: Bool = false, arguments: TopologyArguments = [:], user: String = ""
    ) {
        self.vhost = vhost
        self.name = name
        self.type = type
        self.durable = durable
        self.autoDelete = autoDelete
        self.isInternal = isInternal
        self.arguments = arguments
        self.user = user
    }

    /// The exchange for messages that this one cannot route (argument `alternate-exchange`).
    package var alternate: String? {
        if case .string(let name)? = arguments["alternate-exchange"] { name } else { nil }
    }

    /// The type used for routing: `type`, or `x-delayed-type` for a delayed-message exchange.
    package var routingType: ExchangeType {
        guard type == .delayedMessage, case .string(let name)? = arguments["x-delayed-type"] else { return type }
        return ExchangeType(rawValue: name) ?? type
    }

    /// The error text if the arguments are invalid for the type, worded as in RabbitMQ; nil if they are valid.
    package var problem: String? {
        if let problem = arguments.problem { return problem }
        if type == .federationUpstream { return hopLimitProblem }
        guard routingType != .delayedMessage, routingType != .federationUpstream else {
            return "Invalid argument, 'x-delayed-type' must be an existing exchange type"
        }
        if routingType == .recentHistory { return historyProblem }
        guard routingType == .consistentHash else { return nil }
        switch (arguments["hash-header"], arguments["hash-property"]) {
        case (nil, nil), (.string?, nil): return nil
        case (nil, .string(let name)?) where HashedProperty(rawValue: name) != nil: return nil
        case (nil, let other?): return "Unsupported property: \(other.text)"
        case (let other?, nil): return "Unsupported header: \(other.text)"
        case (_?, _?): return "hash-header and hash-property are mutually exclusive"
        }
    }

    private var hopLimitProblem: String? {
        switch arguments["x-max-hops"] {
        case .int?: nil
        case nil: "Argument x-max-hops missing"
        default: "Argument x-max-hops must be of type long"
        }
    }

    var hashSource: HashSource {
        if case .string(let name)? = arguments["hash-header"] { return .header(name) }
        guard case .string(let name)? = arguments["hash-property"], let property = HashedProperty(rawValue: name)
        else { return .routingKey }
        return .property(property)
    }

    /// The exchange to which the broker publishes the events of all virtual hosts.
    package static let eventsName = "amq.rabbitmq.event"

    /// The exchanges every virtual host has; they are never deleted.
    package static func predeclared(in vhost: String) -> [ExchangeRecord] {
        func exchange(_ name: String, _ type: ExchangeType, isInternal: Bool = false) -> ExchangeRecord {
            ExchangeRecord(vhost: vhost, name: name, type: type, durable: true, isInternal: isInternal)
        }
        return [
            exchange("", .direct), exchange("amq.direct", .direct), exchange("amq.fanout", .fanout),
            exchange("amq.headers", .headers), exchange("amq.match", .headers),
            exchange("amq.rabbitmq.trace", .topic, isInternal: true), exchange("amq.topic", .topic),
        ]
    }

    /// Whether the name is one of those that clients may not declare or delete: the default exchange and `amq.`.
    package static func isReserved(_ name: String) -> Bool { name.isEmpty || name.utf8.starts(with: "amq.".utf8) }
}

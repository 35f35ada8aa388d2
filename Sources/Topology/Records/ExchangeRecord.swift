/// The exchange types built in.
package enum ExchangeType: String, Hashable, Sendable, CaseIterable {
    /// By equality of the key.
    case direct
    /// To all that is bound.
    case fanout
    /// By patterns over the words of the key.
    case topic
    /// By the message's headers.
    case headers
    /// To one binding, by a hash of the key, a header or a property; a binding's key is its weight.
    case consistentHash = "x-consistent-hash"
    /// To one binding, by a hash of the key.
    case modulusHash = "x-modulus-hash"
    /// To any one binding.
    case random = "x-random"
    /// To any one of the bound queues that are at home on the node where the message came in.
    case localRandom = "x-local-random"
    /// To all that is bound; what is bound later gets the last messages, too.
    case recentHistory = "x-recent-history"
    /// As the type in its argument `x-delayed-type`. Messages wait in the queues as long as their header `x-delay`
    /// says, as they do behind every exchange.
    case delayedMessage = "x-delayed-message"
    /// To all that is bound, unless `FederationFilter` stops the message. Federation links declare it upstream.
    case federationUpstream = "x-federation-upstream"
}

/// An exchange: what `exchange.declare` asks for and what the topology keeps.
package struct ExchangeRecord: Hashable, Sendable {
    /// The virtual host it is in.
    package var vhost: String
    /// At most 255 bytes; empty for the default exchange.
    package var name: String
    /// How it routes.
    package var type: ExchangeType
    /// Compared when it is declared again; every exchange survives restarts.
    package var durable: Bool
    /// Deleted when the last binding from it goes.
    package var autoDelete: Bool
    /// Takes messages from other exchanges only, not from clients.
    package var isInternal: Bool
    /// As the client sent them.
    package var arguments: TopologyArguments
    /// The user that declared it, for management.
    package var user: String

    /// Collects the parts of an exchange.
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

    /// Where messages go that this exchange routes nowhere (argument `alternate-exchange`).
    package var alternate: String? {
        if case .string(let name)? = arguments["alternate-exchange"] { name } else { nil }
    }

    /// How it finds a message's way: its type, or that which `x-delayed-type` names.
    package var routingType: ExchangeType {
        guard type == .delayedMessage, case .string(let name)? = arguments["x-delayed-type"] else { return type }
        return ExchangeType(rawValue: name) ?? type
    }

    /// Why its type does not take the arguments, in RabbitMQ's words; nil for a good one.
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

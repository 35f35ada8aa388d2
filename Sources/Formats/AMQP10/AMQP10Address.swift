import Primitives

extension Terminus {
    /// Whether the client treats the node as a JMS topic.
    package var isTopic: Bool { capabilities.contains { $0 == "topic" || $0 == Terminus.temporaryTopic } }

    package static let temporaryTopic = "temporary-topic"
}

/// The address of a terminus, or the property `to` of a message, in one of RabbitMQ's two versions.
package enum AMQP10Address {
    /// `/queues/NAME`, or `/amq/queue/NAME` in version 1: a queue that must exist.
    case queue(String)
    /// `/queue/NAME` or `NAME` in version 1: a queue that is declared if it is missing.
    case declaredQueue(String)
    /// `/exchanges/NAME[/KEY]`, which can only be a target, or the source of a JMS topic.
    case exchange(String, key: String)
    /// `/exchange/NAME[/KEY]`, `/topic/KEY` or `/queue` in version 1. Without a key, each message's subject is its key.
    /// A receiver gets a queue of its own that is bound to the exchange.
    case v1Exchange(String, key: String?)

    package static let management = "/management"
    package static let topicExchange = "amq.topic"

    /// - Parameter isTopic: the client treats the node as a JMS topic, so a plain name is a routing key.
    package init(_ text: String, acceptsV1: Bool, isTopic: Bool = false) throws(AMQP10Error) {
        func invalid(_ reason: String) -> AMQP10Error {
            AMQP10Error(.invalidField, "invalid address '\(text.prefix(120))': \(reason)")
        }
        func name(_ part: Substring.UTF8View, isEncoded: Bool = true, mayBeEmpty: Bool = false) throws(AMQP10Error)
            -> String
        {
            guard let name = isEncoded ? String(percentEncoded: part) : String(part) else {
                throw invalid("it is not percent-encoded UTF-8")
            }
            guard name.utf8.count <= 255, mayBeEmpty || !name.isEmpty else {
                throw invalid("a name must be 1 to 255 bytes long")
            }
            return name
        }
        let parts = text[...].utf8.split(separator: UInt8(ascii: "/"), maxSplits: 4, omittingEmptySubsequences: false)
        let kind = parts.count > 1 && parts[0].isEmpty ? String(parts[1]) : nil
        switch (kind, parts.count) {
        case ("queues", 3): self = .queue(try name(parts[2]))
        case ("exchanges", 3...4):
            let exchange = try name(parts[2], mayBeEmpty: true)
            guard !exchange.isEmpty, exchange != "amq.default" else { throw invalid("use '/queues/NAME' for a queue") }
            self = .exchange(exchange, key: parts.count == 4 ? try name(parts[3], mayBeEmpty: true) : "")
        case _ where !acceptsV1, ("queues", _), ("exchanges", _):
            throw invalid("expected '/queues/NAME' or '/exchanges/NAME/KEY', with a slash in a name written as %2F")
        case (nil, _):
            if let separator = text.firstRange(of: "://") {
                let rest = text[separator.upperBound...]
                switch text[..<separator.lowerBound] {
                case "queue": self = .declaredQueue(try name(rest.utf8, isEncoded: false))
                case "topic":
                    self = .v1Exchange(AMQP10Address.topicExchange, key: try name(rest.utf8, isEncoded: false))
                case "amqp", "amqps":
                    // Some clients send their whole URL.
                    let path = rest.drop { $0 != "/" }
                    let isPlain = !path.dropFirst().contains("/")
                    self = try AMQP10Address(
                        String(isPlain ? path.dropFirst() : path), acceptsV1: true, isTopic: isTopic)
                default: throw invalid("its scheme is unknown")
                }
                return
            }
            // A mistyped address would otherwise declare a queue.
            guard !text.hasPrefix("queues/"), !text.hasPrefix("exchanges/") else {
                throw invalid("it must begin with '/'")
            }
            let plainName = try name(text[...].utf8, isEncoded: false)
            self = isTopic ? .v1Exchange(AMQP10Address.topicExchange, key: plainName) : .declaredQueue(plainName)
        case ("queue", 2): self = .v1Exchange("", key: nil)
        case ("queue", 3): self = .declaredQueue(try name(parts[2]))
        case ("amq", 4) where String(parts[2]) == "queue": self = .queue(try name(parts[3]))
        case ("topic", 3): self = .v1Exchange(AMQP10Address.topicExchange, key: try name(parts[2]))
        case ("exchange", 3...4):
            let key = parts.count == 4 ? try name(parts[3], mayBeEmpty: true) : nil
            self = .v1Exchange(try name(parts[2], mayBeEmpty: true), key: key)
        default: throw invalid("expected '/queues/NAME', '/exchanges/NAME/KEY' or the name of a queue")
        }
    }

    /// The exchange, and the routing key unless each message has its own.
    package var route: (exchange: String, key: String?) {
        switch self {
        case .queue(let name), .declaredQueue(let name): ("", name)
        case .exchange(let exchange, let key): (exchange, key)
        case .v1Exchange(let exchange, let key): (exchange, key)
        }
    }

    /// The route of an address in either version, or nil if the address is invalid.
    package static func route(of text: String) -> (exchange: String, key: String?)? {
        (try? AMQP10Address(text, acceptsV1: true))?.route
    }

    /// The exchange and the binding key to which a source with this address subscribes; nil if it does not.
    package func topic(for source: Terminus) -> (exchange: String, key: String)? {
        switch self {
        case .v1Exchange(let exchange, let key) where !exchange.isEmpty: (exchange, key ?? "")
        case .exchange(let exchange, let key) where source.isTopic: (exchange, key)
        default: nil
        }
    }

    package static func text(ofQueue name: String) -> String { "/queues/" + name.percentEncoded }

    package static func text(ofExchange name: String = topicExchange, key: String) -> String {
        "/exchanges/\(name.percentEncoded)/\(key.percentEncoded)"
    }
}

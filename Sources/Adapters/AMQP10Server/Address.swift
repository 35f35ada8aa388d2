import AMQP10

/// Where a message is published.
struct PublishAddress {
    var exchange: String
    var key: String
    /// The client publishes to a JMS topic, where it is no error that nobody subscribes.
    var isTopic = false
}

extension Terminus {
    /// Whether the client takes the node for a JMS topic.
    var isTopic: Bool { capabilities.contains { $0 == "topic" || $0 == Terminus.temporaryTopic } }

    static let temporaryTopic = "temporary-topic"
}

/// The address of a terminus, or the property `to` of a message, in one of RabbitMQ's two versions.
enum Address {
    /// `/queues/NAME`, or `/amq/queue/NAME` in version 1: a queue that must exist.
    case queue(String)
    /// `/queue/NAME` or `NAME` in version 1: a queue that is declared if it is missing.
    case declaredQueue(String)
    /// `/exchanges/NAME[/KEY]`, which can only be a target, or the source of a JMS topic.
    case exchange(String, key: String)
    /// `/exchange/NAME[/KEY]`, `/topic/KEY` or `/queue` in version 1. Without a key, each message's subject is its key.
    /// A receiver gets a queue of its own that is bound to the exchange.
    case oldExchange(String, key: String?)

    static let management = "/management"
    private static let topicExchange = "amq.topic"

    /// - Parameter isTopic: the client takes the node for a JMS topic, so a plain name is a routing key.
    init(_ text: String, acceptsV1: Bool, isTopic: Bool = false) throws(AMQP10Error) {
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
                case "topic": self = .oldExchange(Address.topicExchange, key: try name(rest.utf8, isEncoded: false))
                case "amqp", "amqps":
                    // Some clients send their whole URL.
                    let path = rest.drop { $0 != "/" }
                    let isPlain = !path.dropFirst().contains("/")
                    self = try Address(String(isPlain ? path.dropFirst() : path), acceptsV1: true, isTopic: isTopic)
                default: throw invalid("its scheme is unknown")
                }
                return
            }
            // A mistyped address would otherwise declare a queue.
            guard !text.hasPrefix("queues/"), !text.hasPrefix("exchanges/") else {
                throw invalid("it must begin with '/'")
            }
            let plain = try name(text[...].utf8, isEncoded: false)
            self = isTopic ? .oldExchange(Address.topicExchange, key: plain) : .declaredQueue(plain)
        case ("queue", 2): self = .oldExchange("", key: nil)
        case ("queue", 3): self = .declaredQueue(try name(parts[2]))
        case ("amq", 4) where String(parts[2]) == "queue": self = .queue(try name(parts[3]))
        case ("topic", 3): self = .oldExchange(Address.topicExchange, key: try name(parts[2]))
        case ("exchange", 3...4):
            let key = parts.count == 4 ? try name(parts[3], mayBeEmpty: true) : nil
            self = .oldExchange(try name(parts[2], mayBeEmpty: true), key: key)
        default: throw invalid("expected '/queues/NAME', '/exchanges/NAME/KEY' or the name of a queue")
        }
    }

    /// The exchange, and the routing key unless each message has its own.
    var route: (exchange: String, key: String?) {
        switch self {
        case .queue(let name), .declaredQueue(let name): ("", name)
        case .exchange(let exchange, let key): (exchange, key)
        case .oldExchange(let exchange, let key): (exchange, key)
        }
    }

    /// The exchange and the binding key to which a source with this address subscribes; nil if it does not.
    func topic(for source: Terminus) -> (exchange: String, key: String)? {
        switch self {
        case .oldExchange(let exchange, let key) where !exchange.isEmpty: (exchange, key ?? "")
        case .exchange(let exchange, let key) where source.isTopic: (exchange, key)
        default: nil
        }
    }

    static func text(ofQueue name: String) -> String { "/queues/" + name.percentEncoded }

    static func text(ofExchange name: String = topicExchange, key: String) -> String {
        "/exchanges/\(name.percentEncoded)/\(key.percentEncoded)"
    }
}

extension String {
    /// Decodes the escapes of RFC 3986. Returns nil for an invalid escape, or if the result is not UTF-8.
    ///
    /// - Parameter isQuery: a plus sign stands for a space.
    init?(percentEncoded text: some Collection<UInt8>, isQuery: Bool = false) {
        var (rest, bytes) = (text[...], [UInt8]())
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(isQuery && byte == UInt8(ascii: "+") ? UInt8(ascii: " ") : byte)
                continue
            }
            let digits = [rest.popFirst(), rest.popFirst()].compactMap {
                $0.flatMap { Character(.init($0)).hexDigitValue }
            }
            guard digits.count == 2 else { return nil }
            bytes.append(UInt8(digits[0] << 4 | digits[1]))
        }
        self.init(validating: bytes, as: UTF8.self)
    }

    /// The text with all but the unreserved characters of RFC 3986 escaped.
    var percentEncoded: String {
        utf8.map { byte in
            let character = Character(Unicode.Scalar(byte))
            if character.isASCII && (character.isLetter || character.isNumber || "-._~".contains(character)) {
                return String(character)
            }
            return (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }
}

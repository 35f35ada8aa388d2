import Gateway
import Primitives

extension ServerConfiguration {
    static let clientKeys: [String: Parser] = [
        "listeners.tcp": noListeners(\.listeners.amqp.plain, "listeners.tcp"),
        "listeners.tcp.default": listener(\.listeners.amqp.plain, "default"),
        "listeners.ssl": noListeners(\.listeners.amqp.encrypted, "listeners.ssl"),
        "listeners.ssl.default": listener(\.listeners.amqp.encrypted, "default"),
        "proxy_protocol": flag(\.listeners.amqp.expectsProxyHeader),
        "ssl_cert_login_from": { configuration, value in
            guard let name = CertificateLogin(rawValue: value) else { return "common_name or distinguished_name" }
            configuration.broker.logins.certificateName = name
            return nil
        },
        "heartbeat": number(\.broker.heartbeatSeconds, 0...65_535),
        "channel_max": channelMaxParser,
        "max_channels_per_connection": channelMaxParser,
        "frame_max": { configuration, value in
            // As in RabbitMQ, the units of this key are powers of 1,024.
            let digits = value.prefix { $0.isNumber }
            let unit = ["": 0, "kb": 10, "mb": 20, "gb": 30][value.dropFirst(digits.count).lowercased()]
            let bytes = Int(digits).flatMap { number in unit.map { number.multipliedReportingOverflow(by: 1 << $0) } }
            let maxFrameSize = BrokerConfiguration.unlimitedFrameMax
            return number(\.broker.frameMax, 8_192...Int(maxFrameSize), unlimited: (["0"], maxFrameSize))(
                &configuration, bytes.map { $0.overflow ? value : "\($0.partialValue)" } ?? value)
        },
        "max_message_size": { configuration, value in
            guard let size = Int(value), 1...(512 << 20) ~= size else { return "a number from 1 to \(512 << 20)" }
            configuration.broker.maxMessageSize = min(size, messageSizeLimit)
            guard size > messageSizeLimit else { return nil }
            configuration.warnings.append("max_message_size: messages are limited to \(messageSizeLimit) bytes")
            return nil
        },
        "max_connections": connectionMaxParser,
        "connection_max": connectionMaxParser,
        "handshake_timeout": milliseconds(\.broker.handshakeTimeout, from: 1, never: .milliseconds(maxMilliseconds)),
        "consumer_timeout": milliseconds(\.broker.consumerTimeout, from: 0, never: .zero),
        "default_consumer_prefetch": number(\.broker.defaultPrefetch, 0...65_535),
        "consumer_max_per_channel": { configuration, value in
            guard value == "infinity" || (Int(value) ?? 0) > 0 else { return "a number from 1, or infinity" }
            configuration.broker.consumersPerChannel = Int(value)
            return nil
        },
        "loopback_users": { configuration, value in
            guard value == "none" else { return "none, or loopback_users.USER = true|false" }
            configuration.broker.logins.loopbackUsers = []
            return nil
        },
    ]

    /// The largest message that fits in a Raft log entry, in bytes.
    private static let messageSizeLimit = 100 << 20

    private static let channelMaxParser = number(
        \.broker.channelMax, 1...65_535, unlimited: (["0"], BrokerConfiguration.unlimitedChannelMax))
    private static let connectionMaxParser = number(
        \.broker.connectionLimit, 1...1_000_000, unlimited: (["infinity"], 1_000_000))

    static func noListeners(_ path: Path<NamedListeners>, _ key: String) -> Parser {
        { configuration, value in
            guard value == "none" else { return "none, or \(key).default = a port, or host:port" }
            configuration[keyPath: path].close()
            return nil
        }
    }

    static func listener(_ path: Path<NamedListeners>, _ name: String) -> Parser {
        { configuration, value in
            guard let address = listenAddress(value) else { return "a port, or host:port" }
            configuration[keyPath: path].set(name, address)
            return nil
        }
    }

    /// Parses `port`, `host:port`, `[v6]:port` and, as RabbitMQ does, `v6:port`.
    static func listenAddress(_ text: String) -> ListenAddress? {
        let colon = text.lastIndex(of: ":")
        let host = colon.map { text[..<$0].filter { $0 != "[" && $0 != "]" } } ?? ListenAddress.everywhere
        let digits = colon.map { text[text.index(after: $0)...] } ?? text[...]
        // Unix domain socket paths, which RabbitMQ accepts, are rejected.
        guard let port = Int(digits), 0...65_535 ~= port, !host.isEmpty, !host.contains("/") else { return nil }
        return ListenAddress(host: host, port: port)
    }

    /// The list elements that are looked up in the environment, where each key needs a known variable name.
    static var clientListKeys: [String] {
        ["loopback_users.guest", tagPrefix + "administrator"]
            + (["auth_mechanisms.", "listeners.tcp.", "listeners.ssl."] + tlsLists + protocolLists.keys.sorted())
            .flatMap { list in
                (1...4).map { "\(list)\($0)" }
            }
    }

    static func clientParser(_ key: String) -> Parser? {
        [listParsers, protocolLists].joined().first { key.hasPrefix($0.key) && key.count > $0.key.count }?.value(key)
    }

    /// The parsers of keys that end in a user-chosen name or number, by prefix.
    private static let listParsers: [String: @Sendable (_ key: String) -> Parser] = [
        "loopback_users.": { key in
            let user = String(key.dropFirst("loopback_users.".count))
            return { configuration, value in
                switch flag(value) {
                case true?: configuration.broker.logins.loopbackUsers.insert(user)
                case false?: configuration.broker.logins.loopbackUsers.remove(user)
                case nil: return "true or false"
                }
                return nil
            }
        },
        "listeners.tcp.": { listener(\.listeners.amqp.plain, String($0.dropFirst("listeners.tcp.".count))) },
        "listeners.ssl.": { listener(\.listeners.amqp.encrypted, String($0.dropFirst("listeners.ssl.".count))) },
        // The first configured mechanism replaces the default list.
        "auth_mechanisms.": { _ in
            { configuration, value in
                let mechanism = AuthenticationMechanism(rawValue: value)
                guard mechanism != nil || value == "ANONYMOUS" else {
                    return AuthenticationMechanism.allCases.map(\.rawValue).joined(separator: ", ") + " or ANONYMOUS"
                }
                if !configuration.hasMechanisms { configuration.broker.logins.mechanisms = [] }
                configuration.hasMechanisms = true
                // Only AMQP 1.0 has ANONYMOUS, and `resolveAMQP10` looks for it.
                if let mechanism { configuration.broker.logins.mechanisms.insert(mechanism) }
                return nil
            }
        },
    ]
}

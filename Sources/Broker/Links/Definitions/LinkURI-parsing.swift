import Primitives
package import Topology

extension LinkURI {
    private static let maximumLength = 8_192
    private static let maximumListLength = 64
    /// Connection settings that RabbitMQ refuses in a query. It ignores the names that it does not know.
    private static let refusedQueryKeys: Set = [
        "username", "virtual_host", "host", "port", "node", "ssl_options", "auth_mechanisms", "client_properties",
        "socket_options",
    ]

    /// Parses `amqp[s]://[user[:password]@][host[:port]][/vhost][?query]` by RabbitMQ's rules.
    ///
    /// Unlike RabbitMQ, it refuses an unescaped `@` in the path or the query. Such a URI may have an unescaped `/` or
    /// `?` in its password, and then a part of the password would be shown as the host or the virtual host.
    package init(parsing text: String, isAMQP10: Bool = false) throws(InvalidDefinition) {
        guard text.utf8.count <= Self.maximumLength else {
            throw InvalidDefinition("the URI is longer than \(Self.maximumLength) bytes")
        }
        guard text.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else {
            throw InvalidDefinition("the URI contains a control character")
        }
        let uri = URI(text[...])
        guard let scheme = uri.scheme, scheme == "amqp" || scheme == "amqps" else {
            throw InvalidDefinition("the URI must start with amqp:// or amqps://")
        }
        guard ![",amqp://", " amqp://", ",amqps://", " amqps://"].contains(where: { text.contains($0) }) else {
            throw InvalidDefinition("several URIs must be given as a list, or by repeating the option")
        }
        guard !text.utf8[uri.authority.endIndex...].contains(UInt8(ascii: "@")) else {
            throw InvalidDefinition(
                "the URI has an @ after a / or ?: write / and ? in a password as %2F and %3F, and @ elsewhere as %40")
        }
        self.init(host: nil, vhost: nil, redacted: scheme + uri.redacted.dropFirst(scheme.count))

        if scheme == "amqps" {
            port = 5671
            tls = ClientTLSOptions()
        }
        if isAMQP10 { amqp10 = AMQP10Settings() }
        try readAddress(uri)
        if let name = uri.user, uri.login != "" { user = try Self.decode(name) }
        if let secret = uri.password { password = try Self.decode(secret) }
        if let path = uri.path { try readPath(path) }
        for case (let key, let value?) in uri.parameters { try readParameter(String(key), Self.decode(value)) }
        if tls?.keyFile != nil && tls?.certificateFile == nil {
            throw InvalidDefinition("the URI has a keyfile but no certfile")
        }
        // An end in this cluster has no socket to encrypt.
        if host == nil { tls = nil }
    }

    /// Parses the value of a key that holds one URI or a list of them. The result is not empty.
    package static func list(_ value: TopologyValue, key: String, isAMQP10: Bool = false) throws(InvalidDefinition)
        -> [LinkURI]
    {
        let values = if case .list(let values) = value { values } else { [value] }
        guard (1...maximumListLength).contains(values.count) else {
            throw InvalidDefinition("'\(key)' must have between 1 and \(maximumListLength) URIs")
        }
        var uris: [LinkURI] = []
        for value in values {
            guard case .string(let text) = value else {
                throw InvalidDefinition("'\(key)' must be a URI or a list of URIs")
            }
            do {
                uris.append(try LinkURI(parsing: text, isAMQP10: isAMQP10))
            } catch {
                let position = values.count > 1 ? " (entry \(uris.count + 1))" : ""
                throw InvalidDefinition("'\(key)'\(position) is invalid: \(error)")
            }
        }
        return uris
    }

    private mutating func readAddress(_ uri: URI) throws(InvalidDefinition) {
        let invalidHost = InvalidDefinition("the URI's host is not a host name or an IP address")
        let name = uri.host
        let punctuation = uri.hasBrackets ? "-._:%" : "-._"
        guard uri.hasBrackets == name.contains(":") else { throw invalidHost }
        if let digits = uri.port, !digits.isEmpty {
            guard let number = UInt16(digits), number > 0 else {
                throw InvalidDefinition("the URI's port must be a number between 1 and 65535")
            }
            guard !name.isEmpty else { throw InvalidDefinition("the URI has a port but no host") }
            port = Int(number)
        }
        guard !name.isEmpty else { return }
        let decoded = try Self.decode(name)
        guard decoded.utf8.count <= 255, decoded.isAlphanumeric(or: punctuation) else { throw invalidHost }
        host = decoded
    }

    /// An empty path counts as none, because no virtual host has an empty name.
    private mutating func readPath(_ path: Substring) throws(InvalidDefinition) {
        guard !path.utf8.contains(UInt8(ascii: "/")) else {
            throw InvalidDefinition("a / in the URI's virtual host must be written as %2F")
        }
        let name = try Self.decode(path)
        guard name.utf8.count <= 255 else { throw InvalidDefinition("the URI's virtual host is longer than 255 bytes") }
        if !name.isEmpty { vhost = name }
    }

    private mutating func readParameter(_ key: String, _ value: String) throws(InvalidDefinition) {
        if amqp10 != nil, try readAMQP10Parameter(key, value) { return }
        switch key {
        case "heartbeat": heartbeat = try Self.number(value, key: key)
        // A link uses few channels, so the limit has no effect.
        case "channel_max": _ = try Self.number(value, key: key) as UInt16
        case "stream_port": streamPort = Int(try Self.number(value, key: key) as UInt16)
        case "frame_max":
            let size: UInt32 = try Self.number(value, key: key)
            guard size == 0 || size >= 4_096 else {
                throw InvalidDefinition("the URI's frame_max must be 0 or at least 4096")
            }
            if size > 0 { frameMax = size }
        case "connection_timeout":
            let milliseconds: UInt32 = try Self.number(value, key: key)
            if milliseconds > 0 { connectionTimeout = .milliseconds(UInt64(milliseconds)) }
        case "auth_mechanism":
            switch value.lowercased() {
            case "external": usesExternalLogin = true
            case "plain", "amqplain": break
            default: throw InvalidDefinition("the URI's auth_mechanism must be plain, amqplain or external")
            }
        case _ where Self.refusedQueryKeys.contains(key):
            throw InvalidDefinition("'\(key)' cannot be set in the query of a URI")
        default: if tls != nil { try readTLSParameter(key, value) }
        }
    }

    private mutating func readTLSParameter(_ key: String, _ value: String) throws(InvalidDefinition) {
        func require(_ allowed: String...) throws(InvalidDefinition) {
            guard !allowed.contains(value) else { return }
            throw InvalidDefinition("the URI's \(key) must be \(allowed.joined(separator: " or "))")
        }
        func path() throws(InvalidDefinition) -> String {
            guard !value.isEmpty, value.utf8.allSatisfy({ $0 >= 0x20 }) else {
                throw InvalidDefinition("the URI's \(key) must be the path of a file")
            }
            return value
        }
        switch key {
        case "cacertfile": tls?.authorityFile = try path()
        case "certfile": tls?.certificateFile = try path()
        case "keyfile": tls?.keyFile = try path()
        case "password": tls?.keyPassword = value
        case "verify":
            try require("verify_peer", "verify_none")
            tls?.verifiesPeer = value == "verify_peer"
        case "server_name_indication":
            guard (1...255).contains(value.utf8.count), value.isAlphanumeric(or: "-._") else {
                throw InvalidDefinition("the URI's server_name_indication must be a host name or disable")
            }
            tls?.sendsServerName = value != "disable"
            tls?.verifiesHostName = value != "disable"
            tls?.serverName = value == "disable" ? nil : value
        case "depth":
            let depth: UInt8 = try Self.number(value, key: key)
            tls?.depth = depth
        // The remaining options are checked as in RabbitMQ, but have no effect.
        case "fail_if_no_peer_cert": try require("true", "false")
        case "customize_hostname_check": try require("https")
        default: break
        }
    }

    static func number<Number: FixedWidthInteger>(
        _ value: String, key: String
    ) throws(InvalidDefinition) -> Number {
        guard let number = Number(value) else {
            throw InvalidDefinition("the URI's \(key) must be a number between 0 and \(Number.max)")
        }
        return number
    }

    static func decode(_ part: Substring) throws(InvalidDefinition) -> String {
        guard let bytes = part.utf8.percentDecoded() else {
            throw InvalidDefinition("a % in the URI must be followed by two hexadecimal digits; write % as %25")
        }
        // A zero byte would end a path early, and separates the fields of a PLAIN login.
        guard !bytes.contains(0), let text = String(validating: bytes, as: UTF8.self) else {
            throw InvalidDefinition("the URI's percent escapes must encode UTF-8 text without zero bytes")
        }
        return text
    }
}

extension String {
    /// Whether the string has only ASCII letters, digits and the given punctuation.
    func isAlphanumeric(or punctuation: String) -> Bool {
        utf8.allSatisfy {
            (0x30...0x39).contains($0) || (0x61...0x7A).contains($0 | 0x20) || punctuation.utf8.contains($0)
        }
    }
}

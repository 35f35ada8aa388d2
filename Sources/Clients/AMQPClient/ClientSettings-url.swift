import Primitives

extension ClientSettings {
    /// Parses an [AMQP URI](https://www.rabbitmq.com/docs/uri-spec) such as `amqp://user:password@host:port/vhost`, or
    /// plain `host:port`. Omitted parts keep their defaults. An empty virtual host means `/`, as in most clients.
    /// `amqps://` selects TLS, with port 5671 by default.
    ///
    /// A query may set `heartbeat` in seconds, `connection_timeout` in milliseconds, and `frame_max`.
    ///
    /// - Parameter tls: the TLS settings for `amqps://`; nil trusts the system's certificate authorities.
    /// - Throws: `invalid`, also for any other query parameter and for `tls` with an address that would not use it;
    ///   `tlsFailed`. Neither contains the URL, which may hold a password.
    public init(url: String, tls: ClientTLS? = nil) throws(ClientError) {
        self.init()
        let uri = URI(url[...], loginEndsBefore: "/")
        if let scheme = uri.scheme {
            switch scheme {
            case "amqp": break
            case "amqps":
                if let tls { self.tls = tls } else { self.tls = try ClientTLS() }
                port = 5671
            default: throw .invalid("the address must start with amqp:// or amqps://")
            }
        }
        guard tls == nil || self.tls != nil else { throw .invalid("an address with TLS must start with amqps://") }
        // Neither error quotes the address, because the misread part may be a password.
        guard uri.login != nil || uri.port == nil || uri.path?.contains("@") != true else {
            throw .invalid("a / in the password must be written as %2F")
        }
        guard uri.path?.contains("://") != true, !uri.authority.contains(where: { $0 == ";" || $0.isWhitespace }) else {
            throw .invalid("addresses must be separated by commas")
        }
        if let text = uri.user { user = try Self.decoded(text) }
        if let text = uri.password { password = try Self.decoded(text) }
        for (name, value) in uri.parameters { try apply(Self.decoded(name), Self.decoded(value ?? "")) }
        if let path = uri.path, !path.isEmpty { virtualHost = try Self.decoded(path) }
        if let digits = uri.port, !digits.isEmpty { port = Int(digits) ?? 0 }
        if uri.hasBrackets {
            // The zone of an IPv6 address follows %25 in a URI (RFC 6874), and a plain % elsewhere.
            host = String(uri.host.replacing("%25", with: "%"))
        } else if !uri.host.isEmpty || uri.scheme == nil {
            host = try Self.decoded(uri.host)
        }
        try check()
    }

    private mutating func apply(_ name: String, _ value: String) throws(ClientError) {
        func number<Number: FixedWidthInteger>() throws(ClientError) -> Number {
            guard let number = Number(value) else {
                throw .invalid("'\(name)' must be a number no greater than \(Number.max)")
            }
            return number
        }
        switch (name, value.lowercased()) {
        case ("heartbeat", _): heartbeat = try number()
        case ("connection_timeout", _): connectTimeoutMilliseconds = try number()
        // 0 leaves the size to the server.
        case ("frame_max", "0"): frameMax = .max
        case ("frame_max", _): frameMax = try number()
        case ("auth_mechanism", "plain"): break
        // Do not quote this parameter: it may be the rest of a password with an unescaped slash.
        case _ where (name + value).contains("@"): throw .invalid("a / in the password must be written as %2F")
        default:
            throw .invalid("the query parameter '\(name)' is unknown; use heartbeat, connection_timeout or frame_max")
        }
    }

    /// Parses one or more comma-separated URLs. A comma in a user name or password needs no escaping. A semicolon or a
    /// space may precede a full URL. Bare hosts share the scheme, the login, the virtual host and the query of the URL
    /// that they continue, as in `amqp://user:password@one,two,three/vhost`.
    ///
    /// - Throws: as ``init(url:tls:)``.
    public static func list(urls: String, tls: ClientTLS? = nil) throws(ClientError) -> [ClientSettings] {
        var groups: [[String]] = []
        var segments = urls.replacing(#/[;\s]+(?=amqps?://)/#, with: ",").split(
            separator: ",", omittingEmptySubsequences: false)[...]
        while let first = segments.first {
            let count = first.isEmpty ? 1 : segmentsOfFirstURL(segments)
            let url = String(segments.prefix(count).joined(separator: ",").trimmingPrefix(while: \.isWhitespace))
            segments = segments.dropFirst(count)
            guard !url.isEmpty, case let uri = URI(url[...], loginEndsBefore: "/") else { continue }
            if uri.scheme != nil || uri.login != nil || groups.isEmpty { groups.append([]) }
            groups[groups.count - 1].append(url)
        }
        guard !groups.isEmpty else { throw .invalid("no address was given") }
        var addresses: [ClientSettings] = []
        for group in groups {
            let uris = group.map { URI($0[...], loginEndsBefore: "/") }
            let rests = zip(group, uris).map { $0[$1.authority.endIndex...] }
            for (uri, rest) in zip(uris, rests) {
                let shared = rest.isEmpty ? rests.first { !$0.isEmpty } ?? "" : rest
                addresses.append(
                    try ClientSettings(
                        url: "\(group[0][..<uris[0].authority.startIndex])\(uri.authority)\(shared)", tls: tls))
            }
        }
        return addresses
    }

    /// Counts the first URL's segments. It continues after a comma if an `@` follows before a path or another scheme.
    private static func segmentsOfFirstURL(_ segments: ArraySlice<Substring>) -> Int {
        guard let first = segments.first, let separator = first.firstRange(of: "://") else { return 1 }
        let authority = first[separator.upperBound...]
        guard !authority.contains(where: { "@/".contains($0) }) else { return 1 }
        let isHostAndPort = Int(authority.drop { $0 != ":" }.dropFirst()) != nil
        for (index, segment) in segments.dropFirst().enumerated() {
            let login = segment.prefix { $0 != "@" }
            guard !login.contains("/"), !(isHostAndPort && login.contains(":")) else { break }
            if login.count < segment.count { return index + 2 }
        }
        return 1
    }

    private static func decoded(_ part: Substring) throws(ClientError) -> String {
        guard let bytes = part.utf8.percentDecoded() else {
            throw .invalid("a % must be followed by two hexadecimal digits")
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

extension ClientSettings: CustomStringConvertible {
    /// `host:port`.
    public var description: String { "\(host):\(port)" }
}

import Primitives

extension ClientSettings {
    /// Reads an [AMQP URI](https://www.rabbitmq.com/docs/uri-spec) such as `amqp://user:password@host:port/vhost`, or
    /// plain `host:port`. Parts that a URI leaves out keep their defaults. An empty virtual host is `/`, as most
    /// clients take it. `amqps://` is the same with TLS, and port 5671 by default.
    ///
    /// A query may set `heartbeat` in seconds, `connection_timeout` in milliseconds, and `frame_max`.
    ///
    /// - Parameter tls: for `amqps://`, which trusts the system's authorities without it.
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
        // It may be the rest of a password with an unescaped slash.
        case _ where (name + value).contains("@"): throw .invalid("a / in the password must be written as %2F")
        default: throw .invalid("the query parameter '\(name)' is not supported; TLS is configured with ClientTLS")
        }
    }

    /// Reads one or more URLs with commas between them. A comma in a user name or password needs no escape.
    ///
    /// - Throws: as ``init(url:tls:)``.
    public static func list(urls: String, tls: ClientTLS? = nil) throws(ClientError) -> [ClientSettings] {
        var addresses: [ClientSettings] = []
        var pieces = urls.split(separator: ",", omittingEmptySubsequences: false)[...]
        while let first = pieces.first {
            let count = first.isEmpty ? 1 : piecesOfFirstURL(pieces)
            let url = pieces.prefix(count).joined(separator: ",")
            if !url.isEmpty { addresses.append(try ClientSettings(url: url, tls: tls)) }
            pieces = pieces.dropFirst(count)
        }
        guard !addresses.isEmpty else { throw .invalid("no address was given") }
        return addresses
    }

    /// A URL goes on after a comma if its `@` is still to come, before a path or another scheme.
    private static func piecesOfFirstURL(_ pieces: ArraySlice<Substring>) -> Int {
        guard let first = pieces.first, let separator = first.firstRange(of: "://") else { return 1 }
        let authority = first[separator.upperBound...]
        guard !authority.contains(where: { "@/".contains($0) }) else { return 1 }
        let isHostAndPort = Int(authority.drop { $0 != ":" }.dropFirst()) != nil
        for (index, piece) in pieces.dropFirst().enumerated() {
            let login = piece.prefix { $0 != "@" }
            guard !login.contains("/"), !(isHostAndPort && login.contains(":")) else { break }
            if login.count < piece.count { return index + 2 }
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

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
        var rest = url[...]
        let scheme = Self.scheme(of: rest)
        if let scheme {
            switch scheme.lowercased() {
            case "amqp": break
            case "amqps":
                if let tls { self.tls = tls } else { self.tls = try ClientTLS() }
                port = 5671
            default: throw .invalid("the address must start with amqp:// or amqps://")
            }
            rest = rest[scheme.endIndex...].dropFirst(3)
        }
        guard tls == nil || self.tls != nil else { throw .invalid("an address with TLS must start with amqps://") }
        if let at = rest.prefix(while: { $0 != "/" }).lastIndex(of: "@") {
            let login = rest[..<at].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            user = try Self.decoded(login[0])
            if login.count == 2 { password = try Self.decoded(login[1]) }
            rest = rest[at...].dropFirst()
        }
        if let mark = rest.firstIndex(of: "?") {
            for parameter in rest[mark...].dropFirst().split(separator: "&") { try apply(parameter) }
            rest = rest[..<mark]
        }
        if let slash = rest.firstIndex(of: "/") {
            let path = try Self.decoded(rest[slash...].dropFirst())
            virtualHost = path.isEmpty ? "/" : path
            rest = rest[..<slash]
        }
        if let colon = rest.lastIndex(of: ":"), !rest[colon...].contains("]") {
            let digits = rest[colon...].dropFirst()
            if !digits.isEmpty { port = Int(digits) ?? 0 }
            rest = rest[..<colon]
        }
        if rest.first == "[" && rest.last == "]" {
            // The zone of an IPv6 address follows %25 in a URI (RFC 6874), and a plain % elsewhere.
            host = String(rest.dropFirst().dropLast().replacing("%25", with: "%"))
        } else if !rest.isEmpty || scheme == nil {
            host = try Self.decoded(rest)
        }
        try check()
    }

    private static func scheme(of url: Substring) -> Substring? {
        url.firstRange(of: "://").map { url[..<$0.lowerBound] }
    }

    private mutating func apply(_ parameter: Substring) throws(ClientError) {
        let name = try Self.decoded(parameter.prefix { $0 != "=" })
        let value = try Self.decoded(parameter.drop { $0 != "=" }.dropFirst())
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
        case _ where parameter.contains("@"): throw .invalid("a / in the password must be written as %2F")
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
        guard let first = pieces.first, let scheme = scheme(of: first) else { return 1 }
        let authority = first[scheme.endIndex...].dropFirst(3)
        guard !authority.contains(where: { "@/".contains($0) }) else { return 1 }
        let isHostAndPort = Int(authority.drop { $0 != ":" }.dropFirst()) != nil
        for (index, piece) in pieces.dropFirst().enumerated() {
            let login = piece.prefix { $0 != "@" }
            guard !login.contains("/"), !(isHostAndPort && login.contains(":")) else { break }
            if login.count < piece.count { return index + 2 }
        }
        return 1
    }

    /// Replaces `%XX`.
    private static func decoded(_ part: Substring) throws(ClientError) -> String {
        var bytes: [UInt8] = []
        var units = part.utf8.makeIterator()
        while let unit = units.next() {
            guard unit == UInt8(ascii: "%") else {
                bytes.append(unit)
                continue
            }
            guard let high = units.next(), let low = units.next(),
                let value = UInt8(String(decoding: [high, low], as: UTF8.self), radix: 16)
            else { throw .invalid("a % must be followed by two hexadecimal digits") }
            bytes.append(value)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

extension ClientSettings: CustomStringConvertible {
    /// `host:port`.
    public var description: String { "\(host):\(port)" }
}

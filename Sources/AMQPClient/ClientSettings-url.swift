extension ClientSettings {
    /// Reads `amqp://user:password@host:port/vhost`, every part but the host optional, or plain `host:port`. An empty
    /// virtual host is `/`, as most clients take it. `amqps://` is the same with TLS, and port 5671 unless told.
    ///
    /// - Parameter tls: for `amqps://`, which trusts the system's authorities without it.
    /// - Throws: `invalid`, also for `tls` with an address that would not use it; `tlsFailed`. Neither tells the URL,
    ///   which may hold a password.
    public init(url: String, tls: ClientTLS? = nil) throws(ClientError) {
        self.init()
        var rest = url[...]
        if let scheme = rest.firstRange(of: "://") {
            switch rest[..<scheme.lowerBound] {
            case "amqp": break
            case "amqps":
                if let tls { self.tls = tls } else { self.tls = try ClientTLS() }
                port = 5671
            default: throw .invalid("an address starts with amqp:// or amqps://")
            }
            rest = rest[scheme.upperBound...]
        }
        guard tls == nil || self.tls != nil else { throw .invalid("an address with TLS starts with amqps://") }
        if let slash = rest.firstIndex(of: "/") {
            let path = try Self.decoded(rest[rest.index(after: slash)...])
            virtualHost = path.isEmpty ? "/" : path
            rest = rest[..<slash]
        }
        if let at = rest.lastIndex(of: "@") {
            let login = rest[..<at].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            user = try Self.decoded(login[0])
            if login.count == 2 { password = try Self.decoded(login[1]) }
            rest = rest[rest.index(after: at)...]
        }
        if let colon = rest.lastIndex(of: ":"), !rest[colon...].contains("]") {
            port = Int(rest[rest.index(after: colon)...]) ?? 0
            rest = rest[..<colon]
        }
        if rest.first == "[" && rest.last == "]" { rest = rest.dropFirst().dropLast() }
        host = String(rest)
        try check()
    }

    /// Reads URLs with commas between them, at least one.
    ///
    /// - Throws: as ``init(url:tls:)``.
    public static func list(urls: String, tls: ClientTLS? = nil) throws(ClientError) -> [ClientSettings] {
        var addresses: [ClientSettings] = []
        for url in urls.split(separator: ",") { addresses.append(try ClientSettings(url: String(url), tls: tls)) }
        guard !addresses.isEmpty else { throw .invalid("no address") }
        return addresses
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
            else { throw .invalid("two hexadecimal digits follow a %") }
            bytes.append(value)
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

extension ClientSettings: CustomStringConvertible {
    /// `host:port`.
    public var description: String { "\(host):\(port)" }
}

/// Where a node's HTTP port is, as `--node` takes it: `http://host:port`, `https://host:port` or `host:port`.
package struct NodeAddress: Hashable, Sendable, CustomStringConvertible {
    /// A name or an address; an IPv6 address without its brackets.
    package let host: String
    /// 15672 unless told, or 15671 for HTTPS: the ports of RabbitMQ's management API.
    package let port: Int
    /// Whether the port speaks HTTPS.
    package let isEncrypted: Bool

    /// Nil when the text is no such address.
    package init?(_ text: some StringProtocol) {
        var rest = text[...]
        var scheme = "http"
        if let mark = rest.firstRange(of: "://") {
            scheme = rest[..<mark.lowerBound].lowercased()
            rest = rest[mark.upperBound...]
        }
        guard ["http", "https"].contains(scheme) else { return nil }
        isEncrypted = scheme == "https"
        while rest.last == "/" { rest = rest.dropLast() }
        guard !rest.contains(where: { $0 == "/" || $0.isWhitespace }) else { return nil }
        var port: Int? = isEncrypted ? 15_671 : 15_672
        let isBracketed = rest.first == "["
        if rest.last != "]", let colon = rest.lastIndex(of: ":") {
            // Several colons without brackets are an IPv6 address, or a mistake.
            guard isBracketed || rest.firstIndex(of: ":") == colon else { return nil }
            port = Int(rest[rest.index(after: colon)...])
            rest = rest[..<colon]
        }
        if isBracketed {
            guard rest.last == "]" else { return nil }
            rest = rest.dropFirst().dropLast()
        }
        guard let port, (1...65_535).contains(port), !rest.isEmpty else { return nil }
        host = String(rest)
        self.port = port
    }

    /// Several, separated by commas. Nil when there is none, or one is none.
    package static func list(_ text: String) -> [NodeAddress]? {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false).map { NodeAddress($0) }
        let addresses = parts.compactMap { $0 }
        return addresses.count == parts.count && !addresses.isEmpty ? addresses : nil
    }

    /// Host and port, as a `Host` header has them.
    package var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// As a URL.
    package var description: String { "\(isEncrypted ? "https" : "http")://\(authority)" }
}

import Primitives

/// A node's HTTP address in the form of `--node`: `http://host:port`, `https://host:port` or `host:port`.
package struct NodeAddress: Hashable, Sendable, CustomStringConvertible {
    /// A host name or an IP address. An IPv6 address has no brackets.
    package let host: String
    /// By default 15672, or 15671 for HTTPS: the ports of RabbitMQ's management API.
    package let port: Int
    package let isEncrypted: Bool

    package init?(_ text: some StringProtocol) {
        let uri = URI(Substring(text))
        isEncrypted = uri.scheme == "https"
        guard [nil, "http", "https"].contains(uri.scheme), uri.login == nil, uri.query == nil,
            (uri.path ?? "").allSatisfy({ $0 == "/" }), !text.contains(where: \.isWhitespace),
            let endpoint = uri.endpoint(defaultPort: isEncrypted ? 15_671 : 15_672)
        else { return nil }
        (host, port) = endpoint
    }

    /// Reads addresses that are separated by commas. Returns nil if any of them is invalid.
    package static func list(_ text: String) -> [NodeAddress]? {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false).map { NodeAddress($0) }
        let addresses = parts.compactMap { $0 }
        return addresses.count == parts.count && !addresses.isEmpty ? addresses : nil
    }

    /// Host and port, as a `Host` header has them.
    package var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    package var description: String { "\(isEncrypted ? "https" : "http")://\(authority)" }
}

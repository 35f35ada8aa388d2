/// A host and a port, as in `listeners.tcp.default`.
package struct ListenAddress: Hashable, Sendable, CustomStringConvertible {
    /// The wildcard address, for both IPv6 and IPv4.
    package static let everywhere = "::"

    package var host: String
    package var port: Int

    package init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// `host:port`, an IPv6 host in brackets.
    package var description: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// Whether `name` matches the host. Either of the two may omit its domain.
    package func hasHost(_ name: String) -> Bool {
        let own = host.lowercased()
        let other = name.filter { $0 != "[" && $0 != "]" }.lowercased()
        if own == other { return true }
        let isNumeric = [own, other].contains { $0.contains(":") || $0.allSatisfy { $0.isNumber || $0 == "." } }
        guard !isNumeric, !own.contains(".") || !other.contains(".") else { return false }
        return own.prefix { $0 != "." } == other.prefix { $0 != "." }
    }
}

/// A host and a port, as in `listeners.tcp.default`.
package struct ListenAddress: Hashable, Sendable, CustomStringConvertible {
    /// The wildcard address, for both IPv6 and IPv4. `0.0.0.0` accepts only IPv4.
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
        let ownHost = host.lowercased()
        let otherHost = name.filter { $0 != "[" && $0 != "]" }.lowercased()
        if ownHost == otherHost { return true }
        let isNumeric = [ownHost, otherHost].contains { $0.contains(":") || $0.allSatisfy { $0.isNumber || $0 == "." } }
        guard !isNumeric, !ownHost.contains(".") || !otherHost.contains(".") else { return false }
        return ownHost.prefix { $0 != "." } == otherHost.prefix { $0 != "." }
    }
}

package import Primitives

/// A node's address for cluster traffic: an IP address or host name, and a TCP port.
package struct PeerAddress: Hashable, Sendable {
    package var host: String
    /// The TCP port. A listener may use 0 to let the kernel choose.
    package var port: UInt16

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Parses `host:port`, with an IPv6 host in brackets. Returns nil if the text is invalid.
    package init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]) else {
            return nil
        }
        var host = text[..<colon]
        if host.first == "[" && host.last == "]" { host = host.dropFirst().dropLast() }
        guard !host.isEmpty else { return nil }
        self.init(host: String(host), port: port)
    }

    /// Whether the host is an IP address rather than a name.
    package var isNumeric: Bool {
        host.utf8.contains(UInt8(ascii: ":"))
            || host.utf8.allSatisfy { $0 == UInt8(ascii: ".") || UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }
    }

    /// Whether the address means all interfaces of a machine.
    var isWildcard: Bool { host == "0.0.0.0" || host == "::" }

    /// Whether the listener binds to this host only, instead of all interfaces. A host name is not bound, because it
    /// may resolve differently on the node's own machine: Debian's installer maps it to 127.0.1.1.
    var bindsOnlyThisHost: Bool { isNumeric || host == "localhost" }
}

extension PeerAddress: CustomStringConvertible {
    /// `host:port`, an IPv6 host in brackets.
    package var description: String { host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

package struct PeerEndpoint: Hashable, Sendable {
    package var node: NodeID
    package var address: PeerAddress

    package init(node: NodeID, address: PeerAddress) {
        self.node = node
        self.address = address
    }
}

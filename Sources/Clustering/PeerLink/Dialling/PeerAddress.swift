package import Primitives

/// Where a node is for its peers: a numeric IPv4 or IPv6 address, or a host name, and a TCP port.
package struct PeerAddress: Hashable, Sendable {
    package var host: String
    /// 0 lets the system choose; only for a listener.
    package var port: UInt16

    package init(host: String, port: UInt16) {
        self.host = host
        self.port = port
    }

    /// Reads what `description` writes; nil for anything else.
    package init?(_ text: String) {
        guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[text.index(after: colon)...]) else {
            return nil
        }
        var host = text[..<colon]
        if host.first == "[" && host.last == "]" { host = host.dropFirst().dropLast() }
        guard !host.isEmpty else { return nil }
        self.init(host: String(host), port: port)
    }

    /// Whether the host is an address, not a name that stands for one or several.
    package var isNumeric: Bool {
        host.utf8.contains(UInt8(ascii: ":"))
            || host.utf8.allSatisfy { $0 == UInt8(ascii: ".") || UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }
    }

    /// Whether it stands for all addresses of a machine.
    var isWildcard: Bool { host == "0.0.0.0" || host == "::" }

    /// Whether a node with this address listens there and nowhere else. A host name tells the others where to find the
    /// node. On its own machine it may stand for something else: Debian's installer has it be 127.0.1.1.
    var bindsOnlyThisHost: Bool { isNumeric || host == "localhost" }
}

extension PeerAddress: CustomStringConvertible {
    /// `host:port`, an IPv6 host in brackets.
    package var description: String { host.utf8.contains(UInt8(ascii: ":")) ? "[\(host)]:\(port)" : "\(host):\(port)" }
}

/// A configured peer.
package struct PeerEndpoint: Hashable, Sendable {
    package var node: NodeID
    package var address: PeerAddress

    package init(node: NodeID, address: PeerAddress) {
        self.node = node
        self.address = address
    }
}

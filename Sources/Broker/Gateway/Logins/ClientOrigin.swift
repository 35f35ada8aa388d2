import Primitives

/// What is known about where a client is.
package enum ClientOrigin: Hashable, Sendable {
    case loopback
    /// - Parameter proxy: the sender of the PROXY header that named the client's address.
    case network(proxy: String?)
    /// Behind an HTTP proxy or a foreign web page, so that the socket's address says nothing.
    case forwarded

    package init(host: String, proxy: String? = nil) {
        // Any remote client could claim a loopback address in a PROXY header.
        self = host.isLoopbackHost && proxy?.isLoopbackHost != false ? .loopback : .network(proxy: proxy)
    }

    /// Whether HTTP proxies add a header of this name.
    package static func isForwardingHeader(_ name: String) -> Bool {
        let name = name.lowercased()
        return name.hasPrefix("x-forwarded-") || ["forwarded", "via", "x-real-ip"].contains(name)
    }
}

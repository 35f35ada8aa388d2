import Primitives

package struct WebSocketOptions: Hashable, Sendable {
    package var path = "/ws"
    /// The subprotocols that the listener serves, the preferred one first. A client may also name none.
    package var subprotocols: [String]
    /// The origins of web pages that may connect: `*` for all, empty for only the host that the browser connects to.
    package var allowedOrigins: [String] = []
    /// Whether output that is valid UTF-8 goes in text frames. Other output always goes in binary frames.
    package var prefersText: Bool

    package init(subprotocols: [String], prefersText: Bool) {
        self.subprotocols = subprotocols
        self.prefersText = prefersText
    }

    /// Returns whether a request with these headers may open a WebSocket.
    ///
    /// Browsers let any page open a WebSocket to any host. Without this check, every site that a developer visits could
    /// log in to the broker on their machine as `guest`. Clients other than browsers need not send an origin.
    package func allows(origin: String?, host: String?) -> Bool {
        guard let origin = origin?.lowercased() else { return true }
        guard allowedOrigins.isEmpty else {
            return allowedOrigins.contains {
                $0 == "*" || WebSocketOptions.serialized($0) == WebSocketOptions.serialized(origin)
            }
        }
        guard let pageHost = WebSocketOptions.host(ofOrigin: origin), let host else { return false }
        let serverHost = URI(host.lowercased()[...]).host
        return pageHost == serverHost || (pageHost.isLoopbackHost && serverHost.isLoopbackHost)
    }

    /// Returns whether a page that `allows` has admitted must not count as a client on this machine.
    ///
    /// Any site can make its own name resolve to 127.0.0.1, and its origin then matches the host (DNS rebinding).
    package func isRemotePage(origin: String?) -> Bool {
        guard allowedOrigins.isEmpty, let origin = origin?.lowercased() else { return false }
        return WebSocketOptions.host(ofOrigin: origin)?.isLoopbackHost != true
    }

    /// Returns an origin as a browser sends it: in lower case, without a final slash or the scheme's default port.
    private static func serialized(_ origin: String) -> Substring {
        let text = origin.lowercased().dropLast(origin.hasSuffix("/") ? 1 : 0)
        let defaultPort = text.hasPrefix("https:") ? ":443" : ":80"
        return text.dropLast(text.hasSuffix(defaultPort) ? defaultPort.count : 0)
    }

    private static func host(ofOrigin origin: String) -> Substring? {
        let uri = URI(origin[...])
        return uri.scheme != nil && uri.login == nil ? uri.host : nil
    }
}

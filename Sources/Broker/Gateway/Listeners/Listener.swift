/// A bound socket on which the broker accepts clients.
package struct Listener {
    package let address: ListenAddress
    /// The configured address. The wildcard address has one listener for each address family.
    package let configured: ListenAddress
    package let kind: ListenerKind
    let close: () -> Void

    package init(address: ListenAddress, configured: ListenAddress, kind: ListenerKind, close: @escaping () -> Void) {
        self.address = address
        self.configured = configured
        self.kind = kind
        self.close = close
    }
}

/// The protocol and transport of a listener, as operators see them.
package struct ListenerKind: Hashable, Sendable {
    package var clientProtocol: ClientProtocol
    package var isEncrypted: Bool
    package var isWebSocket: Bool

    package init(clientProtocol: ClientProtocol, isEncrypted: Bool, isWebSocket: Bool) {
        self.clientProtocol = clientProtocol
        self.isEncrypted = isEncrypted
        self.isWebSocket = isWebSocket
    }

    /// RabbitMQ's name for such a listener: `amqp`, `stomp/ssl`, `http/web-stomp`.
    package var protocolName: String {
        let name = clientProtocol == .amqp091 ? "amqp" : clientProtocol.rawValue
        if isWebSocket { return "\(isEncrypted ? "https" : "http")/web-\(name)" }
        return isEncrypted ? "\(name)/ssl" : name
    }

    /// The name in log lines: `AMQPS`, `Web STOMP`.
    package var displayName: String {
        (isWebSocket ? "Web " : "") + clientProtocol.displayName
            + (!isEncrypted ? "" : clientProtocol == .amqp091 && !isWebSocket ? "S" : " (TLS)")
    }
}

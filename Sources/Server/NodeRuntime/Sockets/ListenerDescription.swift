package import Gateway
package import Logging
package import NIOCore

/// Everything that distinguishes one listener from another: its address, its protocols and the steps between the socket
/// and the adapter. The steps are in the order PROXY protocol, TLS, WebSocket.
package struct ListenerDescription: Sendable {
    package var address: ListenAddress
    /// The protocols that share the port. If there are several, a client's first bytes select one. The first adapter
    /// names the listener, and refuses the clients that none recognizes.
    let adapters: [any ProtocolAdapter.Type]
    /// Whether every client must begin with a header of the PROXY protocol.
    package var expectsProxyHeader = false
    /// Nil for plain text.
    package var certificates: TLSCertificates?
    package var webSocket: WebSocketOptions?

    package init(
        _ address: ListenAddress, _ adapter: any ProtocolAdapter.Type,
        sharedWith others: [any ProtocolAdapter.Type] = []
    ) {
        self.address = address
        adapters = [adapter] + others
    }

    package var kind: ListenerKind {
        ListenerKind(
            clientProtocol: adapters[0].clientProtocol, isEncrypted: certificates != nil, isWebSocket: webSocket != nil)
    }

    /// Builds the pipeline of an accepted socket, on that socket's event loop, whose write buffer is `outgoing`.
    package func addHandlers(to channel: any Channel, gateway: GatewayLoop, outgoing: WriteBuffer, logger: Logger)
        throws
    {
        let pipeline = channel.pipeline.syncOperations
        if expectsProxyHeader { try pipeline.addHandler(ProxyHandler(logger)) }
        try certificates?.addHandlers(to: channel, logger: logger)
        if let webSocket { try WebSocketHandler.add(to: pipeline, webSocket, logger: logger) }
        try pipeline.addHandler(ClientHandler(self, gateway: gateway, outgoing: outgoing))
    }
}

extension ChannelHandlerContext {
    /// The client's address and the local port, for log lines of the handlers that precede the adapter.
    var logFields: Logger.Metadata {
        ["peer": "\(remoteAddress?.ipAddress ?? "unknown")", "port": "\(localAddress?.port ?? 0)"]
    }
}

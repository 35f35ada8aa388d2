package import NIOCore

/// Puts TLS below the data connections. What it verifies comes on top of the shared secret.
package struct PeerEncryption: Sendable {
    /// Makes the handler for one connection, in which this node has the given role.
    package var makeHandler: @Sendable (PeerHandshake.Role) throws -> any ChannelHandler

    /// Encrypts with the handlers that `makeHandler` makes.
    package init(makeHandler: @escaping @Sendable (PeerHandshake.Role) throws -> any ChannelHandler) {
        self.makeHandler = makeHandler
    }
}

extension PeerLinks {
    /// Puts a connection together. The preamble is never encrypted: it says who is to read the rest.
    func addHandlers(to channel: any Channel, for handler: PeerChannelHandler) throws {
        let pipeline = channel.pipeline.syncOperations
        let role: PeerHandshake.Role = handler.target == nil ? .acceptor : .dialler
        if role == .dialler { try pipeline.addHandler(PreambleHandler()) }
        if let encryption = configuration.encryption { try pipeline.addHandler(encryption.makeHandler(role)) }
        try pipeline.addHandler(handler)
    }
}

/// Writes the preamble before all others write; it leaves with what they flush.
private final class PreambleHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    func channelActive(context: ChannelHandlerContext) {
        context.write(wrapOutboundOut(ByteBuffer(bytes: PeerPreamble.bytes(.data))), promise: nil)
        context.fireChannelActive()
    }
}

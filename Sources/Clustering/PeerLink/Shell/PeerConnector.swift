import Glibc
import NIOCore
import NIOPosix
import Primitives

/// A `PeerChannelHandler`'s interface to the owner of its connection. All calls are made on the event loop.
protocol PeerConnectionOwner: AnyObject {
    var configuration: PeerLinkConfiguration { get }
    var heartbeats: HeartbeatService { get }
    /// The application data that is sent to the peer at the end of the handshake.
    var bootstrap: Bytes { get }

    func refusal(of peer: AuthenticatedPeer, on handler: PeerChannelHandler) -> PeerRefusal?
    /// The peer has refused this node. `handshakeFailed` follows.
    func refused(_ refusal: PeerRefusal)
    func handshakeFailed(_ handler: PeerChannelHandler, _ reason: String)
    func linkOpened(_ handler: PeerChannelHandler, _ peer: AuthenticatedPeer, bootstrap: Bytes)
    func linkLost(_ handler: PeerChannelHandler, _ peer: AuthenticatedPeer, _ reason: PeerLinkDownReason)
    func received(_ payload: Bytes, from node: NodeID)
    func receivedAll(from node: NodeID)
    func peerLinkDrained(_ node: NodeID)
}

/// Creates the NIO channels of data connections. A failure is reported to `PeerConnectionOwner.handshakeFailed`.
struct PeerConnector {
    private static let userTimeout = NIOBSDSocket.Option(rawValue: TCP_USER_TIMEOUT)

    let configuration: PeerLinkConfiguration
    let eventLoop: any EventLoop

    func dial(_ candidate: PeerAddress, preamble: [UInt8], for handler: PeerChannelHandler) {
        guard let target = SocketAddressBytes(resolving: candidate, numericOnly: true),
            let address = target.socketAddress
        else { return handler.connectFailed("\(candidate.host) is not an IP address") }
        let source = SocketAddressBytes(sourceOf: configuration.listen).flatMap {
            $0.family == target.family ? $0 : nil
        }
        let hosts = [candidate.host, source?.host].compactMap(\.self)
        let usesTLS = configuration.encryption?.isUsed(between: hosts, version: handler.lastVersionOfTarget)
        var bootstrap = bootstrap(
            for: handler, preamble: preamble, with: usesTLS == true ? configuration.encryption : nil
        )
        .channelOption(.tcpOption(.tcp_nodelay), value: 1)
        .channelOption(.tcpOption(Self.userTimeout), value: Int(SystemSocket.answerTimeout))
        .connectTimeout(.nanoseconds(Int64(configuration.limits.connectTimeout.nanoseconds)))
        if let source = source?.socketAddress { bootstrap = bootstrap.bind(to: source) }
        bootstrap.connect(to: address).assumeIsolated().whenFailure { error in
            let refusal = (error as? IOError).map { SocketFailure(operation: "connect", errno: $0.errnoCode) }
            handler.connectFailed(refusal?.description ?? "\(error)")
        }
    }

    /// Takes over an accepted connection whose preamble has been read.
    func adopt(_ descriptor: CInt, for handler: PeerChannelHandler) {
        bootstrap(for: handler, preamble: nil, with: configuration.encryption).withConnectedSocket(descriptor)
            .assumeIsolated().whenFailure { handler.connectFailed("\($0)") }
    }

    /// Sets up a channel's pipeline. The preamble precedes TLS, because it selects the thread that serves the socket.
    private func bootstrap(for handler: PeerChannelHandler, preamble: [UInt8]?, with encryption: PeerEncryption?)
        -> ClientBootstrap
    {
        let boundHandler = NIOLoopBound(handler, eventLoop: eventLoop)
        let highWaterMark = configuration.limits.backedUpBytes
        return ClientBootstrap(group: eventLoop)
            .channelOption(.writeBufferWaterMark, value: .init(low: highWaterMark / 2, high: highWaterMark))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let preamble { try pipeline.addHandler(PreambleHandler(preamble)) }
                    if let encryption {
                        let startTLS = {
                            let session = try encryption.makeSession(preamble == nil ? .acceptor : .dialler)
                            boundHandler.value.certificates = session.certificates
                            return session.handler
                        }
                        let isOptional = preamble == nil && encryption.exemption != .nobody
                        try pipeline.addHandler(isOptional ? OptionalTLSHandler(startTLS) : startTLS())
                    }
                    try pipeline.addHandler(boundHandler.value)
                }
            }
    }
}

/// Writes the protocol preamble ahead of all other output. It is sent with the first flush.
private final class PreambleHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let preamble: [UInt8]

    init(_ preamble: [UInt8]) { self.preamble = preamble }

    func channelActive(context: ChannelHandlerContext) {
        context.write(wrapOutboundOut(ByteBuffer(bytes: preamble)), promise: nil)
        context.fireChannelActive()
    }
}

/// Adds TLS behind itself if the peer begins with it. A hello begins with its length, which is never that large.
private final class OptionalTLSHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    /// The content type of a TLS handshake record, and the major version.
    private static let tlsPrefix: UInt16 = 0x1603

    private let startTLS: () throws -> any ChannelHandler
    private var input = ByteBuffer()

    init(_ startTLS: @escaping () throws -> any ChannelHandler) { self.startTLS = startTLS }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        input.writeImmutableBuffer(unwrapInboundIn(data))
        guard let prefix: UInt16 = input.getInteger(at: 0) else { return }
        let pipeline = context.pipeline.syncOperations
        do {
            if prefix == Self.tlsPrefix { try pipeline.addHandler(startTLS(), position: .after(self)) }
        } catch {
            return context.fireErrorCaught(error)
        }
        context.fireChannelRead(wrapInboundOut(input))
        pipeline.removeHandler(context: context, promise: nil)
    }
}

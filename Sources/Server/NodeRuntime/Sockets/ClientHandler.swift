import Gateway
import Logging
import NIOCore
import NIOSSL
import Primitives

/// The last handler of a client's socket. It passes input to the connection's adapter without copying it, keeps the
/// beginning of an incomplete frame, and stops reading when the gateway asks it to.
final class ClientHandler: ChannelDuplexHandler, ConnectionTransport {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The largest write buffer that is kept, in bytes.
    private static let maxRetainedBufferSize = 1 << 20

    private let gateway: GatewayLoop
    private let outgoing: WriteBuffer
    private let adapters: [any ProtocolAdapter.Type]
    private let kind: ListenerKind
    private var connection: GatewayConnection?
    /// Nil on a shared port until the client's first bytes have selected a protocol.
    private var adapter: (any ProtocolAdapter)?
    private var context: ChannelHandlerContext?
    /// The input that the adapter has not consumed: less than one frame.
    private var unconsumed: ByteBuffer?
    private var isReading = true
    /// NIO asked to read while reading was stopped.
    private var hasPendingRead = false
    private var isClosing = false

    init(_ listener: ListenerDescription, gateway: GatewayLoop, outgoing: WriteBuffer) {
        self.gateway = gateway
        self.outgoing = outgoing
        adapters = listener.adapters
        kind = listener.kind
    }

    // MARK: Channel events

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    /// The connection is accepted before any PROXY, TLS or WebSocket handshake, so that those count towards the
    /// connection limit and the handshake timeout.
    func channelActive(context: ChannelHandlerContext) {
        let ends = endpoints(peer: context.channel.remoteAddress, local: context.channel.localAddress)
        connection = gateway.accept(kind.clientProtocol, transport: self, endpoints: ends)
        if connection == nil { context.close(promise: nil) } else if adapters.count == 1 { attach(adapters[0]) }
        context.fireChannelActive()
    }

    private func attach(_ kind: (some ProtocolAdapter).Type) { adapter = connection?.attach(kind) }

    private func endpoints(peer: SocketAddress?, local: SocketAddress?, proxy: String? = nil) -> ConnectionEndpoints {
        let host = peer?.ipAddress ?? "unknown"
        var endpoints = ConnectionEndpoints(
            peerHost: host, peerPort: peer?.port ?? 0, host: local?.ipAddress ?? "unknown", port: local?.port ?? 0,
            origin: ClientOrigin(host: host, proxy: proxy), isEncrypted: kind.isEncrypted)
        endpoints.isWebSocket = kind.isWebSocket
        return endpoints
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if let proxied = event as? ProxyHandler.Addresses, let connection {
            connection.endpoints = endpoints(
                peer: proxied.source, local: proxied.destination, proxy: connection.endpoints.peerHost)
        } else if let opened = event as? WebSocketHandler.Opened {
            connection?.httpAuthorization = opened.authorization
            if opened.isForwarded { connection?.endpoints.origin = .forwarded }
        } else if event is WebSocketHandler.Closed {
            // Disconnect now: TLS keeps the socket open for seconds, and deliveries would be acknowledged but lost.
            isClosing = true
            setReading(true)
            disconnect(on: context.eventLoop)
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var buffer = unwrapInboundIn(data)
        guard connection != nil, !isClosing else { return }
        if adapter == nil { selectAdapter(&buffer) }
        guard let adapter else { return }
        while var frameBuffer = unconsumed {
            // Copy only the incomplete frame, so that all other frames are parsed in place.
            unconsumed = nil
            let count = min(frameBuffer.withUnsafeReadableBytes { adapter.wanted(after: $0) }, buffer.readableBytes)
            buffer.readWithUnsafeReadableBytes { bytes in
                frameBuffer.writeBytes(UnsafeRawBufferPointer(rebasing: bytes[..<count]))
                return count
            }
            let consumed = frameBuffer.withUnsafeReadableBytes { adapter.receive($0) }
            frameBuffer.moveReaderIndex(forwardBy: consumed)
            if frameBuffer.readableBytes > 0 { unconsumed = frameBuffer }
            if buffer.readableBytes == 0 { return }
        }
        let consumed = buffer.withUnsafeReadableBytes { adapter.receive($0) }
        buffer.moveReaderIndex(forwardBy: consumed)
        guard buffer.readableBytes > 0 else { return }
        // The rest is copied, so that a few bytes do not retain a whole read buffer.
        var leftover = context.channel.allocator.buffer(capacity: max(buffer.readableBytes * 2, 2_048))
        leftover.writeBuffer(&buffer)
        unconsumed = leftover
    }

    /// Attaches an adapter once the first bytes suffice to choose one, and leaves all input so far in `buffer`.
    private func selectAdapter(_ buffer: inout ByteBuffer) {
        if var earlierInput = unconsumed.take() {
            earlierInput.writeBuffer(&buffer)
            buffer = earlierInput
        }
        let recognitions = buffer.withUnsafeReadableBytes { bytes in adapters.map { $0.recognizes(bytes) } }
        if let index = recognitions.firstIndex(of: true) { return attach(adapters[index]) }
        if recognitions.contains(nil) { unconsumed = buffer } else { attach(adapters[0]) }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { adapter?.becameWritable() }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        disconnect(on: context.eventLoop)
        context.fireChannelInactive()
    }

    private func disconnect(on eventLoop: any EventLoop) {
        // A socket that was reset is closed by the write that discovers it, so this may be in the middle of a flush.
        if let connection = connection.take() {
            eventLoop.assumeIsolated().execute { [adapter] in
                if let adapter { adapter.disconnected() } else { connection.disconnected() }
            }
        }
        adapter = nil
    }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        gateway.logger.debug("socket error: \(error)", metadata: ["connection": "\(connection?.endpoints.name ?? "")"])
        context.close(promise: nil)
    }

    func read(context: ChannelHandlerContext) {
        if isReading { context.read() } else { hasPendingRead = true }
    }

    // MARK: ConnectionTransport

    func write(_ bytes: UnsafeRawBufferPointer) { write(bytes, partsEndingAt: []) }

    func write(_ bytes: UnsafeRawBufferPointer, partsEndingAt ends: [Int]) {
        guard let context, !isClosing else { return }
        outgoing.bytes.clear(minimumCapacity: bytes.count)
        outgoing.bytes.writeBytes(bytes)
        for end in ends {
            guard let part = outgoing.bytes.readSlice(length: end - outgoing.bytes.readerIndex) else { break }
            context.write(wrapOutboundOut(part), promise: nil)
        }
        if outgoing.bytes.readableBytes > 0 { context.write(wrapOutboundOut(outgoing.bytes), promise: nil) }
        context.flush()
        if bytes.count > ClientHandler.maxRetainedBufferSize { outgoing.bytes = ByteBuffer() }
    }

    func write(_ head: UnsafeRawBufferPointer, followedBy body: UnsafeRawBufferPointer) {
        guard let context, !isClosing else { return }
        outgoing.bytes.clear(minimumCapacity: head.count + body.count)
        outgoing.bytes.writeBytes(head)
        outgoing.bytes.writeBytes(body)
        context.writeAndFlush(wrapOutboundOut(outgoing.bytes), promise: nil)
        if head.count + body.count > ClientHandler.maxRetainedBufferSize { outgoing.bytes = ByteBuffer() }
    }

    var isWritable: Bool { !isClosing && context?.channel.isWritable == true }

    func setHighWater(_ bytes: Int) {
        try? context?.channel.syncOptions?.setOption(.writeBufferWaterMark, value: .init(low: bytes / 2, high: bytes))
    }

    var waitingBytes: Int { (try? context?.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0 }

    var certificateSubject: CertificateSubject? {
        guard kind.isEncrypted, let context,
            let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate(),
            let encoded = try? certificate.toDERBytes()
        else { return nil }
        return CertificateSubject(certificate: encoded)
    }

    func setReading(_ isOn: Bool) {
        isReading = isOn || isClosing
        guard isReading, hasPendingRead, let context else { return }
        hasPendingRead = false
        context.read()
    }

    func close() { close(mode: .all) }

    func closeAfterClient() { close(mode: .output) }

    private func close(mode: CloseMode) {
        guard let context, !isClosing else { return }
        isClosing = true
        // Keep reading, or the client's own close would not be noticed.
        if mode == .output { setReading(true) }
        let channel = context.channel
        // A client that neither reads nor closes must not keep the socket.
        let timeout = TimeAmount.nanoseconds(Int64(clamping: gateway.configuration.closeTimeout.nanoseconds))
        let closeTimer = context.eventLoop.scheduleTask(in: timeout) { channel.close(promise: nil) }
        channel.closeFuture.whenComplete { _ in closeTimer.cancel() }
        // An empty write completes when everything before it has been written.
        context.writeAndFlush(wrapOutboundOut(channel.allocator.buffer(capacity: 0))).flatMap {
            channel.close(mode: mode)
        }.whenFailure { _ in channel.close(promise: nil) }
    }
}

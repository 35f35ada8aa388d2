package import Gateway
package import Links
package import NIOCore
import NIOPosix
import Networking
import Primitives

/// Connects shovels and federation links to other brokers over TCP or TLS.
package final class NIOLinkDialer: LinkDialer {
    private let eventLoop: any EventLoop
    private let authorities: LinkAuthorities

    /// - Parameter eventLoop: the node's main event loop, on which all calls and callbacks happen.
    package init(eventLoop: any EventLoop, authorities: LinkAuthorities = LinkAuthorities()) {
        self.eventLoop = eventLoop
        self.authorities = authorities
    }

    package func dial(_ uri: LinkURI, for delegate: any LinkSocketDelegate) -> any LinkSocket {
        var uri = uri
        if uri.tls?.authorityFile == nil {
            let file = uri.amqp10 == nil ? authorities.amqp091 : authorities.amqp10
            uri.tls?.authorityFile = file
        }
        let depth = uri.tls?.depth ?? (uri.amqp10 == nil ? authorities.amqp091Depth : authorities.amqp10Depth)
        uri.tls?.depth = depth
        let socket = NIOLinkSocket(uri, delegate: delegate, eventLoop: eventLoop)
        eventLoop.assumeIsolated().execute { socket.start() }
        return socket
    }
}

/// One connection. With TLS it counts as connected once TCP is connected, because the TLS handler buffers early writes.
private final class NIOLinkSocket: LinkSocket, ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let uri: LinkURI
    private let eventLoop: any EventLoop
    /// Nil once the socket is closed or has reported its failure.
    private var delegate: (any LinkSocketDelegate)?
    private var channel: (any Channel)?
    private var timeout: Scheduled<Void>?
    private var verifier: ChainVerifier?
    private var isReading = true
    /// NIO reads the remaining input inside a write that fails. The delegate must get it after the write has returned.
    private var defersInput = false

    init(_ uri: LinkURI, delegate: any LinkSocketDelegate, eventLoop: any EventLoop) {
        self.uri = uri
        self.delegate = delegate
        self.eventLoop = eventLoop
    }

    private var connectionTimeout: TimeAmount { .nanoseconds(Int64(clamping: uri.connectionTimeout.nanoseconds)) }

    func start() {
        guard delegate != nil else { return }
        timeout = eventLoop.assumeIsolated().scheduleTask(in: connectionTimeout) {
            self.fail("cannot connect: timed out")
        }
        guard let options = uri.tls else { return connect(tls: nil) }
        // The files are read for each connection, so that a link picks up renewed certificates.
        NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) {
            (try TLSClient(options, paths: .remote), try ChainVerifier(options: options))
        }
        .assumeIsolated().whenComplete { result in
            switch result {
            case .success(let (tls, verifier)):
                self.verifier = verifier
                self.connect(tls: tls)
            case .failure(let error): self.fail(Self.describe(error))
            }
        }
    }

    /// NIO resolves the host on another thread, and may try several of its addresses at once.
    private func connect(tls: TLSClient?) {
        guard delegate != nil else { return }
        ClientBootstrap(group: eventLoop)
            .connectTimeout(connectionTimeout)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(.socketOption(.so_keepalive), value: 1)
            .channelOption(
                .recvAllocator,
                value: AdaptiveRecvByteBufferAllocator(minimum: 4_096, initial: 65_536, maximum: 131_072)
            )
            // A link that applies backpressure must be able to stop reading after each read.
            .channelOption(.maxMessagesPerRead, value: 1)
            .connect(host: uri.host ?? "", port: uri.port)
            .assumeIsolated().whenComplete { result in
                switch result {
                case .success(let channel): self.attach(to: channel, tls: tls)
                case .failure(let error): self.fail("cannot connect: \(Self.describe(error))")
                }
            }
    }

    private func attach(to channel: any Channel, tls: TLSClient?) {
        guard let delegate else { return channel.close(promise: nil) }
        self.channel = channel
        timeout?.cancel()
        timeout = nil
        do {
            let pipeline = channel.pipeline.syncOperations
            try pipeline.addHandler(self)
            if let tls {
                try pipeline.addHandler(
                    tls.handler(for: uri.host ?? "", acceptsChain: verifier?.accepts), position: .first)
            }
        } catch {
            return fail(Self.describe(error))
        }
        channel.closeFuture.assumeIsolated().whenComplete { _ in self.fail("the broker closed the connection") }
        if !isReading { setReading(false) }
        delegate.socketConnected()
    }

    func write(_ bytes: UnsafeRawBufferPointer) {
        guard let channel else { return }
        defersInput = true
        channel.writeAndFlush(channel.allocator.buffer(bytes: bytes), promise: nil)
        defersInput = false
    }

    func setReading(_ isOn: Bool) {
        isReading = isOn
        // This fails only for a closed channel, whose failure is reported anyway.
        try? channel?.syncOptions?.setOption(.autoRead, value: isOn)
    }

    func close() {
        delegate = nil
        timeout?.cancel()
        channel?.close(promise: nil)
        timeout = nil
        channel = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = Self.unwrapInboundIn(data)
        guard defersInput else { return deliver(buffer) }
        eventLoop.assumeIsolated().execute { self.deliver(buffer) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(Self.describe(error)) }

    private func deliver(_ buffer: ByteBuffer) { buffer.withUnsafeReadableBytes { delegate?.socketReceived($0) } }

    /// Reports the first failure, asynchronously because it may occur within a call from the delegate.
    private func fail(_ reason: String) {
        guard delegate != nil else { return }
        eventLoop.assumeIsolated().execute {
            guard let delegate = self.delegate else { return }
            self.close()
            delegate.socketFailed(reason)
        }
    }

    private static func describe(_ error: any Error) -> String {
        let failure = NetworkFailure(error)
        switch failure {
        case .untrustedCertificate: return "TLS: \(failure); see cacertfile"
        case .wrongHostName: return "TLS: \(failure); see server_name_indication"
        case .closed: return "the broker closed the connection"
        default: return failure.description
        }
    }
}

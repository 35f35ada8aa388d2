public import NIOCore
import NIOPosix
import Networking

extension AMQPConnection {
    /// Adds the handlers to a NIO channel that is about to become active.
    package func attach(to channel: any Channel) throws {
        let pipeline = channel.pipeline.syncOperations
        if let tls = settings.tls { try pipeline.addHandler(tls.client.handler(for: settings.host)) }
        try pipeline.addHandler(ConnectionHandler(self))
    }

    /// The callback variant of `connect`. Call it on the event loop.
    func open(_ completion: @escaping Completion<AMQPConnection>) {
        openCompletion = completion
        ClientBootstrap(group: eventLoop)
            .connectTimeout(.milliseconds(settings.connectTimeoutMilliseconds))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(
                .recvAllocator, value: AdaptiveRecvByteBufferAllocator(minimum: 4096, initial: 16384, maximum: 262_144)
            )
            .channelOption(.writeBufferWaterMark, value: .init(low: 256 << 10, high: 1 << 20))
            .channelInitializer { channel in channel.eventLoop.makeCompletedFuture { try self.attach(to: channel) } }
            .connect(host: settings.host, port: settings.port)
            .whenFailure { self.end(.connectFailed("\(NetworkFailure($0))")) }
    }

    /// Connects, negotiates and opens the virtual host.
    ///
    /// - Parameter eventLoop: by default, one of NIO's shared loops. It must run until ``close()`` has returned.
    /// - Throws: `invalid`, `connectFailed`, `tlsFailed`, `refused`, `timedOut`, `connectionLost`, `protocolViolation`.
    public static func connect(
        _ settings: ClientSettings, on eventLoop: (any EventLoop)? = nil
    ) async throws(ClientError) -> AMQPConnection {
        try settings.check()
        let loop = eventLoop ?? MultiThreadedEventLoopGroup.singleton.next()
        return try await loop.outcome { AMQPConnection(settings: settings, eventLoop: loop).open($0) }.get()
    }

    /// Opens a channel.
    ///
    /// - Throws: any `ClientError`; `invalid` when all numbers are taken.
    public func openChannel() async throws(ClientError) -> AMQPChannel {
        try await eventLoop.outcome { self.openChannel($0) }.get()
    }

    /// Sends `connection.close`, waits for the reply, and closes the socket. Pending calls fail with `closed`.
    public func close() async {
        await withCheckedContinuation { continuation in eventLoop.execute { self.close { continuation.resume() } } }
    }

    /// Runs `body` on the event loop, where properties are read and callbacks are set.
    public func onLoop<R: Sendable>(_ body: @escaping @Sendable (AMQPConnection) -> R) async -> R {
        await eventLoop.value { body(self) }
    }
}

import AMQPClient
import NIOCore
import NIOPosix

extension ClientSettings {
    /// Opens a TCP connection for a client that generates load, with buffers that are large enough for it.
    func connect(_ handler: some ChannelHandler & Sendable, on eventLoop: any EventLoop) async throws {
        _ = try await ClientBootstrap(group: eventLoop)
            .connectTimeout(.milliseconds(connectTimeoutMilliseconds))
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 256 << 10))
            .channelOption(.writeBufferWaterMark, value: .init(low: 512 << 10, high: 1 << 20))
            .channelInitializer { $0.pipeline.addHandler(handler) }
            .connect(host: host, port: port).get()
    }
}

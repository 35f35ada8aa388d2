import Gateway
import Logging
import NIOCore
import NIOPosix

extension GatewayLoop {
    /// Binds one socket of a listener, on the main event loop.
    ///
    /// - Parameters:
    ///   - address: the listener's address, or one address family of it.
    ///   - loops: the event loops that serve the clients.
    ///   - serve: sets up an accepted socket, on that socket's event loop.
    /// - Returns: the listening channel. The future fails if the address cannot be bound.
    func bind(
        _ listener: ListenerDescription, to address: ListenAddress, on eventLoop: any EventLoop,
        loops: any EventLoopGroup,
        serve: @escaping @Sendable (any Channel) throws -> Void
    ) -> EventLoopFuture<any Channel> {
        let highWater = configuration.outputHighWater
        let gateway = NIOLoopBound(self, eventLoop: eventLoop)
        // MQTT devices are numerous and mostly idle, and they reconnect all at once.
        let isMQTT = listener.kind.clientProtocol == .mqtt
        let backlog: Int32 = isMQTT ? 16_384 : 1_024
        var bootstrap = ServerBootstrap(group: eventLoop, childGroup: loops)
            .serverChannelOption(.backlog, value: backlog)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
        if address.host == ListenAddress.everywhere {
            // IPv4 has a socket of its own, so that its clients are seen with their own addresses.
            bootstrap = bootstrap.serverChannelOption(
                ChannelOptions.Types.SocketOption(level: .ipv6, name: .ipv6_v6only), value: 1)
        }
        let receiveAllocator = AdaptiveRecvByteBufferAllocator(minimum: 2_048, initial: 8_192, maximum: 262_144)
        if isMQTT {
            bootstrap = bootstrap.childChannelOption(.maxMessagesPerRead, value: 1)
                .childChannelOption(.recvAllocator, value: UnpooledReceiveBuffers(receiveAllocator))
        } else {
            bootstrap = bootstrap.childChannelOption(.recvAllocator, value: receiveAllocator)
        }
        return
            bootstrap
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(.writeBufferWaterMark, value: .init(low: highWater / 2, high: highWater))
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try serve(channel) }
            }
            .bind(host: address.host, port: address.port)
            .map { channel in
                let local = ListenAddress(
                    host: channel.localAddress?.ipAddress ?? address.host,
                    port: channel.localAddress?.port ?? address.port)
                gateway.value.listeners.append(
                    Listener(address: local, configured: listener.address, kind: listener.kind) {
                        channel.close(promise: nil)
                    })
                gateway.value.logger.info(
                    "listening for \(listener.kind.displayName) clients", metadata: ["address": "\(address)"])
                return channel
            }
    }
}

import Gateway
import Logging
import NIOCore

/// Removes the PROXY protocol's header from the beginning of a connection, and reports the addresses in it.
final class ProxyHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    /// The pipeline event with the original source and destination addresses of the client's connection.
    struct Addresses {
        var source: SocketAddress
        var destination: SocketAddress
    }

    private enum State {
        case reading(ByteBuffer)
        case forwarding
        case refused
    }

    private let logger: Logger
    private var state = State.reading(ByteBuffer())

    init(_ logger: Logger) { self.logger = logger }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .forwarding = state { return context.fireChannelRead(data) }
        guard case .reading(var buffer) = state else { return }
        state = .refused
        buffer.writeImmutableBuffer(unwrapInboundIn(data))
        do {
            guard let header = try buffer.withUnsafeReadableBytes({ try ProxyHeader.parse($0) }) else {
                state = .reading(buffer)
                return
            }
            if let source = header.source, let destination = header.destination {
                context.fireUserInboundEventTriggered(
                    Addresses(source: try SocketAddress(source), destination: try SocketAddress(destination)))
            }
            state = .forwarding
            buffer.moveReaderIndex(forwardBy: header.length)
            if buffer.readableBytes > 0 { context.fireChannelRead(wrapInboundOut(buffer)) }
        } catch {
            let problem = error as? ProxyHeader.Failure == .missing ? "missing" : "malformed"
            logger.warning(
                "connection refused: the PROXY protocol header is \(problem)",
                metadata: context.logFields)
            context.close(promise: nil)
        }
    }
}

extension SocketAddress {
    fileprivate init(_ address: ProxyHeader.Address) throws {
        switch address {
        case .text(let text, let port): try self.init(ipAddress: text, port: port)
        case .packed(let bytes, let port): try self.init(packedIPAddress: ByteBuffer(bytes: bytes), port: port)
        }
    }
}

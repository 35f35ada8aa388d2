import NIOCore
import PeerLink
import Primitives

/// A stand-in for TLS that scrambles both directions.
final class FakeTLSHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    static let encryption = PeerEncryption { role in
        let (own, peer) = role == .dialler ? ("dialler", "acceptor") : ("acceptor", "dialler")
        return PeerEncryption.Session(handler: FakeTLSHandler()) {
            PeerHandshake.Certificates(own: Bytes(own), peer: Bytes(peer))
        }
    }

    private func scramble(_ buffer: ByteBuffer) -> ByteBuffer {
        ByteBuffer(bytes: buffer.readableBytesView.map { $0 ^ 0xa5 })
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        context.fireChannelRead(wrapInboundOut(scramble(unwrapInboundIn(data))))
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        context.write(wrapOutboundOut(scramble(unwrapOutboundIn(data))), promise: promise)
    }
}

import Management
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@Suite struct HTTPConnectionRulesTests {
    /// A socket that takes a write only when told to.
    private final class SlowSocket: ChannelOutboundHandler {
        typealias OutboundIn = HTTPServerResponsePart
        var waiting: [EventLoopPromise<Void>] = []

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            if let promise { waiting.append(promise) }
        }
    }

    private func asked() throws -> (EmbeddedChannel, SlowSocket) {
        let socket = SlowSocket()
        let channel = EmbeddedChannel(handlers: [socket, HTTPConnectionRules(idleLimit: .seconds(120))])
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        try channel.writeInbound(HTTPServerRequestPart.head(HTTPRequestHead(version: .http1_1, method: .GET, uri: "/")))
        try channel.writeInbound(HTTPServerRequestPart.end(nil))
        return (channel, socket)
    }

    private func answer(_ channel: EmbeddedChannel) {
        let body = HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(repeating: 0, count: 1 << 20)))
        for part in [.head(HTTPResponseHead(version: .http1_1, status: .ok)), body, .end(nil)] {
            channel.pipeline.syncOperations.write(NIOAny(part), promise: nil)
        }
    }

    @Test func neitherASlowAnswerNorASlowDownloadIsIdle() throws {
        let (channel, socket) = try asked()
        channel.embeddedEventLoop.advanceTime(by: .seconds(500))
        answer(channel)
        #expect(socket.waiting.count == 16)
        for piece in socket.waiting {
            channel.embeddedEventLoop.advanceTime(by: .seconds(100))
            #expect(channel.isActive)
            piece.succeed()
        }
        channel.embeddedEventLoop.advanceTime(by: .seconds(120))
        #expect(!channel.isActive)
    }

    @Test func aClientThatReadsNothingIsClosed() throws {
        let (channel, socket) = try asked()
        answer(channel)
        channel.embeddedEventLoop.advanceTime(by: .seconds(120))
        #expect(!channel.isActive)
        for piece in socket.waiting { piece.fail(ChannelError.ioOnClosedChannel) }
    }
}

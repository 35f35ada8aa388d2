import Management
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@Suite struct HTTPConnectionRulesTests {
    /// A socket whose writes complete only when the test completes them.
    private final class SlowSocket: ChannelOutboundHandler {
        typealias OutboundIn = HTTPServerResponsePart
        var waiting: [EventLoopPromise<Void>] = []

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            if let promise { waiting.append(promise) }
        }
    }

    private func connectionWithRequest() throws -> (EmbeddedChannel, SlowSocket) {
        let socket = SlowSocket()
        let channel = EmbeddedChannel(handlers: [socket, HTTPConnectionRules(idleLimit: .seconds(120))])
        channel.connect(to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        try channel.writeInbound(HTTPServerRequestPart.head(HTTPRequestHead(version: .http1_1, method: .GET, uri: "/")))
        try channel.writeInbound(HTTPServerRequestPart.end(nil))
        return (channel, socket)
    }

    private func writeResponse(_ channel: EmbeddedChannel) {
        let body = HTTPServerResponsePart.body(.byteBuffer(ByteBuffer(repeating: 0, count: 1 << 20)))
        for part in [.head(HTTPResponseHead(version: .http1_1, status: .ok)), body, .end(nil)] {
            channel.pipeline.syncOperations.write(NIOAny(part), promise: nil)
        }
    }

    @Test func slowResponseOrSlowDownloadDoesNotTriggerTheIdleTimeout() throws {
        let (channel, socket) = try connectionWithRequest()
        channel.embeddedEventLoop.advanceTime(by: .seconds(500))
        writeResponse(channel)
        #expect(socket.waiting.count == 16)
        for chunk in socket.waiting {
            channel.embeddedEventLoop.advanceTime(by: .seconds(100))
            #expect(channel.isActive)
            chunk.succeed()
        }
        channel.embeddedEventLoop.advanceTime(by: .seconds(120))
        #expect(!channel.isActive)
    }

    @Test func aClientThatReadsNothingIsClosed() throws {
        let (channel, socket) = try connectionWithRequest()
        writeResponse(channel)
        channel.embeddedEventLoop.advanceTime(by: .seconds(120))
        #expect(!channel.isActive)
        for chunk in socket.waiting { chunk.fail(ChannelError.ioOnClosedChannel) }
    }
}

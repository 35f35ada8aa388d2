import Gateway
import Logging
import NIOCore
import NIOEmbedded
import NodeRuntime
import QuorumQueue
import STOMPServer
import Testing

@Suite struct WebSocketTests {
    private let cluster = TestCluster()
    private let channel = EmbeddedChannel()

    /// Keeps the socket open after a close, as TLS does until the client has answered.
    private final class SlowClose: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer

        func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
            promise?.succeed()
        }
    }

    /// Opens a WebSocket from this machine, for a page of `host`.
    private func open(host: String, allowedOrigins: [String] = []) throws {
        var listener = ListenerDescription(ListenAddress(host: "127.0.0.1", port: 1), STOMPConnection.self)
        listener.webSocket = WebSocketOptions(subprotocols: [], prefersText: true)
        listener.webSocket?.allowedOrigins = allowedOrigins
        try listener.addHandlers(
            to: channel, gateway: cluster[1].gateway, outgoing: WriteBuffer(), logger: Logger(label: "test"))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        let lines = [
            "GET /ws HTTP/1.1", "Host: \(host)", "Origin: http://\(host)", "Upgrade: websocket",
            "Sec-WebSocket-Version: 13", "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==", "", "",
        ]
        try #require(try response(Array(lines.joined(separator: "\r\n").utf8)).hasPrefix("HTTP/1.1 101"))
    }

    private func response(_ bytes: [UInt8]) throws -> String {
        try channel.writeInbound(ByteBuffer(bytes: bytes))
        channel.embeddedEventLoop.run()
        cluster.run()
        var output = ""
        while let buffer = try channel.readOutbound(as: ByteBuffer.self) { output += String(buffer: buffer) }
        return output
    }

    /// Sends one short frame with an all-zero mask.
    private func send(_ text: String, opcode: UInt8 = 1) throws -> String {
        try response([0x80 | opcode, 0x80 | UInt8(text.utf8.count), 0, 0, 0, 0] + text.utf8)
    }

    @Test(arguments: [
        ("localhost", [], "CONNECTED"), ("rebound.example", [], "Bad CONNECT"),
        ("app.example", ["http://app.example"], "CONNECTED"),
    ])
    func onlyALocalOrListedOriginMayUseALoopbackUser(host: String, allowed: [String], answer: String) throws {
        try open(host: host, allowedOrigins: allowed)
        #expect(try send("CONNECT\n\n\0").contains(answer))
    }

    @Test func nothingIsDeliveredAfterTheCloseFrame() throws {
        try channel.pipeline.syncOperations.addHandler(SlowClose())
        try open(host: "localhost")
        #expect(try send("CONNECT\n\n\0SUBSCRIBE\ndestination:/queue/q\nreceipt:r\n\n\0").contains("RECEIPT"))
        _ = try send("", opcode: 8)
        STOMPTestClient.open(cluster).send("SEND", "destination:/queue/q")
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
    }
}

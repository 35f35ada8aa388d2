import AMQP
import AMQPServer
import Gateway
import Logging
import NIOCore
import NIOEmbedded
import NodeRuntime
import STOMPServer
import Testing

@Suite struct ListenerTests {
    private let cluster = TestCluster()

    /// Sends the input one byte at a time to a port that AMQP and STOMP share, and returns the output.
    private func response(_ input: [UInt8], expectsProxyHeader: Bool = false) throws -> [UInt8] {
        let channel = EmbeddedChannel()
        var listener = ListenerDescription(
            ListenAddress(host: "127.0.0.1", port: 1), ClientConnection.self, sharedWith: [STOMPConnection.self])
        listener.expectsProxyHeader = expectsProxyHeader
        try listener.addHandlers(
            to: channel, gateway: cluster[1].gateway, outgoing: WriteBuffer(), logger: Logger(label: "test"))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        for byte in input where channel.isActive { try channel.writeInbound(ByteBuffer(bytes: [byte])) }
        cluster.run()
        var output: [UInt8] = []
        while let buffer = try channel.readOutbound(as: ByteBuffer.self) { output += buffer.readableBytesView }
        return output
    }

    @Test func theFirstBytesSelectTheProtocolOfASharedPort() throws {
        #expect(try response(Array("CONNECT\n\n\0".utf8)).starts(with: "CONNECTED\n".utf8))
        #expect(try response(ProtocolHeader.octets).starts(with: [1, 0, 0]))
        #expect(try response(Array("GET / HTTP/1.1\r\n".utf8)) == ProtocolHeader.octets)
    }

    @Test func aProxiedClientIsNotLocal() throws {
        let input = Array("PROXY TCP4 192.0.2.7 192.0.2.1 4000 61613\r\nCONNECT\n\n\0".utf8)
        #expect(try response(input, expectsProxyHeader: true).starts(with: "ERROR\nmessage:Bad CONNECT".utf8))
    }

    @Test func allowedOriginsAreNormalizedBeforeMatching() {
        var options = WebSocketOptions(subprotocols: [], prefersText: true)
        options.allowedOrigins = ["HTTPS://a.example.com:443/", "http://b.example.com:8080"]
        let origins = [
            "https://a.example.com", "http://b.example.com:8080", "http://a.example.com", "http://b.example.com",
        ]
        #expect(origins.map { options.allows(origin: $0, host: nil) } == [true, true, false, false])
    }

    @Test(arguments: [
        (nil, "mq.example.com", true), ("https://mq.example.com", "MQ.example.com:15674", true),
        ("http://localhost:8000", "127.0.0.1:15674", true), ("http://[::1]:8000", "localhost:15674", true),
        ("https://other.example.com", "mq.example.com", false), ("https://other.example.com", "127.0.0.1:15674", false),
        ("http://127.example.com", "127.0.0.1", false), ("null", "localhost", false),
    ])
    func onlySameHostOriginsAreAllowedByDefault(origin: String?, host: String, isAllowed: Bool) {
        #expect(WebSocketOptions(subprotocols: [], prefersText: true).allows(origin: origin, host: host) == isAllowed)
    }
}

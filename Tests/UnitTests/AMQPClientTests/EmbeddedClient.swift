import AMQP
import AMQPClient
import NIOCore
import NIOEmbedded
import Primitives
import Testing

/// A whole frame with its payload copied out.
struct OwnedFrame: Equatable {
    var type: FrameType
    var channel: UInt16
    var payload: [UInt8]
}

/// One method with its channel, and the body when content followed.
struct SentMethod: Equatable {
    var channel: UInt16
    var method: Method
    var body: [UInt8]?
}

/// Decodes the methods that a peer has sent. Heartbeats become nil.
func methods(_ bytes: [UInt8], from offset: inout Int) throws -> [SentMethod?] {
    let parser = FrameParser(maximumFrameSize: 131_072)
    var decoded: [SentMethod?] = []
    try bytes.withUnsafeBytes { buffer throws in
        while let frame = try parser.next(buffer, at: &offset) {
            let payload = UnsafeRawBufferPointer(rebasing: buffer[frame.payload])
            switch frame.type {
            case .heartbeat: decoded.append(nil)
            case .method: decoded.append(SentMethod(channel: frame.channel, method: try Method(payload: payload)))
            case .header: decoded[decoded.count - 1]?.body = []
            case .body: decoded[decoded.count - 1]?.body?.append(contentsOf: payload)
            }
        }
    }
    return decoded
}

/// The bytes of methods on a channel.
func encoded(_ methods: Method..., channel: UInt16) -> [UInt8] {
    var writer = ByteWriter()
    for method in methods { method.encodeFrame(channel: channel, into: &writer) }
    return writer.take().toArray()
}

/// A method with content, as a server sends it.
func encoded(
    _ method: Method, properties: BasicProperties = BasicProperties(), body: [UInt8], channel: UInt16,
    frameMax: UInt32 = 131_072
) -> [UInt8] {
    var writer = ByteWriter()
    method.encodeFrame(channel: channel, into: &writer)
    properties.encoded().withUnsafeBytes { properties in
        body.withUnsafeBytes {
            writer.writeContent(channel: channel, properties: properties, body: $0, frameMax: frameMax)
        }
    }
    return writer.take().toArray()
}

/// A connection without a socket. The test plays the server and controls the clock.
final class EmbeddedClient {
    let loop = EmbeddedEventLoop()
    let channel: EmbeddedChannel
    let connection: AMQPConnection
    var opened: Result<AMQPConnection, ClientError>?

    init(_ settings: ClientSettings = ClientSettings()) throws {
        channel = EmbeddedChannel(loop: loop)
        connection = AMQPConnection(settings: settings, eventLoop: loop)
        connection.openCompletion = { self.opened = $0 }
        try connection.attach(to: channel)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 5672)).wait()
    }

    /// A connection that is open already, with one open channel.
    static func open(_ settings: ClientSettings = ClientSettings()) throws -> (EmbeddedClient, AMQPChannel) {
        let embeddedClient = try EmbeddedClient(settings)
        try embeddedClient.negotiate()
        var channel: AMQPChannel?
        embeddedClient.connection.openChannel { channel = try? $0.get() }
        #expect(try embeddedClient.written() == [SentMethod(channel: 1, method: .channelOpen(ChannelOpen()))])
        try embeddedClient.send(encoded(.channelOpenOk(ChannelOpenOk()), channel: 1))
        return (embeddedClient, try #require(channel))
    }

    static let start = Method.connectionStart(
        ConnectionStart(serverProperties: ["product": "fake"], mechanisms: Bytes("AMQPLAIN PLAIN")))

    func negotiate(heartbeat: UInt16 = 60) throws {
        #expect(try octets() == ProtocolHeader.octets)
        try send(encoded(Self.start, channel: 0))
        _ = try written()
        let tune = ConnectionTune(channelMax: 2047, frameMax: 131_072, heartbeat: heartbeat)
        try send(encoded(.connectionTune(tune), channel: 0))
        _ = try written()
        try send(encoded(.connectionOpenOk(ConnectionOpenOk()), channel: 0))
        #expect(connection.isOpen)
    }

    /// Delivers the server's bytes to the client in one read.
    func send(_ bytes: [UInt8]) throws { try channel.writeInbound(ByteBuffer(bytes: bytes)) }

    /// The bytes that the client has written since the last read.
    func octets() throws -> [UInt8] {
        loop.run()
        var all: [UInt8] = []
        while var buffer = try channel.readOutbound(as: ByteBuffer.self) {
            all += buffer.readBytes(length: buffer.readableBytes) ?? []
        }
        return all
    }

    /// The methods that the client has written since the last read, without heartbeats.
    func written() throws -> [SentMethod] {
        var offset = 0
        let bytes = try octets()
        let decoded = try methods(bytes, from: &offset)
        #expect(offset == bytes.count)
        return decoded.compactMap { $0 }
    }
}

import NIOCore
import NIOPosix
import PeerLink
import Primitives

/// A peer that consists only of a socket and the handshake, so it can disconnect without a farewell frame.
final class FakePeer: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    /// The state that a test needs to continue the connection manually.
    struct HandshakeResult: Sendable {
        /// The end of this side's handshake, if it was withheld.
        var welcome = Bytes()
        var authenticator = FrameAuthenticator()
    }

    private var handshake: PeerHandshake
    private var reader = PeerFrameReader(limit: PeerFrame.maximumPayload)
    private let kind: PeerConnectionKind
    private let withholdsWelcome: Bool
    private var opening = HandshakeResult()
    private let opened: EventLoopPromise<HandshakeResult>

    init(_ parameters: PeerHandshake.Parameters, withholdsWelcome: Bool, opened: EventLoopPromise<HandshakeResult>) {
        handshake = PeerHandshake(dialling: NodeID(2), parameters)
        kind = parameters.kind
        self.withholdsWelcome = withholdsWelcome
        self.opened = opened
    }

    /// Connects to `port` of 127.0.0.2; the channel is returned once the handshake is done.
    static func connect(
        _ parameters: PeerHandshake.Parameters, port: UInt16, on loop: any EventLoop
    ) async throws -> any Channel {
        try await open(parameters, port: port, on: loop).channel
    }

    /// Connects like `connect`. With `withholdsWelcome`, the handshake is done only on this side.
    static func open(
        _ parameters: PeerHandshake.Parameters, port: UInt16, on loop: any EventLoop, withholdsWelcome: Bool = false
    ) async throws -> FakeConnection {
        let opened = loop.makePromise(of: HandshakeResult.self)
        let channel = try await ClientBootstrap(group: loop)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        FakePeer(parameters, withholdsWelcome: withholdsWelcome, opened: opened))
                }
            }
            .connect(host: "127.0.0.2", port: Int(port)).get()
        let opening = try await opened.futureResult.get()
        return FakeConnection(channel: channel, identity: parameters.identity, opening: opening)
    }

    func channelActive(context: ChannelHandlerContext) {
        var buffer = ByteBuffer(bytes: PeerPreamble.bytes(kind))
        buffer.writeBytes(handshake.start().output.toArray())
        context.writeAndFlush(wrapOutboundOut(buffer), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let input = unwrapInboundIn(data)
        do {
            for frame in try read(Array(input.readableBytesView), step: max(input.readableBytes, 1), with: &reader) {
                guard ![.message, .farewell, .heartbeat].contains(frame.kind) else { continue }
                var step = handshake.receive(frame)
                if case .authenticated = step.outcome {
                    step = handshake.accept(bootstrap: Bytes("fake"))
                    if withholdsWelcome { swap(&opening.welcome, &step.output) }
                }
                context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: step.output.toArray())), promise: nil)
                switch step.outcome {
                case .established:
                    opening.authenticator = handshake.authenticator
                    opened.succeed(opening)
                case .refused(let refusal), .refusedByPeer(let refusal): opened.fail(refusal)
                case .pending, .authenticated: break
                }
            }
        } catch {
            opened.fail(error)
        }
    }

    func channelInactive(context: ChannelHandlerContext) { opened.fail(ChannelError.eof) }
}

/// A fake peer's connection, on which the test sends raw frames.
struct FakeConnection {
    let channel: any Channel
    let identity: PeerIdentity
    var opening: FakePeer.HandshakeResult

    /// Returns the encoded heartbeat that reports `frame` as durable. The frame is also its sequence number.
    mutating func heartbeat(frame: UInt64) -> Bytes {
        var payload = ByteWriter()
        Heartbeat(node: identity.node, incarnation: identity.incarnation, sequence: frame, sentAt: .zero, frame: frame)
            .encode(into: &payload)
        var writer = ByteWriter()
        opening.authenticator.encode(PeerFrame(kind: .heartbeat, payload: payload.take()), into: &writer)
        return writer.take()
    }

    /// Sends the parts with one write. Errors are ignored, because the node may have closed the connection.
    func send(_ parts: Bytes...) async {
        try? await channel.writeAndFlush(ByteBuffer(bytes: parts.flatMap { $0.toArray() }))
    }
}

import Gateway
import Logging
import NIOCore
import NIOHTTP1
import NIOWebSocket

/// Carries a client's byte stream in a WebSocket, so that the handlers behind it see an ordinary socket.
///
/// Each buffer that is written becomes one message. An empty buffer ends the output, and becomes the Close frame.
final class WebSocketHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = WebSocketFrame

    /// The pipeline event for a completed opening handshake.
    struct Opened {
        var authorization: String?
        /// Whether an HTTP proxy or a remote page has sent the request.
        var isForwarded: Bool
    }

    /// The pipeline event for a WebSocket that its client has ended. No more output reaches the client.
    struct Closed {}

    private let prefersText: Bool
    private let logger: Logger
    private var reader = WebSocketReader()
    /// True from the opening handshake until the Close frame is sent.
    private var isOpen = false

    private init(prefersText: Bool, logger: Logger) {
        self.prefersText = prefersText
        self.logger = logger
    }

    static func add(to pipeline: ChannelPipeline.SynchronousOperations, _ options: WebSocketOptions, logger: Logger)
        throws
    {
        let decoder = ByteToMessageHandler(HTTPRequestDecoder())
        try pipeline.addHandler(decoder)
        try pipeline.addHandler(WebSocketUpgradeHandler(options, decoder: decoder, logger: logger))
        try pipeline.addHandler(WebSocketFrameEncoder())
        try pipeline.addHandler(WebSocketHandler(prefersText: options.prefersText, logger: logger))
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is Opened { isOpen = true }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard isOpen else { return }
        var buffer = unwrapInboundIn(data)
        var ping: [UInt8]?
        var closeCode: WebSocketErrorCode?
        // Compact the payloads to the front of the buffer, so that the adapter receives them in a single read.
        let length = buffer.withUnsafeMutableReadableBytes { bytes in
            var (offset, length) = (0, 0)
            do throws(WebSocketReader.Violation) {
                while closeCode == nil, let event = try reader.next(bytes, at: &offset) {
                    switch event {
                    case .data(let range):
                        UnsafeMutableRawBufferPointer(rebasing: bytes[length...])
                            .copyMemory(from: UnsafeRawBufferPointer(rebasing: bytes[range]))
                        length += range.count
                    case .ping(let payload): ping = payload
                    case .close: closeCode = .normalClosure
                    }
                }
            } catch {
                logger.warning(
                    "connection closed: WebSocket: \(error.reason)",
                    metadata: context.logFields)
                closeCode = .protocolError
            }
            return length
        }
        buffer.moveWriterIndex(to: buffer.readerIndex + length)
        if length > 0 { context.fireChannelRead(wrapInboundOut(buffer)) }
        // Only the latest ping needs an answer, and a client that does not read gets none.
        if let ping, isOpen, context.channel.isWritable {
            context.writeAndFlush(
                wrapOutboundOut(WebSocketFrame(fin: true, opcode: .pong, data: ByteBuffer(bytes: ping))), promise: nil)
        }
        guard let closeCode, isOpen else { return }
        sendClose(closeCode, context: context, promise: nil)
        context.fireUserInboundEventTriggered(Closed())
        context.flush()
        context.close(promise: nil)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard isOpen else { return promise?.succeed() ?? () }
        let payload = unwrapOutboundIn(data)
        guard payload.readableBytes > 0 else { return sendClose(.normalClosure, context: context, promise: promise) }
        // A browser fails the connection if a text frame is not valid UTF-8.
        let isText = prefersText && payload.withUnsafeReadableBytes(WebSocketHandler.isUTF8)
        context.write(
            wrapOutboundOut(WebSocketFrame(fin: true, opcode: isText ? .text : .binary, data: payload)),
            promise: promise)
    }

    private func sendClose(_ code: WebSocketErrorCode, context: ChannelHandlerContext, promise: EventLoopPromise<Void>?)
    {
        isOpen = false
        var payload = context.channel.allocator.buffer(capacity: 2)
        payload.write(webSocketErrorCode: code)
        context.write(
            wrapOutboundOut(WebSocketFrame(fin: true, opcode: .connectionClose, data: payload)), promise: promise)
    }

    private static func isUTF8(_ bytes: UnsafeRawBufferPointer) -> Bool {
        bytes.reduce(0, |) < 0x80 || String(validating: bytes, as: UTF8.self) != nil
    }
}

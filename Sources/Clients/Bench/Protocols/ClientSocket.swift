import AMQPClient
import NIOCore
import NIOPosix
import Networking
import Primitives

/// The socket, the buffers and the pending request of a measuring client. A subclass adds one wire protocol. A client
/// is used on its event loop, except for the `async` methods.
///
/// Frames collect in one buffer, which is written at the end of a read or of the event loop's turn.
class ClientSocket: ConnectionEvents, ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    final var output = ByteWriter()
    /// The channel is nil before the socket is connected and after it has closed.
    private(set) final var channel: (any Channel)?
    /// Identifies the current connection from the moment that it is attempted; nil between connections.
    private var attempt: Int?
    private var attempts = 0
    /// The beginning of a frame that has not arrived completely.
    private var input = ByteBuffer()
    private var isFlushDue = false
    private var reply: EventLoopPromise<Void>?

    // MARK: Connecting and closing

    /// Opens a TCP connection and calls `connected`, and waits for `completeRequest` like `awaitReply`.
    final func logIn(at settings: ClientSettings, _ connected: @escaping @Sendable () -> Void) async throws {
        try await awaitReply("the login", timeout: .milliseconds(2 * settings.connectTimeoutMilliseconds)) {
            self.openSocket(to: settings, then: connected)
        }
    }

    private func openSocket(to settings: ClientSettings, then connected: @escaping @Sendable () -> Void) {
        attempts += 1
        attempt = attempts
        ClientBootstrap(group: eventLoop)
            .connectTimeout(.milliseconds(settings.connectTimeoutMilliseconds))
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: 256 << 10))
            .channelOption(.writeBufferWaterMark, value: .init(low: 512 << 10, high: 1 << 20))
            .connect(host: settings.host, port: settings.port).whenComplete { [self, number = attempts] result in
                guard attempt == number else {
                    _ = result.map { $0.close(promise: nil) }
                    return
                }
                do {
                    channel = try result.get()
                    try channel?.pipeline.syncOperations.addHandler(self)
                    connected()
                    flush()
                } catch {
                    end("cannot connect: \(NetworkFailure(error))")
                }
            }
    }

    /// Ends the current connection or attempt at once, and calls `onClose`.
    final func end(_ reason: String) {
        guard attempt.take() != nil else { return }
        let channel = channel.take()
        let onClose = onClose
        input = ByteBuffer()
        output.removeAll()
        didEnd(reason)
        failRequest(reason)
        onClose?(reason)
        channel?.close(promise: nil)
    }

    /// Closes only the sending side, and ignores the connection from then on.
    final func closeOutput() {
        channel.take()?.close(mode: .output, promise: nil)
        attempt = nil
    }

    /// Lets a subclass discard the state of a connection before `onClose` is called.
    func didEnd(_ reason: String) {}

    // MARK: Requests

    /// Calls `start` on the event loop, and waits for `completeRequest`. One request may be pending at a time.
    ///
    /// - Throws: `setupFailed` if the connection ends first, which it does after `timeout`.
    private func awaitReply(_ name: String, timeout: TimeAmount, _ start: @escaping @Sendable () -> Void) async throws {
        try await eventLoop.flatSubmit { [self] () -> EventLoopFuture<Void> in
            let promise = eventLoop.makePromise(of: Void.self)
            let timer = eventLoop.scheduleTask(in: timeout) { self.end("the server did not answer \(name)") }
            reply = promise
            start()
            return promise.futureResult.always { _ in timer.cancel() }
        }.get()
    }

    /// Calls `write` to buffer a request, sends it, and waits like `awaitReply`.
    final func sendRequest(
        _ name: String, timeout: TimeAmount = .seconds(30), _ write: @escaping @Sendable () -> Void
    ) async throws {
        try await awaitReply(name, timeout: timeout) { [self] in
            guard channel != nil else { return failRequest("the connection is closed") }
            write()
            flush()
        }
    }

    final func completeRequest() { reply.take()?.succeed() }

    final func failRequest(_ reason: String) { reply.take()?.fail(BenchError.setupFailed(reason)) }

    // MARK: Output

    var isWritable: Bool { channel?.isWritable ?? false }

    func flush() {
        guard !output.isEmpty else { return }
        let buffer = output.withUnsafeBytes { ByteBuffer(bytes: $0) }
        output.removeAll()
        channel?.writeAndFlush(buffer, promise: nil)
    }

    final func flushSoon() {
        guard !isFlushDue else { return }
        isFlushDue = true
        eventLoop.execute {
            self.isFlushDue = false
            self.flush()
        }
    }

    // MARK: Input

    /// Handles the complete frames in `bytes`, and returns their size. The rest is offered again with the next read.
    func parse(_ bytes: UnsafeRawBufferPointer) -> Int { preconditionFailure("a subclass must parse its frames") }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard context.channel === channel else { return }
        var buffer = unwrapInboundIn(data)
        if input.readableBytes > 0 {
            input.writeImmutableBuffer(buffer)
            buffer = input
            input = ByteBuffer()
        }
        buffer.moveReaderIndex(forwardBy: buffer.withUnsafeReadableBytes { parse($0) })
        guard buffer.readableBytes > 0, context.channel === channel else { return }
        input = buffer.readerIndex > 0 ? ByteBuffer(bytes: buffer.readableBytesView) : buffer
    }

    func channelReadComplete(context: ChannelHandlerContext) { flush() }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        // A flush can change the writability, and the publisher must not be called from within its own flush.
        if context.channel.isWritable { eventLoop.execute { self.onWritable?() } }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if context.channel === channel { end("the server closed the connection") }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if context.channel === channel { end("\(error)") }
    }
}

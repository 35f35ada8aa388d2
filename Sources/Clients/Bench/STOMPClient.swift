import AMQPClient
import NIOCore
import Primitives
import STOMP

/// A STOMP 1.2 connection with just what a load needs. It is used on its event loop, except for the `async` methods.
///
/// Frames collect in one buffer, which is written at the end of a read or of the event loop's turn.
final class STOMPClient: ChannelInboundHandler, @unchecked Sendable {
    typealias InboundIn = ByteBuffer

    let eventLoop: any EventLoop
    /// Called with each run of consecutive numbers whose receipts have arrived.
    var onReceipts: ((ClosedRange<UInt64>) -> Void)?
    var onMessage: ((STOMPFrame) -> Void)?
    var onWritable: (() -> Void)?
    /// Called once, with the reason why the connection has ended.
    var onClose: ((String) -> Void)?

    private let parser = STOMPParser()
    /// Nil before the socket is connected and after it has closed.
    private var channel: (any Channel)?
    /// The beginning of a frame that has not arrived completely.
    private var input = ByteBuffer()
    private var output = ByteWriter()
    private var isFlushDue = false
    /// Completed by the answer to a `request`.
    private var reply: EventLoopPromise<Void>?

    private init(on eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        parser.version = .v1_2
    }

    /// Connects and logs in.
    ///
    /// - Throws: `setupFailed`.
    static func connect(_ settings: ClientSettings, on eventLoop: any EventLoop) async throws -> STOMPClient {
        let client = STOMPClient(on: eventLoop)
        do {
            try await settings.connect(client, on: eventLoop)
            try await client.request(
                .connect,
                [
                    ("accept-version", "1.2"), ("login", settings.user), ("passcode", settings.password),
                    ("host", settings.virtualHost),
                ])
        } catch {
            throw BenchError.setupFailed("cannot connect with STOMP to \(settings.host):\(settings.port): \(error)")
        }
        return client
    }

    /// Sends a frame without a body, and waits for its CONNECTED or RECEIPT. One request may be pending at a time.
    ///
    /// - Throws: `setupFailed`.
    func request(
        _ command: STOMPCommand, _ headers: [(StaticString, String)], timeout: TimeAmount = .seconds(30)
    ) async throws {
        try await eventLoop.flatSubmit { [self] () -> EventLoopFuture<Void> in
            guard channel != nil else {
                return eventLoop.makeFailedFuture(BenchError.setupFailed("the connection is closed"))
            }
            let promise = eventLoop.makePromise(of: Void.self)
            reply = promise
            output.writeSTOMP(command)
            for (name, value) in headers { output.writeSTOMPHeader(name, value, command == .connect ? .v1_0 : .v1_2) }
            if command != .connect { output.writeSTOMPHeader("receipt", "request", .v1_2) }
            output.writeSTOMPBody()
            flush()
            let timer = eventLoop.scheduleTask(in: timeout) { self.end("the server did not answer \(command.name)") }
            return promise.futureResult.always { _ in timer.cancel() }
        }.get()
    }

    /// Disconnects in an orderly way, without calling `onClose`.
    func close() async {
        try? await eventLoop.submit { self.onClose = nil }.get()
        try? await request(.disconnect, [], timeout: .seconds(5))
        try? await eventLoop.submit { self.end("the client closed the connection") }.get()
    }

    // MARK: Output

    var isWritable: Bool { channel?.isWritable ?? false }

    /// Returns the part of a SEND frame that all messages for an existing queue share.
    static func head(toQueue queue: String, isPersistent: Bool) -> Bytes {
        var writer = ByteWriter()
        writer.writeSTOMP(.send)
        writer.writeSTOMPHeader("destination", "/amq/queue/\(queue)", .v1_2)
        if isPersistent { writer.writeSTOMPHeader("persistent", "true", .v1_2) }
        return writer.take()
    }

    func send(_ head: Bytes, receipt: UInt64?, body: UnsafeRawBufferPointer) {
        output.write(head)
        if let receipt { output.writeSTOMPHeader("receipt", number: receipt) }
        output.writeSTOMPBody(body)
        flushSoon()
    }

    func acknowledge(_ id: UnsafeRawBufferPointer) {
        output.writeSTOMP(.ack)
        output.writeSTOMPHeader("id", id, .v1_2)
        output.writeSTOMPBody()
        flushSoon()
    }

    func flush() {
        guard !output.isEmpty else { return }
        channel?.writeAndFlush(output.withUnsafeBytes { ByteBuffer(bytes: $0) }, promise: nil)
        output.removeAll()
    }

    private func flushSoon() {
        guard !isFlushDue else { return }
        isFlushDue = true
        eventLoop.execute {
            self.isFlushDue = false
            self.flush()
        }
    }

    // MARK: Input

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var buffer = unwrapInboundIn(data)
        if input.readableBytes > 0 {
            input.writeImmutableBuffer(buffer)
            buffer = input
            input = ByteBuffer()
        }
        buffer.moveReaderIndex(forwardBy: buffer.withUnsafeReadableBytes { parse($0) })
        if buffer.readableBytes > 0 {
            input = buffer.readerIndex > 0 ? ByteBuffer(bytes: buffer.readableBytesView) : buffer
        }
    }

    /// Returns the number of bytes that belonged to complete frames.
    private func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var offset = 0
        var receipts: ClosedRange<UInt64>?
        do throws(STOMPSyntaxError) {
            while channel != nil, let frame = try parser.next(bytes, at: &offset) {
                if frame.command == .message {
                    onMessage?(frame)
                } else if frame.command == .error {
                    let detail = String(decoding: frame.body.prefix { $0 != 10 }, as: UTF8.self)
                    end("\(frame.string("message") ?? "ERROR"): \(detail)")
                } else if let number = frame["receipt-id"]?.decimal {
                    if let run = receipts, run.upperBound + 1 == number {
                        receipts = run.lowerBound...number
                    } else {
                        if let receipts { onReceipts?(receipts) }
                        receipts = number...number
                    }
                } else {
                    reply.take()?.succeed()
                }
            }
        } catch {
            end(error.text)
        }
        if let receipts { onReceipts?(receipts) }
        return offset
    }

    func channelActive(context: ChannelHandlerContext) { channel = context.channel }

    func channelReadComplete(context: ChannelHandlerContext) { flush() }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        // A flush can change the writability, and the publisher must not be called from within its own flush.
        if context.channel.isWritable { eventLoop.execute { self.onWritable?() } }
    }

    func channelInactive(context: ChannelHandlerContext) { end("the server closed the connection") }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { end("\(error)") }

    private func end(_ reason: String) {
        guard let channel = channel.take() else { return }
        reply.take()?.fail(BenchError.setupFailed(reason))
        onClose?(reason)
        (onReceipts, onMessage, onWritable, onClose) = (nil, nil, nil, nil)
        channel.close(promise: nil)
    }
}

package import NIOCore
package import NIOHTTP1
import Primitives

/// Implements the HTTP/1 connection rules that Hummingbird omits: persistence (RFC 9112, section 9),
/// `Expect: 100-continue` (RFC 9110, section 10.1.1), and an idle timeout that does not end a slow download.
package final class HTTPConnectionRules: ChannelDuplexHandler {
    package typealias InboundIn = HTTPServerRequestPart
    package typealias InboundOut = HTTPServerRequestPart
    package typealias OutboundIn = HTTPServerResponsePart
    package typealias OutboundOut = HTTPServerResponsePart

    /// A response is written in chunks of this size. Each chunk that the socket accepts counts as activity.
    private static let chunkSize = 64 << 10

    private struct PendingRequest {
        var isLast: Bool
        var awaitsContinue: Bool
    }

    private let idleLimit: TimeAmount
    /// Requests whose responses are not complete, oldest first.
    private var pendingRequests = Ring<PendingRequest>()
    private var isReadingRequest = false
    /// When the server stopped reading, for example because a large body is waiting for the `BodyBudget`.
    private var readingPausedAt: NIODeadline?
    /// The number of chunks that the socket has not accepted yet.
    private var unwrittenChunks = 0
    private var lastActivity = NIODeadline.distantPast
    private var timer: Scheduled<Void>?

    package init(idleLimit: TimeAmount) { self.idleLimit = idleLimit }

    package func handlerAdded(context: ChannelHandlerContext) {
        lastActivity = context.eventLoop.now
        scheduleIdleCheck(context)
    }

    package func handlerRemoved(context: ChannelHandlerContext) { timer.take()?.cancel() }

    /// Whether a refused request's body is being discarded. Many clients read no response until they have sent it all.
    private var isSkippingBody: Bool { isReadingRequest && pendingRequests.isEmpty }

    private func scheduleIdleCheck(_ context: ChannelHandlerContext) {
        timer = context.eventLoop.assumeIsolated().scheduleTask(deadline: lastActivity + idleLimit) {
            // The client does not count as idle while the server is computing a response, or is not reading.
            if !self.pendingRequests.isEmpty && !(self.isReadingRequest && self.readingPausedAt == nil)
                && self.unwrittenChunks == 0
            {
                self.lastActivity = context.eventLoop.now
            }
            guard context.eventLoop.now >= self.lastActivity + self.idleLimit else {
                return self.scheduleIdleCheck(context)
            }
            context.close(promise: nil)
        }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastActivity = context.eventLoop.now
        switch Self.unwrapInboundIn(data) {
        case .head(var head):
            // The parser stops after a request that offers an upgrade, even if the offer is ignored.
            let offersUpgrade = head.headers.contains(name: "upgrade") || head.method == .CONNECT
            let isLast = offersUpgrade || head.version == .http1_0 || !head.isKeepAlive
            // Hummingbird recognizes only the exact value `close`.
            if isLast { head.headers.replaceOrAdd(name: "connection", value: "close") }
            let expectsContinue = head.headers[canonicalForm: "expect"].contains { $0.lowercased() == "100-continue" }
            pendingRequests.append(
                PendingRequest(isLast: isLast, awaitsContinue: expectsContinue && head.version != .http1_0))
            isReadingRequest = true
            sendContinueIfDue(context)
            context.fireChannelRead(Self.wrapInboundOut(.head(head)))
        case .body: if !isSkippingBody { context.fireChannelRead(data) }
        case .end:
            isReadingRequest = false
            context.fireChannelRead(data)
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {
        readingPausedAt = readingPausedAt ?? context.eventLoop.now
        context.fireChannelReadComplete()
        if isSkippingBody { read(context: context) }
    }

    package func read(context: ChannelHandlerContext) {
        let now = context.eventLoop.now
        if let since = readingPausedAt.take(), isReadingRequest {
            lastActivity = min(now, lastActivity + (now - since))
        }
        context.read()
    }

    private func sendContinueIfDue(_ context: ChannelHandlerContext) {
        guard pendingRequests.first?.awaitsContinue == true else { return }
        pendingRequests[0].awaitsContinue = false
        let head = HTTPResponseHead(version: .http1_1, status: .continue)
        context.writeAndFlush(Self.wrapOutboundOut(.head(head)), promise: nil)
    }

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        lastActivity = context.eventLoop.now
        switch Self.unwrapOutboundIn(data) {
        case .head(var head):
            if pendingRequests.first?.isLast == true { head.headers.replaceOrAdd(name: "Connection", value: "close") }
            context.write(Self.wrapOutboundOut(.head(head)), promise: promise)
        case .body(.byteBuffer(var rest)):
            while rest.readableBytes > Self.chunkSize, let chunk = rest.readSlice(length: Self.chunkSize) {
                write(chunk, context)
            }
            write(rest, context).cascade(to: promise)
        case .body: context.write(data, promise: promise)
        case .end:
            pendingRequests.popFirst()
            context.write(data, promise: promise)
            sendContinueIfDue(context)
            if isSkippingBody { read(context: context) }
        }
    }

    @discardableResult
    private func write(_ chunk: ByteBuffer, _ context: ChannelHandlerContext) -> EventLoopFuture<Void> {
        unwrittenChunks += 1
        let writeFuture = context.write(Self.wrapOutboundOut(.body(.byteBuffer(chunk))))
        let loop = context.eventLoop
        writeFuture.assumeIsolated().whenComplete { _ in
            self.unwrittenChunks -= 1
            self.lastActivity = loop.now
        }
        return writeFuture
    }
}

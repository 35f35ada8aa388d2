package import NIOCore
import NIOHTTP1
import NIOPosix

/// An HTTP/1.1 connection that carries one request at a time. Its futures fail with a ``NetworkFailure``.
package struct HTTPConnection: Sendable {
    let channel: any Channel
    private let handler: NIOLoopBound<ExchangeHandler>

    /// Connects to the URL's host. A failed TLS handshake is reported by the first request.
    ///
    /// - Parameters:
    ///   - tls: required for an `https` URL, and otherwise ignored.
    ///   - silenceLimit: how long the server may send nothing once it has accepted the connection.
    ///   - responseLimit: the largest body of a response, in bytes.
    package static func open(
        to url: HTTPURL, tls: TLSClient?, connectTimeout: TimeAmount, silenceLimit: TimeAmount? = nil,
        responseLimit: Int, on eventLoop: any EventLoop
    ) -> EventLoopFuture<HTTPConnection> {
        precondition(tls != nil || !url.isSecure, "an https URL needs a TLS setup")
        return eventLoop.flatSubmit { () -> EventLoopFuture<HTTPConnection> in
            let bootstrap = ClientBootstrap(group: eventLoop).connectTimeout(connectTimeout)
            let address = try? SocketAddress(ipAddress: url.host, port: url.port)
            let channelFuture =
                address.map { bootstrap.connect(to: $0) } ?? bootstrap.connect(host: url.host, port: url.port)
            // NIO may try several addresses at once, so only the channel that it chooses gets handlers.
            return channelFuture.flatMapThrowing { channel in
                let handler = ExchangeHandler(responseLimit: responseLimit)
                do {
                    let pipeline = channel.pipeline.syncOperations
                    if let silenceLimit { try pipeline.addHandler(IdleStateHandler(readTimeout: silenceLimit)) }
                    if url.isSecure, let tls { try pipeline.addHandler(tls.handler(for: url.host)) }
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(handler)
                } catch {
                    channel.close(promise: nil)
                    throw error
                }
                return HTTPConnection(channel: channel, handler: NIOLoopBound(handler, eventLoop: eventLoop))
            }
        }.flatMapErrorThrowing { throw NetworkFailure($0) }
    }

    /// Sends a request. It must be called on the connection's event loop, after the previous response.
    package func send(_ request: HTTPRequest) -> EventLoopFuture<HTTPResponse> {
        handler.value.send(request, on: channel)
    }

    /// Closes the connection, and fails a request in flight. It must be called on the connection's event loop.
    package func close(because failure: NetworkFailure = .closed) { handler.value.fail(failure, channel) }

    var isOpen: Bool { channel.isActive && handler.value.failure == nil }
}

/// Writes a request and collects its response.
private final class ExchangeHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private let responseLimit: Int
    private var promise: EventLoopPromise<HTTPResponse>?
    private var response: HTTPResponse?
    private(set) var failure: NetworkFailure?

    init(responseLimit: Int) { self.responseLimit = responseLimit }

    func send(_ request: HTTPRequest, on channel: any Channel) -> EventLoopFuture<HTTPResponse> {
        precondition(promise == nil, "a connection carries one request at a time")
        guard failure == nil, channel.isActive else {
            return channel.eventLoop.makeFailedFuture(failure ?? NetworkFailure.closed)
        }
        let promise = channel.eventLoop.makePromise(of: HTTPResponse.self)
        self.promise = promise
        var head = HTTPRequestHead(
            version: .http1_1, method: request.method, uri: request.url.target, headers: request.headers)
        head.headers.add(name: "Host", value: request.url.authority)
        let length = request.body.readableBytes
        if request.method != .GET { head.headers.add(name: "Content-Length", value: "\(length)") }
        let pipeline = channel.pipeline.syncOperations
        pipeline.write(wrapOutboundOut(.head(head)), promise: nil)
        if length > 0 { pipeline.write(wrapOutboundOut(.body(.byteBuffer(request.body))), promise: nil) }
        pipeline.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        return promise.futureResult
    }

    func fail(_ reason: NetworkFailure, _ channel: any Channel) {
        guard failure == nil else { return }
        failure = reason
        response = nil
        let pendingPromise = promise.take()
        channel.close(promise: nil)
        pendingPromise?.fail(reason)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard promise != nil else { return fail(.notHTTP, context.channel) }
        switch unwrapInboundIn(data) {
        case .head(let head): response = HTTPResponse(head: head)
        case .body(let part):
            guard (response?.body.count ?? 0) + part.readableBytes <= responseLimit else {
                return fail(.responseTooLarge(limit: responseLimit), context.channel)
            }
            part.withUnsafeReadableBytes { response?.body.append(contentsOf: $0) }
        case .end:
            if let completeResponse = response.take(), let pendingPromise = promise.take() {
                pendingPromise.succeed(completeResponse)
            }
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent { fail(.responseTimeout, context.channel) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(NetworkFailure(error), context.channel) }

    func channelInactive(context: ChannelHandlerContext) { fail(.closed, context.channel) }
}

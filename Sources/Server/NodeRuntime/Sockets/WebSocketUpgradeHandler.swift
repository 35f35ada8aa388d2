import Gateway
import Logging
import NIOCore
import NIOHTTP1
import NIOWebSocket

/// Answers the HTTP request that opens a WebSocket, and then removes itself and the HTTP decoder from the pipeline.
final class WebSocketUpgradeHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = ByteBuffer

    private struct Rejection: Error {
        var status: HTTPResponseStatus
        var reason: String
    }

    private let options: WebSocketOptions
    private let logger: Logger
    /// Nil once a request has arrived.
    private var decoder: ByteToMessageHandler<HTTPRequestDecoder>?

    init(_ options: WebSocketOptions, decoder: ByteToMessageHandler<HTTPRequestDecoder>, logger: Logger) {
        self.options = options
        self.decoder = decoder
        self.logger = logger
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head(let request) = unwrapInboundIn(data), let decoder = decoder.take() else { return }
        let headers: HTTPHeaders
        do { headers = try check(request) } catch { return reject(error, context: context) }
        let upgrader = NIOWebSocketServerUpgrader { channel, _ in
            channel.eventLoop.makeSucceededFuture(headers)
        } upgradePipelineHandler: { channel, _ in
            channel.eventLoop.makeSucceededVoidFuture()
        }
        // The decoder is removed before the response is sent, so that it never sees a frame.
        upgrader.buildUpgradeResponse(channel: context.channel, upgradeRequest: request, initialResponseHeaders: [:])
            .and(context.pipeline.syncOperations.removeHandler(decoder)).assumeIsolated()
            .whenComplete { [self] result in
                guard case .success((let response, _)) = result else {
                    let reason = "the request lacks a Sec-WebSocket-Key, or its Sec-WebSocket-Version is not 13"
                    return reject(Rejection(status: .badRequest, reason: reason), context: context)
                }
                respond(.switchingProtocols, response, context: context)
                context.fireUserInboundEventTriggered(
                    WebSocketHandler.Opened(
                        authorization: request.headers.first(name: "authorization"),
                        isForwarded: options.isRemotePage(origin: request.headers.first(name: "origin"))
                            || request.headers.contains { ClientOrigin.isForwardingHeader($0.name) }))
                context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
            }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard error is HTTPParserError, decoder.take() != nil else { return context.fireErrorCaught(error) }
        reject(
            Rejection(
                status: .badRequest,
                reason: "the client does not speak HTTP; it may be using TLS, the PROXY protocol, or a plain socket"),
            context: context)
    }

    /// Returns the response headers that depend on the listener's options.
    private func check(_ request: HTTPRequestHead) throws(Rejection) -> HTTPHeaders {
        guard request.uri.prefix(while: { $0 != "?" }) == options.path else {
            throw Rejection(
                status: .notFound,
                reason: "WebSockets are served at \(options.path), not \(request.uri.prefix { $0 != "?" }.prefix(200))")
        }
        guard request.method == .GET,
            request.headers[canonicalForm: "upgrade"].contains(where: { $0.lowercased() == "websocket" })
        else { throw Rejection(status: .upgradeRequired, reason: "this address serves only WebSockets") }
        let origin = request.headers.first(name: "origin")
        guard options.allows(origin: origin, host: request.headers.first(name: "host")) else {
            throw Rejection(
                status: .forbidden, reason: "the origin '\(origin?.prefix(200) ?? "")' is not listed in allow_origins")
        }
        let offered = request.headers[canonicalForm: "sec-websocket-protocol"].map { $0.lowercased() }
        guard !offered.isEmpty else { return [:] }
        guard let chosen = options.subprotocols.first(where: offered.contains) else {
            let supported = options.subprotocols.joined(separator: ", ")
            throw Rejection(status: .badRequest, reason: "the supported subprotocols are \(supported)")
        }
        return ["Sec-WebSocket-Protocol": chosen]
    }

    private func reject(_ rejection: Rejection, context: ChannelHandlerContext) {
        logger.warning(
            "connection refused: WebSocket: \(rejection.reason)",
            metadata: context.logFields)
        let body = rejection.reason + "\n"
        var headers: HTTPHeaders = [
            "Connection": "close", "Content-Type": "text/plain; charset=utf-8", "Content-Length": "\(body.utf8.count)",
            "X-Content-Type-Options": "nosniff", "Sec-WebSocket-Version": "13",
        ]
        if rejection.status == .upgradeRequired { headers.add(name: "Upgrade", value: "websocket") }
        respond(rejection.status, headers, body: body, context: context)
        context.close(promise: nil)
    }

    private func respond(
        _ status: HTTPResponseStatus, _ headers: HTTPHeaders, body: String = "", context: ChannelHandlerContext
    ) {
        let lines = ["HTTP/1.1 \(status.code) \(status.reasonPhrase)"] + headers.map { "\($0.name): \($0.value)" }
        let text = lines.joined(separator: "\r\n") + "\r\n\r\n" + body
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: text)), promise: nil)
    }
}

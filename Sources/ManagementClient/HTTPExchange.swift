import CPlatform
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

/// What a server answered.
struct HTTPAnswer: Sendable {
    var status: UInt
    var body: ByteBuffer
}

/// One request over one connection.
struct HTTPExchange: Sendable {
    var method: HTTPMethod
    /// Path and query, percent-encoded.
    var path: String
    var headers: HTTPHeaders
    /// Sent when it is not empty.
    var body: ByteBuffer
    var contentType = "application/json"

    /// How long a connection may take to open.
    static let connectTimeout = TimeAmount.seconds(1)
    /// The largest answer taken, in bytes.
    static let answerLimit = 256 << 20

    /// Connects, sends, takes the answer, closes.
    ///
    /// - Parameters:
    ///   - tls: for a node that speaks HTTPS.
    ///   - limit: how long the node may be silent once it has accepted the connection.
    func run(
        at node: NodeAddress, tls: NIOSSLContext?, silence limit: TimeAmount, on loop: any EventLoop
    ) async throws(HTTPExchangeFailure) -> HTTPAnswer {
        let promise = loop.makePromise(of: HTTPAnswer.self)
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(HTTPExchange.connectTimeout)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try pipeline.addHandler(SilenceLimit(limit) { promise.fail(HTTPExchangeFailure.silent(limit)) })
                    if let tls {
                        try pipeline.addHandler(NIOSSLClientHandler(context: tls, serverHostname: node.serverName))
                    }
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(HTTPExchangeHandler(self, authority: node.authority, promise))
                }
            }
        let connected: EventLoopFuture<any Channel>
        // A literal address needs no resolver.
        if let address = try? SocketAddress(ipAddress: node.host, port: node.port) {
            connected = bootstrap.connect(to: address)
        } else {
            connected = bootstrap.connect(host: node.host, port: node.port)
        }
        connected.whenFailure { promise.fail(HTTPExchangeFailure.notAccepted(HTTPExchangeFailure.reason($0))) }
        promise.futureResult.whenComplete { _ in connected.whenSuccess { $0.close(promise: nil) } }
        do {
            return try await withTaskCancellationHandler {
                try await promise.futureResult.get()
            } onCancel: {
                promise.fail(HTTPExchangeFailure.cancelled)
            }
        } catch {
            if error is HTTPParserError {
                throw .broken("it does not speak HTTP; the management port is usually 15672")
            }
            throw error as? HTTPExchangeFailure ?? .broken(HTTPExchangeFailure.reason(error))
        }
    }
}

extension NodeAddress {
    /// What the certificate has to be for; nil for an address, which is compared as one.
    fileprivate var serverName: String? { (try? SocketAddress(ipAddress: host, port: port)) == nil ? host : nil }
}

/// Why there is no answer, as what a node does.
enum HTTPExchangeFailure: Error, CustomStringConvertible {
    /// It does not take the connection, or not in time.
    case notAccepted(String)
    /// It was never asked.
    case notAsked(String)
    case silent(TimeAmount)
    case closed
    /// Whoever asked has stopped waiting.
    case cancelled
    case tooLong
    case broken(String)

    var description: String {
        switch self {
        case .notAccepted(let reason): "does not accept: \(reason)"
        case .notAsked(let reason): "was not contacted: \(reason)"
        case .silent(let limit): "accepted and has not answered for \(HTTPExchangeFailure.seconds(limit)) s"
        case .closed: "closed the connection without a response"
        case .cancelled: "had not responded when the request was cancelled"
        case .tooLong: "sent a response of more than \(HTTPExchange.answerLimit) bytes"
        case .broken(let reason): "did not respond: \(reason)"
        }
    }

    /// Whether it may have done what it was asked for.
    var mayBeDone: Bool {
        switch self {
        case .notAccepted, .notAsked: false
        case .silent, .closed, .cancelled, .tooLong, .broken: true
        }
    }

    private static func seconds(_ time: TimeAmount) -> String {
        let milliseconds = time.nanoseconds / 1_000_000
        return milliseconds % 1_000 == 0 ? "\(milliseconds / 1_000)" : "\(Double(milliseconds) / 1_000)"
    }

    fileprivate static func reason(_ error: any Error) -> String {
        if let failure = error as? IOError { return String(cString: warren_error_text(failure.errnoCode)).lowercased() }
        if let failure = error as? NIOConnectionError, let first = failure.connectionErrors.first {
            return reason(first.error)
        }
        if case ChannelError.connectTimeout(let limit)? = error as? ChannelError {
            return "no connection within \(seconds(limit)) s"
        }
        let text = "\(error)"
        if text.contains("WRONG_VERSION_NUMBER") { return "it does not use TLS on this port" }
        return text.contains("CERTIFICATE_VERIFY_FAILED") ? "its certificate is not trusted (see --cacert)" : text
    }
}

/// Watches how long nothing comes from the other side.
private final class SilenceLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let limit: TimeAmount
    private let onEnd: () -> Void
    private var lastHeard = NIODeadline.now()
    private var timer: Scheduled<Void>?

    init(_ limit: TimeAmount, onEnd: @escaping () -> Void) {
        self.limit = limit
        self.onEnd = onEnd
    }

    func channelActive(context: ChannelHandlerContext) {
        lastHeard = .now()
        wait(context.eventLoop)
        context.fireChannelActive()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        lastHeard = .now()
        context.fireChannelRead(data)
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        context.fireChannelInactive()
    }

    private func wait(_ eventLoop: any EventLoop) {
        timer = eventLoop.assumeIsolated().scheduleTask(deadline: lastHeard + limit) { [self] in
            if NIODeadline.now() < lastHeard + limit { wait(eventLoop) } else { onEnd() }
        }
    }
}

/// Sends the request when the connection is there and gathers the answer.
private final class HTTPExchangeHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    private let exchange: HTTPExchange
    private let authority: String
    private let promise: EventLoopPromise<HTTPAnswer>
    private var answer: HTTPAnswer?

    init(_ exchange: HTTPExchange, authority: String, _ promise: EventLoopPromise<HTTPAnswer>) {
        self.exchange = exchange
        self.authority = authority
        self.promise = promise
    }

    func channelActive(context: ChannelHandlerContext) {
        var head = HTTPRequestHead(
            version: .http1_1, method: exchange.method, uri: exchange.path, headers: exchange.headers)
        head.headers.add(name: "host", value: authority)
        head.headers.add(name: "connection", value: "close")
        let length = exchange.body.readableBytes
        if length > 0 {
            head.headers.add(name: "content-type", value: exchange.contentType)
            head.headers.add(name: "content-length", value: "\(length)")
        }
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if length > 0 { context.write(wrapOutboundOut(.body(.byteBuffer(exchange.body))), promise: nil) }
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): answer = HTTPAnswer(status: UInt(head.status.code), body: ByteBuffer())
        case .body(var part):
            answer?.body.writeBuffer(&part)
            if let length = answer?.body.readableBytes, length > HTTPExchange.answerLimit {
                promise.fail(HTTPExchangeFailure.tooLong)
                context.close(promise: nil)
            }
        case .end:
            if let answer { promise.succeed(answer) }
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        promise.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        // Without effect when the answer has come.
        promise.fail(HTTPExchangeFailure.closed)
        context.fireChannelInactive()
    }
}

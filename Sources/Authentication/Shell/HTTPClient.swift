import Gateway
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL

#if canImport(Glibc)
    import Glibc
#else
    import Musl
#endif

struct HTTPRequest: Sendable {
    var url: HTTPURL
    var method = HTTPMethod.GET
    var headers = HTTPHeaders()
    var body: [UInt8] = []

    init(get url: HTTPURL) { self.url = url }

    init(post url: HTTPURL, form parameters: [(name: String, value: [UInt8])]) {
        (self.url, method, body) = (url, .POST, Array(HTTPURL.formEncoded(parameters).utf8))
        headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded")
    }
}

struct HTTPResponse: Sendable {
    let status: Int
    let body: [UInt8]
}

/// A small HTTP/1.1 client on the backends' thread. It reuses connections, and follows no redirects.
final class HTTPClient: Sendable {
    private static let responseLimit = 1 << 20
    private static let idleLimit = 16

    private let tls: ClientTLSOptions
    private let context: NIOSSLContext
    /// The connections without a request, by origin.
    private let idle = NIOLoopBoundBox.makeBoxSendingValue([String: [any Channel]](), eventLoop: BackendLoop.eventLoop)

    /// Reads the files that the options name.
    ///
    /// - Parameter section: what the keys of the options begin with, for errors.
    init(_ tls: ClientTLSOptions, section: String) throws(ConfigurationError) {
        self.tls = tls
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.certificateVerification =
            !tls.verifiesPeer ? .none : tls.verifiesHostName ? .fullVerification : .noHostnameVerification
        func certificates(_ path: String, _ key: String) throws(ConfigurationError) -> [NIOSSLCertificate] {
            guard let found = try? NIOSSLCertificate.fromPEMFile(path), !found.isEmpty else {
                throw ConfigurationError("\(section).\(key): cannot read a PEM certificate from \(path)")
            }
            return found
        }
        if let path = tls.authorityFile {
            configuration.trustRoots = .certificates(try certificates(path, "cacertfile"))
        }
        if let path = tls.certificateFile {
            configuration.certificateChain = try certificates(path, "certfile").map { .certificate($0) }
            // Without a callback, the library would ask for the password on the terminal.
            let (keyPath, password) = (tls.keyFile ?? path, Array((tls.keyPassword ?? "").utf8))
            guard let key = try? NIOSSLPrivateKey(file: keyPath, format: .pem, passphraseCallback: { $0(password) })
            else {
                throw ConfigurationError(
                    "\(section).keyfile: cannot read a PEM key from \(keyPath), or its password is wrong")
            }
            configuration.privateKey = .privateKey(key)
        }
        guard let context = try? NIOSSLContext(configuration: configuration) else {
            throw ConfigurationError(
                "\(section): the key does not belong to the certificate, or the authorities are invalid")
        }
        self.context = context
    }

    /// Sends a request. It can be called from any thread. A failure is a `BackendFailure` that names the URL.
    func send(_ request: HTTPRequest, deadline: NIODeadline) -> EventLoopFuture<HTTPResponse> {
        BackendLoop.eventLoop.flatSubmit { [self] in
            guard let channel = idle.value[request.url.origin]?.popLast() else { return sendAnew(request, deadline) }
            // The server may have closed the connection in the meantime.
            return exchange(request, on: channel, deadline).flatMapError { [self] error in
                .now() < deadline ? sendAnew(request, deadline) : BackendLoop.eventLoop.makeFailedFuture(error)
            }
        }.flatMapErrorThrowing { throw BackendFailure("\(request.url): \(HTTPClient.reason($0))") }
    }

    private func sendAnew(_ request: HTTPRequest, _ deadline: NIODeadline) -> EventLoopFuture<HTTPResponse> {
        let url = request.url
        return ClientBootstrap(group: BackendLoop.eventLoop).connectTimeout(max(deadline - .now(), .milliseconds(1)))
            .connect(host: url.host, port: url.port)
            .flatMap { [self] channel in
                do {
                    try addHandlers(to: channel, for: url)
                } catch {
                    channel.close(promise: nil)
                    return channel.eventLoop.makeFailedFuture(error)
                }
                channel.closeFuture.whenComplete { [self] _ in idle.value[url.origin]?.removeAll { $0 === channel } }
                return exchange(request, on: channel, deadline)
            }
    }

    private func addHandlers(to channel: any Channel, for url: HTTPURL) throws {
        let pipeline = channel.pipeline.syncOperations
        if url.isSecure {
            // For an address, the library compares the certificate with the socket's peer.
            let name = tls.serverName ?? ((try? SocketAddress(ipAddress: url.host, port: 0)) == nil ? url.host : nil)
            try pipeline.addHandler(NIOSSLClientHandler(context: context, serverHostname: name))
        }
        try pipeline.addHTTPClientHandlers()
        try pipeline.addHandler(ResponseReader(limit: HTTPClient.responseLimit))
    }

    private func exchange(
        _ request: HTTPRequest, on channel: any Channel, _ deadline: NIODeadline
    ) -> EventLoopFuture<HTTPResponse> {
        guard channel.isActive, let reader = try? channel.pipeline.syncOperations.handler(type: ResponseReader.self)
        else {
            return channel.eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel)
        }
        let promise = channel.eventLoop.makePromise(of: (response: HTTPResponse, isReusable: Bool).self)
        reader.promise = promise
        let timer = channel.eventLoop.scheduleTask(deadline: deadline) {
            promise.fail(BackendFailure("no answer in time"))
        }
        var head = HTTPRequestHead(
            version: .http1_1, method: request.method, uri: request.url.target, headers: request.headers)
        head.headers.add(name: "Host", value: request.url.authority)
        if let login = request.url.authorization { head.headers.add(name: "Authorization", value: login) }
        if request.method != .GET { head.headers.add(name: "Content-Length", value: "\(request.body.count)") }
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        let operations = channel.pipeline.syncOperations
        operations.write(NIOAny(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: request.body)))), promise: nil)
        operations.writeAndFlush(NIOAny(HTTPClientRequestPart.end(nil)), promise: nil)
        return promise.futureResult.always { [self] result in
            timer.cancel()
            let origin = request.url.origin
            guard case .success((_, true)) = result, channel.isActive,
                idle.value[origin]?.count ?? 0 < HTTPClient.idleLimit
            else { return channel.close(promise: nil) }
            idle.value[origin, default: []].append(channel)
        }.map(\.response)
    }

    /// The libraries' own descriptions are not for operators, and a parser's may contain parts of a message.
    private static func reason(_ error: any Error) -> String {
        switch error {
        case let failure as BackendFailure: return failure.description
        case let failure as NIOConnectionError:
            return failure.connectionErrors.first.map { reason($0.error) } ?? "the host name cannot be resolved"
        case let failure as IOError: return String(cString: strerror(failure.errnoCode))
        case ChannelError.connectTimeout: return "cannot connect in time"
        case is HTTPParserError: return "the answer is not valid HTTP"
        case let failure as NIOSSLExtraError where failure == .failedToValidateHostname:
            return "the certificate is not valid for the host name"
        case is NIOSSLError:
            let isUntrusted = "\(error)".contains("CERTIFICATE_VERIFY_FAILED")
            return isUntrusted ? "the certificate has expired or is not signed by a trusted authority" : "TLS failed"
        default: return "the connection was closed"
        }
    }
}

/// Collects one response after another.
private final class ResponseReader: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    var promise: EventLoopPromise<(response: HTTPResponse, isReusable: Bool)>?
    private let limit: Int
    private var head: HTTPResponseHead?
    private var body: [UInt8] = []

    init(limit: Int) { self.limit = limit }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard promise != nil else { return context.close(promise: nil) }
        switch unwrapInboundIn(data) {
        case .head(let head): (self.head, body) = (head, [])
        case .body(let part):
            guard body.count + part.readableBytes <= limit else {
                return errorCaught(context: context, error: BackendFailure("the answer is larger than \(limit) bytes"))
            }
            body += part.readableBytesView
        case .end:
            guard let head = head.take() else { return }
            let response = HTTPResponse(status: Int(head.status.code), body: body)
            body = []
            promise.take()?.succeed((response, head.isKeepAlive))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        promise.take()?.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) { promise.take()?.fail(ChannelError.eof) }
}

import NIOCore
import NIOHTTP1
import Networking

/// A request to the management API, which can be sent to any node.
struct HTTPExchange: Sendable {
    var method: HTTPMethod
    /// Path and query, percent-encoded.
    var path: String
    var headers: HTTPHeaders
    var body: ByteBuffer
    var contentType = "application/json"

    static let connectTimeout = TimeAmount.seconds(1)
    /// The maximum size of a response, in bytes.
    static let responseSizeLimit = 256 << 20

    /// Sends the request on a connection of its own.
    ///
    /// - Parameters:
    ///   - tls: the TLS context, if the node uses HTTPS.
    ///   - limit: how long the node may be silent once it has accepted the connection.
    func run(
        at node: NodeAddress, tls: TLSClient?, silence limit: TimeAmount, on loop: any EventLoop
    ) async throws(HTTPExchangeFailure) -> HTTPResponse {
        let request = request(to: node)
        let promise = loop.makePromise(of: HTTPResponse.self)
        HTTPConnection.open(
            to: request.url, tls: tls, connectTimeout: HTTPExchange.connectTimeout, silenceLimit: limit,
            responseLimit: HTTPExchange.responseSizeLimit, on: loop
        ).whenComplete { result in
            switch result {
            case .failure(let error): promise.fail(HTTPExchangeFailure(connecting: NetworkFailure(error)))
            case .success(let connection):
                promise.futureResult.whenComplete { _ in connection.close() }
                connection.send(request).cascade(to: promise)
            }
        }
        do {
            return try await withTaskCancellationHandler {
                try await promise.futureResult.get()
            } onCancel: {
                promise.fail(HTTPExchangeFailure.cancelled)
            }
        } catch {
            throw error as? HTTPExchangeFailure ?? HTTPExchangeFailure(NetworkFailure(error), silenceLimit: limit)
        }
    }

    private func request(to node: NodeAddress) -> HTTPRequest {
        var headers = headers
        headers.add(name: "connection", value: "close")
        if body.readableBytes > 0 { headers.add(name: "content-type", value: contentType) }
        let url = HTTPURL(isSecure: node.isEncrypted, host: node.host, port: node.port, target: path)
        return HTTPRequest(method, url, headers: headers, body: body)
    }
}

/// Why a node did not answer. In messages, the description follows the node's address.
enum HTTPExchangeFailure: Error, CustomStringConvertible {
    /// The connection was refused or timed out.
    case notAccepted(String)
    case notSent(String)
    case silent(TimeAmount)
    case closed
    case cancelled
    case tooLong
    case broken(String)

    fileprivate init(connecting failure: NetworkFailure) {
        let limit = HTTPExchangeFailure.seconds(HTTPExchange.connectTimeout)
        self = .notAccepted(failure == .connectTimeout ? "no connection within \(limit) s" : "\(failure)")
    }

    fileprivate init(_ failure: NetworkFailure, silenceLimit: TimeAmount) {
        switch failure {
        case .responseTimeout: self = .silent(silenceLimit)
        case .closed: self = .closed
        case .responseTooLarge: self = .tooLong
        case .notHTTP: self = .broken("\(failure); the management port is usually 15672")
        case .untrustedCertificate: self = .broken("\(failure) (see --cacert)")
        default: self = .broken("\(failure)")
        }
    }

    var description: String {
        switch self {
        case .notAccepted(let reason): "does not accept: \(reason)"
        case .notSent(let reason): "was not contacted: \(reason)"
        case .silent(let limit): "accepted and has not answered for \(HTTPExchangeFailure.seconds(limit)) s"
        case .closed: "closed the connection without a response"
        case .cancelled: "had not responded when the request was cancelled"
        case .tooLong: "sent a response of more than \(HTTPExchange.responseSizeLimit) bytes"
        case .broken(let reason): "did not respond: \(reason)"
        }
    }

    var mayHaveExecuted: Bool {
        switch self {
        case .notAccepted, .notSent: false
        case .silent, .closed, .cancelled, .tooLong, .broken: true
        }
    }

    private static func seconds(_ time: TimeAmount) -> String {
        let milliseconds = time.nanoseconds / 1_000_000
        return milliseconds % 1_000 == 0 ? "\(milliseconds / 1_000)" : "\(Double(milliseconds) / 1_000)"
    }
}

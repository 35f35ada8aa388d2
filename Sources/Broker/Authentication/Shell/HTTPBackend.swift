import Gateway
import Logging
import NIOCore
import Networking
import Topology

/// Asks a web service about each login and each permission, with the requests of RabbitMQ's HTTP backend.
final class HTTPBackend: Authenticator {
    fileprivate typealias Parameters = [(name: String, value: [UInt8])]

    fileprivate enum Verdict: Sendable {
        case allow(tags: [String])
        case deny(reason: String)
    }

    private let options: HTTPBackendOptions
    private let client: BackendHTTPClient
    private let limiter: RequestLimiter
    fileprivate let logger: Logger

    init(_ options: HTTPBackendOptions, logger: Logger) throws(ConfigurationError) {
        self.options = options
        self.logger = logger
        client = try BackendHTTPClient(options.tls, section: "auth_http.ssl_options")
        limiter = RequestLimiter(concurrency: 64, timeout: options.timeout)
    }

    var name: String { "http" }

    func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        var password: [UInt8]?
        if case .password(_, let clientPassword) = request.credentials { password = clientPassword }
        logIn(request.credentials.user, password: password, request.client, answer)
    }

    /// As in RabbitMQ, the service gets a user request without a password.
    func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        logIn(user, password: nil, request.client, answer)
    }

    private func logIn(
        _ user: String, password: [UInt8]?, _ client: LoginClient, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        var parameters = HTTPBackend.parameters(["username": user, "vhost": client.vhost, "client_id": client.id])
        if let password { parameters.insert(("password", password), at: 1) }
        ask(.user, parameters, for: user) { [self] result in
            switch result {
            case .success(.allow(let tags)):
                let policy = HTTPPolicy(backend: self, user: user, tags: tags.joined(separator: " "))
                answer(
                    .success(Principal(name: user, tags: tags, grants: .external(Authorization(policy, for: client)))))
            case .success(.deny(let reason)):
                if !reason.isEmpty {
                    logger.info("the HTTP backend denied a login: \(reason)", metadata: ["user": "\(user)"])
                }
                answer(.failure(password == nil ? .unknownUser : .wrongPassword))
            case .failure(let refusal): answer(.failure(refusal))
            }
        }
    }

    fileprivate static func parameters(_ values: KeyValuePairs<String, String?>) -> Parameters {
        values.compactMap { name, value in value.map { (name, Array($0.utf8)) } }
    }

    fileprivate func ask(
        _ path: HTTPBackendOptions.Path, _ parameters: Parameters, for user: String,
        _ answer: @escaping (Result<Verdict, LoginRefusal>) -> Void
    ) {
        guard let url = options.urls[path] else {
            return answer(.failure(.refused("auth_http.\(path.rawValue) is not set")))
        }
        let request =
            options.usesPost ? HTTPRequest(post: url, form: parameters) : HTTPRequest(get: url.appending(parameters))
        limiter.submit(for: user) { [client] deadline in client.send(request, deadline: deadline) }
            .flatMapThrowing { [options] in try HTTPBackend.verdict(of: $0, from: url, isPost: options.usesPost) }
            .answerOnCurrentLoop(answer)
    }

    /// An unexpected body is not shown, because an error page may repeat the request with its password.
    private static func verdict(of response: HTTPResponse, from url: HTTPURL, isPost: Bool) throws(BackendFailure)
        -> Verdict
    {
        // Some services deny with a status code. If the URL has credentials, a 401 may refer to those instead.
        if response.status == 403 || (response.status == 401 && url.login == nil) {
            return .deny(reason: "the status \(response.status)")
        }
        guard response.status == 200 || response.status == 201 else {
            let mayExpectGet = isPost && [400, 404, 405, 415, 422, 501].contains(response.status)
            let step = mayExpectGet ? "; if it expects GET, set auth_http.http_method = get" : ""
            throw BackendFailure("\(url) answered with the status \(response.status)\(step)")
        }
        let text = String(decoding: response.body.prefix(4_096), as: UTF8.self)
        let words = text.drop { $0 == "\u{FEFF}" }.split(whereSeparator: \.isWhitespace)
        switch words.first?.lowercased() {
        case "allow":
            return .allow(tags: words.dropFirst().flatMap { $0.lowercased().split(separator: ",") }.map(String.init))
        case "deny": return .deny(reason: String(words.dropFirst().joined(separator: " ").prefix(200)))
        default:
            throw BackendFailure(
                "\(url) answered neither 'allow' nor 'deny' as plain text, but \(response.body.count) other bytes")
        }
    }
}

private struct HTTPPolicy: AccessPolicy {
    let backend: HTTPBackend
    let user: String
    let tags: String

    var summary: [String] { ["the HTTP service decides each request"] }

    func decision(on request: PermissionRequest, for client: LoginClient) -> Bool? { nil }

    func ask(
        _ request: PermissionRequest, for client: LoginClient, on gateway: GatewayContext,
        _ answer: @escaping (Result<Bool, LoginRefusal>) -> Void
    ) {
        let path: HTTPBackendOptions.Path
        var parameters = HTTPBackend.parameters(["username": user, "vhost": request.vhost])
        switch request {
        case .virtualHost:
            path = .virtualHost
            parameters += HTTPBackend.parameters(["ip": client.address, "tags": tags, "client_id": client.id])
        case .resource(_, let kind, let name, let permission):
            path = .resource
            parameters += HTTPBackend.parameters([
                "resource": kind.rawValue, "name": name, "permission": permission.rawValue, "tags": tags,
                "client_id": client.id,
            ])
        case .topic(let vhost, let exchange, let key, let permission):
            path = .topic
            parameters += HTTPBackend.parameters([
                "resource": "topic", "name": exchange, "permission": permission.rawValue, "tags": tags,
                "routing_key": key, "variable_map.username": user, "variable_map.vhost": vhost,
                "variable_map.client_id": client.id,
            ])
        }
        backend.ask(path, parameters, for: user) { result in
            guard case .success(.deny(let reason)) = result else { return answer(result.map { _ in true }) }
            if !reason.isEmpty {
                backend.logger.info("the HTTP backend denied \(request): \(reason)", metadata: ["user": "\(user)"])
            }
            answer(.success(false))
        }
    }
}

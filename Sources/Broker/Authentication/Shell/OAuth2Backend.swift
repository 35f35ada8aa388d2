import Gateway
import Logging
import NIOCore
import Primitives

/// Accepts a signed JSON Web Token in place of a password. The user name that comes with it is ignored.
///
/// Tokens are parsed and verified on the backends' thread.
final class OAuth2Backend: Authenticator {
    private typealias Outcome = Result<Principal, LoginRefusal>

    private let options: OAuth2Options
    /// The signing keys by provider name. Every resource server's provider has an entry.
    private let stores: [String?: SigningKeyStore]

    init(_ options: OAuth2Options, logger: Logger) throws(ConfigurationError) {
        var stores: [String?: SigningKeyStore] = [:]
        for server in options.resourceServers where stores[server.options.provider] == nil {
            stores[server.options.provider] = try SigningKeyStore(options, resourceServer: server.id, logger: logger)
        }
        self.options = options
        self.stores = stores
    }

    var name: String { "oauth2" }

    func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        guard case .password(_, let password) = request.credentials, WebToken.isCandidate(password) else {
            let hint = request.credentials.hasBearerPrefix ? "; leave out 'Bearer '" : ""
            return answer(.failure(.refused("the password is not a token" + hint)))
        }
        // A token that was read from a file or from a command's output often ends with a line break.
        let text = password.dropLast(password.reversed().prefix { $0 == 10 || $0 == 13 }.count).map(\.self)
        let now = gateway.node.wallTime
        let startTime = NIODeadline.now()
        BackendLoop.eventLoop.flatSubmit { [self] in verify(text, for: request.client, now: now, startTime: startTime) }
            .answerOnCurrentLoop { answer($0.flatMap { $0 }) }
    }

    /// As in RabbitMQ, the permissions come from the token that the client gave to the other backend.
    func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        authenticate(request, on: gateway, answer)
    }

    /// - Parameter now: the wall time at the instant `startTime`.
    private func verify(
        _ text: [UInt8], for client: LoginClient, now: WallTime, startTime: NIODeadline
    ) -> EventLoopFuture<Outcome> {
        do throws(LoginRefusal) {
            let token = try WebToken(parsing: text)
            let name = try options.resourceServer(for: token).options.provider
            let provider = options.provider(named: name).options
            try provider.checkAlgorithm(of: token)
            guard let store = stores[name] else { preconditionFailure("every provider in use has a key store") }
            return store.keys(for: token).map { [options] match -> Outcome in
                let elapsedMilliseconds = UInt64(clamping: (NIODeadline.now() - startTime).nanoseconds / 1_000_000)
                do throws(LoginRefusal) {
                    try provider.verify(token, keys: match.keys, discoveredIssuer: match.issuer)
                    let now = WallTime(milliseconds: now.milliseconds + elapsedMilliseconds)
                    return .success(try options.principal(ofVerified: token, for: client, now: now))
                } catch {
                    return .failure(error)
                }
            }
        } catch {
            return BackendLoop.eventLoop.makeSucceededFuture(.failure(error))
        }
    }
}

extension Credentials {
    fileprivate var hasBearerPrefix: Bool {
        if case .password(_, let password) = self { password.starts(with: "Bearer ey".utf8) } else { false }
    }
}

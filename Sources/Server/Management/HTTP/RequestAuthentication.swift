import Gateway
import GatewayHost
import Hummingbird
import Logging
import NIOCore
import NodeRuntime
import Topology

/// Logs each request in with a password (Basic, RFC 7617) or a token (Bearer, RFC 6750). The user needs one of
/// RabbitMQ's management tags.
struct RequestAuthentication: RouterMiddleware {
    let view: NodeView
    let origins: TrustedOrigins
    let logins: ManagementLogins

    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        try origins.check(request)
        let header = request.headers[.authorization] ?? ""
        let parts = header.split(separator: " ")
        let isBearer = parts.first?.lowercased() == "bearer"
        // A Basic challenge makes a browser ask for a password.
        let scheme = isBearer || !logins.acceptsBasic ? "Bearer" : "Basic"
        let token = isBearer && parts.count == 2 ? Credentials.password(user: "", Array(parts[1].utf8)) : nil
        guard let credentials = token ?? Credentials(httpAuthorization: header) else {
            throw RequestAuthentication.refusal("Login failed", scheme)
        }
        let origin = context.origin(of: request)
        let login = LoginRequest(credentials, from: LoginClient(.http, address: context.host, origin: origin))
        let isTool =
            isTool(credentials) && origin != .forwarded && (origin == .loopback || context.hasArrived(at: context.host))
        guard isBearer || isTool || logins.acceptsBasic else {
            throw RequestAuthentication.refusal("Basic authentication is disabled; use a token", scheme)
        }
        let (principal, record): (Principal, UserRecord?)
        do {
            (principal, record) =
                try await isTool ? (view.read { Self.tool(in: $0.topology) }, nil) : logIn(login)
        } catch let refusal as LoginRefusal {
            context.logger.warning(
                "login refused: \(refusal)",
                metadata: ["peer": "\(context.host)", "user": "\(credentials.user)"])
            let advice = try await view.read { $0.loop?.configuration.logins.advice(onRefusalOf: login) }
            throw RequestAuthentication.error(for: refusal, scheme, advice: advice)
        }
        var context = context
        context.principal = principal
        guard context.principal.mayEnter else { throw RequestAuthentication.refusal("Not management user", scheme) }
        // Authorize virtual hosts now, because routes cannot wait for a login backend. A monitoring user sees all
        // virtual hosts, but may set policies only in those that it may enter.
        let vhost = try? context.part("vhost")
        if vhost != nil || !principal.isMonitorOrAdmin || (principal.isPolicymaker && !principal.isAdministrator) {
            try await view.authorizeVirtualHosts(for: principal, named: vhost)
            // Fail the request, or a list without the unchecked virtual hosts would look complete.
            if principal.hasBackendFailed && (vhost == nil || !principal.isMonitorOrAdmin) {
                throw Refusals.backendUnavailable
            }
        }
        context.confirmPrincipal = { [view] in
            guard let record else { return }
            guard try await view.read({ $0.topology.user(record.name) }) == record else {
                throw RequestAuthentication.refusal("Login failed", scheme)
            }
        }
        do {
            let response = try await next(request, context)
            log(request, "\(response.status.code)", context)
            return response
        } catch {
            // Routes treat a backend failure as a denial. Report it as 503 instead of 401.
            let isBackendFailure = (error as? HTTPError)?.status == .unauthorized && principal.hasBackendFailed
            let answer: any Error = isBackendFailure ? Refusals.backendUnavailable : error
            log(request, RequestAuthentication.status(of: answer), context)
            throw answer
        }
    }

    /// The tool user may enter every virtual host, because the author of a shovel with a local URI needs that.
    private static func tool(in topology: Topology) -> Principal {
        let name = ManagementLogins.toolUser
        let entries = topology.virtualHosts.map {
            Permissions(user: name, vhost: $0.name, configure: "", write: "", read: "")
        }
        return Principal(name: name, tags: ["administrator"], grants: .issued(entries, topics: []))
    }

    private func isTool(_ credentials: Credentials) -> Bool {
        guard let token = logins.toolToken?.utf8,
            case .password(ManagementLogins.toolUser, let givenToken) = credentials
        else { return false }
        // Compare in constant time, so that timing does not reveal how much of a guess is correct.
        return givenToken.count == token.count && zip(givenToken, token).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }

    private static func status(of error: any Error) -> String {
        switch error {
        case let error as HTTPError: "\(error.status.code)"
        case let refusal as Refusal: "\(HTTPError(refusal).status.code)"
        case is NIOTooManyBytesError: "413"
        // A request that timed out may still take effect.
        default: "unknown"
        }
    }

    /// Operations on messages, such as `/api/queues/VHOST/NAME/get`, are logged only at debug level.
    private static let messageActions: Set<Substring> = ["publish", "get", "hold", "image", "restore"]

    /// Writes an audit log line for each request other than GET and HEAD.
    private func log(_ request: Request, _ status: String, _ context: ManagementContext) {
        guard ![.get, .head].contains(request.method) else { return }
        let parts = request.uri.path.split(separator: "/")
        let isMessage =
            parts.count == 5 && RequestAuthentication.messageActions.contains(parts[4])
            || parts.count == 6 && parts[1] == "queues" && parts[4] == "image"
        context.logger.log(
            level: isMessage ? .debug : .info, "\(request.method) \(request.uri.path)",
            metadata: [
                "user": "\(context.principal.name)", "peer": "\(context.host)", "status": "\(status)",
            ])
    }

    /// - Returns: the principal and, for a stored user, its record at the time of the login.
    private func logIn(_ login: LoginRequest) async throws -> (Principal, UserRecord?) {
        try await view.ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            // Refuse before checking the password, or login throttling would reveal a correct guess to a remote client.
            if login.client.origin != .loopback,
                let refusal = loop.configuration.logins.refusal(ofRemote: login.credentials.user, in: broker.topology)
            {
                throw refusal
            }
            loop.authenticate(login) { result in
                switch result {
                case .success(let principal) where principal.grants == .stored:
                    guard let record = broker.topology.user(principal.name) else {
                        return done(.failure(LoginRefusal.unknownUser))
                    }
                    done(.success((principal, record)))
                case .success(let principal): done(.success((principal, nil)))
                case .failure(let refusal) where !broker.isReady && (refusal.isWrongPassword || refusal == .noUsers):
                    // The readiness check gives the same reason without a login.
                    let reason = NotReadyReason(broker).map { "\($0). " } ?? ""
                    let message = "\(reason)The node may not have all users and passwords yet"
                    done(.failure(HTTPError(.serviceUnavailable, message: message)))
                case .failure(let refusal): done(.failure(refusal))
                }
            }
        }
    }

    private static func error(for refusal: LoginRefusal, _ scheme: String, advice: String?) -> HTTPError {
        switch refusal {
        case _ where refusal.isUnavailable: Refusals.backendUnavailable
        case .wrongPassword, .unknownUser, .notLoopback, .builtInPassword, .noUsers, .unavailable, .refused, .byAll:
            self.refusal(advice.map { "Login failed. \($0)" } ?? "Login failed", scheme)
        case .tooManyGuesses(let pause):
            HTTPError(.tooManyRequests, headers: [.retryAfter: "\(pause.seconds)"], message: "\(refusal)")
        }
    }

    private static func refusal(_ reason: String, _ scheme: String) -> HTTPError {
        HTTPError(
            .unauthorized, headers: [.wwwAuthenticate: "\(scheme) realm=\"RabbitMQ Management\""], message: reason)
    }
}

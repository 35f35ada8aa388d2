package import Primitives
import Topology

package struct LoginClient: Hashable, Sendable {
    package var clientProtocol: ClientProtocol
    package var address: String
    package var origin: ClientOrigin
    /// The ID and the virtual host of an MQTT client.
    package var id: String?
    package var vhost: String?

    package init(_ clientProtocol: ClientProtocol, address: String, origin: ClientOrigin) {
        self.clientProtocol = clientProtocol
        self.address = address
        self.origin = origin
    }
}

package struct LoginRequest: Sendable {
    package var credentials: Credentials
    package var client: LoginClient

    package init(_ credentials: Credentials, from client: LoginClient) {
        self.credentials = credentials
        self.client = client
    }
}

/// A backend that checks credentials. Backends are asked in the order of ``LoginOptions/backends``.
package protocol Authenticator: Sendable {
    /// The backend's name in `auth_backends`, for logs.
    var name: String { get }

    /// Checks credentials without blocking the event loop, and within a time limit.
    ///
    /// - Parameter answer: must be called once, on the broker's event loop, either immediately or later.
    func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer)

    /// Returns the tags and permissions of a user whom another backend has authenticated. See `authenticate`.
    func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    )
}

/// Why a login was refused. The description is for the log, not for the client.
package enum LoginRefusal: Error, Hashable, CustomStringConvertible {
    case wrongPassword
    /// A certificate names a user that no backend knows.
    case unknownUser
    /// The user is listed in `loopback_users`, and the client is on another machine.
    case notLoopback
    /// The client is on another machine, and nobody has chosen the password that it knows.
    case builtInPassword
    /// The node has no metadata yet, and therefore no users.
    case noUsers
    /// The password was not checked, because too many wrong ones came before it.
    case tooManyGuesses(Interval)
    /// A backend could not decide, for the given reason.
    case unavailable(String)
    /// The credentials are invalid for another reason than a wrong password, such as an expired token.
    case refused(String)
    indirect case byAll([BackendRefusal])

    package struct BackendRefusal: Hashable, Sendable {
        let backend: String
        let refusal: LoginRefusal
    }

    private var parts: [LoginRefusal] { if case .byAll(let all) = self { all.map(\.refusal) } else { [self] } }

    package var isWrongPassword: Bool { parts.contains(.wrongPassword) }

    /// Whether the login might have succeeded if every backend had answered.
    package var isUnavailable: Bool { parts.contains { if case .unavailable = $0 { true } else { $0 == .noUsers } } }

    package var description: String {
        switch self {
        case .wrongPassword: "wrong user or password"
        case .unknownUser: "no such user"
        case .notLoopback: "user may only connect via loopback and without a proxy; see loopback_users"
        case .builtInPassword:
            "nobody has chosen the password 'guest', so it works only locally; set WARREN_DEFAULT_PASS for a new "
                + "node, or use 'warren user change-password'"
        case .noUsers:
            "the node has not received the cluster's metadata yet, so it has no users; see 'warren check ready'"
        case .tooManyGuesses(let pause): "too many wrong passwords; try again in \(pause.seconds) s"
        case .unavailable(let reason), .refused(let reason): reason
        case .byAll(let all): all.map { "\($0.backend): \($0.refusal)" }.joined(separator: "; ")
        }
    }
}

/// The backend for the users that are stored in the cluster metadata.
package struct InternalAuthenticator: Authenticator {
    package init() {}

    package var name: String { "internal" }

    package func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        guard case .password(let name, let password) = request.credentials else {
            return authorize(request.credentials.user, request, on: gateway, answer)
        }
        let user = gateway.node.topology.authenticate(user: name, password: password)
        answer(user.map { .success(Principal(name: $0.name, tags: $0.tags)) } ?? .failure(.wrongPassword))
    }

    package func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        answer(
            gateway.node.topology.user(user).map { .success(Principal(name: $0.name, tags: $0.tags)) }
                ?? .failure(.unknownUser))
    }
}

extension Interval {
    /// The interval in seconds, rounded up.
    package var seconds: UInt64 { (nanoseconds + 999_999_999) / 1_000_000_000 }
}

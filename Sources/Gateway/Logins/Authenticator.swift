package import Primitives
import Topology

/// A backend that checks credentials. ``LoginOptions/backends`` lists the backends in the order in which
/// they are asked.
package protocol Authenticator: Sendable {
    /// Checks credentials without blocking the event loop.
    ///
    /// - Parameter answer: must be called once, on the broker's event loop, either immediately or later.
    func authenticate(
        _ credentials: Credentials, on broker: BrokerLoop, _ answer: @escaping (Result<Principal, LoginRefusal>) -> Void
    )
}

/// Why a login was refused. The description is for the log, not for the client.
package enum LoginRefusal: Error, Hashable, CustomStringConvertible {
    case wrongPassword
    /// A certificate names a user that no backend knows.
    case unknownUser
    /// The user is listed in `loopback_users`, and the client is on another machine.
    case notLoopback
    /// The node has no metadata yet, and therefore no users.
    case noUsers
    /// The password was not checked, because too many wrong ones came before it.
    case tooManyGuesses(Interval)
    /// A backend could not decide, for the given reason.
    case unavailable(String)

    package var description: String {
        switch self {
        case .wrongPassword: "wrong user or password"
        case .unknownUser: "no such user"
        case .notLoopback: "user may only connect via loopback"
        case .noUsers:
            "the node has not received the cluster's metadata yet, so it has no users; see 'warren check ready'"
        case .tooManyGuesses(let pause): "too many wrong passwords; try again in \(pause.seconds) s"
        case .unavailable(let reason): reason
        }
    }
}

/// The backend for the users that the cluster's metadata store.
package struct InternalAuthenticator: Authenticator {
    package init() {}

    package func authenticate(
        _ credentials: Credentials, on broker: BrokerLoop, _ answer: @escaping (Result<Principal, LoginRefusal>) -> Void
    ) {
        let topology = broker.node.topology
        let (user, refusal): (UserRecord?, LoginRefusal) =
            switch credentials {
            case .password(let name, let password):
                (topology.authenticate(user: name, password: password), .wrongPassword)
            case .certificate(let name): (topology.user(name), .unknownUser)
            }
        answer(user.map { .success(Principal(name: $0.name, tags: $0.tags)) } ?? .failure(refusal))
    }
}

extension Interval {
    /// The interval in seconds, rounded up.
    package var seconds: UInt64 { (nanoseconds + 999_999_999) / 1_000_000_000 }
}

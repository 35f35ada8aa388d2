package import Primitives
import Synchronization
package import Topology

/// Why a password does not let anybody in.
package enum LoginRefusal: Error, Hashable, CustomStringConvertible {
    case wrongPassword
    /// The node has no metadata yet, and so no users.
    case noUsers
    /// Nothing was looked at: too many wrong passwords came before.
    case tooManyGuesses(Interval)

    package var description: String {
        switch self {
        case .wrongPassword: "wrong user or password"
        case .noUsers:
            "the node has not received the cluster's metadata yet, so it has no users; see 'warren check ready'"
        case .tooManyGuesses(let pause): "too many wrong passwords; try again in \(pause.seconds) s"
        }
    }
}

extension Interval {
    /// Rounded up.
    package var seconds: UInt64 { (nanoseconds + 999_999_999) / 1_000_000_000 }
}

extension BrokerLoop {
    /// The user whose password this is, for AMQP and HTTP alike.
    ///
    /// - Parameter host: the address that the attempt comes from.
    package func login(user: String, password: [UInt8], from host: String) throws(LoginRefusal) -> UserRecord {
        guard node.topology.isBootstrapped else { throw .noUsers }
        if let pause = connectionCount.logins.withLock({ $0.pause(user: user, host: host, now: now) }) {
            statistics.churn.loginsFailed += 1
            throw .tooManyGuesses(pause)
        }
        guard let record = node.topology.authenticate(user: user, password: password) else {
            connectionCount.logins.withLock { $0.failed(user: user, host: host, password: password, now: now) }
            statistics.churn.loginsFailed += 1
            throw .wrongPassword
        }
        connectionCount.logins.withLock { $0.succeeded(user: user, host: host) }
        statistics.churn.loginsSucceeded += 1
        return record
    }
}

import Primitives
import Synchronization
import Topology

extension BrokerLoop {
    package typealias LoginAnswer = (Result<Principal, LoginRefusal>) -> Void

    /// Authenticates a client of any protocol, including HTTP. The backends are asked in order until one accepts it.
    ///
    /// - Parameters:
    ///   - host: the client's address, by which wrong passwords are throttled.
    ///   - answer: called once on this event loop, either immediately or later.
    package func authenticate(
        _ credentials: Credentials, from host: String, isLoopback: Bool, _ answer: @escaping LoginAnswer
    ) {
        let conclude: LoginAnswer = { [self] result in
            answer(
                result.flatMap {
                    isLoopback || !configuration.logins.loopbackUsers.contains($0.name)
                        ? .success($0) : .failure(.notLoopback)
                })
        }
        let backends = configuration.logins.backends[...]
        guard case .password(let user, let password) = credentials else { return ask(backends, credentials, conclude) }
        guard node.topology.isBootstrapped else { return answer(.failure(.noUsers)) }
        if let pause = connectionCount.logins.withLock({ $0.pause(user: user, host: host, now: now) }) {
            statistics.churn.loginsFailed += 1
            return answer(.failure(.tooManyGuesses(pause)))
        }
        ask(backends, credentials) { [self] result in
            switch result {
            case .success:
                connectionCount.logins.withLock { $0.succeeded(user: user, host: host) }
                statistics.churn.loginsSucceeded += 1
            case .failure(let refusal):
                if refusal == .wrongPassword {
                    connectionCount.logins.withLock { $0.failed(user: user, host: host, password: password, now: now) }
                }
                statistics.churn.loginsFailed += 1
            }
            conclude(result)
        }
    }

    /// If all backends refuse, a wrong password is reported in preference to other reasons, so that it is throttled.
    private func ask(
        _ backends: ArraySlice<any Authenticator>, _ credentials: Credentials, _ answer: @escaping LoginAnswer
    ) {
        guard let first = backends.first else { return answer(.failure(.unknownUser)) }
        first.authenticate(credentials, on: self) { [self] result in
            guard case .failure(let refusal) = result, backends.count > 1 else { return answer(result) }
            ask(backends.dropFirst(), credentials) { answer($0.mapError { refusal == .wrongPassword ? refusal : $0 }) }
        }
    }
}

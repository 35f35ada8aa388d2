import Synchronization
import Topology

extension GatewayContext {
    package typealias LoginAnswer = (Result<Principal, LoginRefusal>) -> Void
    /// Receives the result of each backend that was asked.
    package typealias LoginObserver = (_ backend: String, Result<Principal, LoginRefusal>) -> Void

    /// Authenticates a client of any protocol, including HTTP. The backends are asked in order until one accepts it.
    /// Wrong passwords are throttled by the client's address.
    ///
    /// - Parameter answer: called once on this event loop, either immediately or later.
    package func authenticate(_ request: LoginRequest, observer: LoginObserver? = nil, _ answer: @escaping LoginAnswer)
    {
        let logins = configuration.logins
        let host = request.client.address
        let backends = (request.client.clientProtocol == .http ? logins.httpBackends : nil) ?? logins.backends
        let chain = BackendChain(backends: backends, request: request, gateway: self, observer: observer)
        let finishLogin: LoginAnswer = { [self] result in
            let finalResult: Result<Principal, LoginRefusal> = result.flatMap {
                guard request.client.origin != .loopback, let refusal = logins.refusal(ofRemote: $0, in: node.topology)
                else { return .success($0) }
                return .failure(refusal)
            }
            let isAccepted = (try? finalResult.get()) != nil
            connectionCount.loginAttempts.count(request.client.clientProtocol, isAccepted: isAccepted)
            answer(finalResult)
        }
        guard case .password(let user, let password) = request.credentials else {
            return chain.authenticateInOrder(finishLogin)
        }
        guard node.topology.isBootstrapped else { return answer(.failure(.noUsers)) }
        if logins.refusal(ofRemote: user, in: node.topology) == nil,
            logins.isRefusedForBuiltInPassword(request, in: node.topology)
        {
            return finishLogin(.failure(.builtInPassword))
        }
        // Clients with tokens often share a user name, so a few expired tokens would lock the others out.
        let isThrottled = !request.credentials.isToken
        if isThrottled, let pause = connectionCount.logins.withLock({ $0.pause(user: user, host: host, now: now) }) {
            return finishLogin(.failure(.tooManyGuesses(pause)))
        }
        chain.authenticateInOrder { [self] result in
            switch result {
            case .success:
                if isThrottled { connectionCount.logins.withLock { $0.succeeded(user: user, host: host) } }
            case .failure(let refusal):
                if isThrottled && refusal.isWrongPassword {
                    connectionCount.logins.withLock { $0.failed(user: user, host: host, password: password, now: now) }
                }
            }
            finishLogin(result)
        }
    }
}

private struct BackendChain {
    let backends: [any Authenticator]
    let request: LoginRequest
    let gateway: GatewayContext
    let observer: GatewayContext.LoginObserver?

    /// - Parameter earlierRefusals: the refusals of the backends that were asked already.
    func authenticateInOrder(
        after earlierRefusals: [LoginRefusal.BackendRefusal] = [], _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        guard let backend = backends.dropFirst(earlierRefusals.count).first else {
            return answer(.failure(.byAll(earlierRefusals)))
        }
        backend.authenticate(request, on: gateway) { result in
            observer?(backend.name, result)
            let isOnlyInternal = backends.count == 1 && backend is InternalAuthenticator
            guard case .failure(let refusal) = result, !isOnlyInternal else { return answer(result) }
            authenticateInOrder(after: earlierRefusals + [.init(backend: backend.name, refusal: refusal)], answer)
        }
    }
}

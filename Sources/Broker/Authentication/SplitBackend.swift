import Gateway

/// Checks credentials with one backend, and takes the user's permissions from another (`authn` and `authz`).
struct SplitBackend: Authenticator {
    let authentication: any Authenticator
    let authorization: any Authenticator

    var name: String { "\(authentication.name)+\(authorization.name)" }

    func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        authentication.authenticate(request, on: gateway) { result in
            guard case .success(let authenticated) = result else { return answer(result) }
            authorization.authorize(authenticated.name, request, on: gateway) { result in
                switch result {
                case .success(var principal):
                    // As in RabbitMQ, the user has the tags of both backends.
                    principal.name = authenticated.name
                    principal.tags = authenticated.tags + principal.tags.filter { !authenticated.tags.contains($0) }
                    principal.expiry = [authenticated.expiry, principal.expiry].compactMap(\.self).min()
                    answer(.success(principal))
                case .failure(.unavailable(let reason)):
                    answer(.failure(.unavailable("\(authorization.name): \(reason)")))
                case .failure(let refusal):
                    answer(.failure(.refused("the credentials are right, but \(authorization.name) says: \(refusal)")))
                }
            }
        }
    }

    func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        authorization.authorize(user, request, on: gateway, answer)
    }
}

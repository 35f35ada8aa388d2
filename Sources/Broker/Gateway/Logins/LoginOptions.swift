package import Topology

package struct LoginOptions: Sendable {
    /// The backends that check credentials, in the order in which they are asked.
    package var backends: [any Authenticator] = [InternalAuthenticator()]
    /// The backends for the HTTP API, if they differ.
    package var httpBackends: [any Authenticator]?
    /// The SASL mechanisms that are offered. `external` is offered only over TLS.
    package var mechanisms: Set<AuthenticationMechanism> = [.plain, .amqplain]
    /// The part of a client's certificate that is the user's name.
    package var certificateName = CertificateLogin.distinguishedName
    package var loopbackUsers: Set<String> = ["guest"]
    /// The users who have the built-in password unless somebody has changed it. It admits only local clients.
    package var builtInUsers: Set<String> = ["guest"]
    /// Whether an address counts as local for the built-in password, although it is not a loopback address.
    package var isNeighbour: @Sendable (_ address: String) -> Bool = { _ in false }
    package var configuredUser: String?
    /// Whether `guest` gets `loopbackTag`, however it is created.
    package var limitsNewGuest = false
    /// A tag that restricts a stored user to loopback, unless it is the `configuredUser`. It marks a default `guest`.
    package static let loopbackTag = "warren-loopback-only"
    /// The frame size that protocols must accept before a login, if a backend's credentials can be large.
    package var frameSize: UInt32 = 0

    package static let builtInPassword = "guest"

    /// Whether the user exists, and could have this login accepted only from the node's own machine.
    package func isOnlyLocal(user: String, password: String, in topology: Topology) -> Bool {
        topology.user(user) != nil && refusal(ofRemote: user, in: topology) != nil
            || password == Self.builtInPassword && hasBuiltInPassword(user, in: topology)
    }

    private func hasBuiltInPassword(_ user: String, in topology: Topology) -> Bool {
        builtInUsers.contains(user)
            && topology.authenticate(user: user, password: Array(Self.builtInPassword.utf8)) != nil
    }

    func isRefusedForBuiltInPassword(_ request: LoginRequest, in topology: Topology) -> Bool {
        offersBuiltInPasswordFromAfar(request) && hasBuiltInPassword(request.credentials.user, in: topology)
    }

    /// What a refused client may be told. It depends only on the request, so that it confirms no guess.
    package func advice(onRefusalOf request: LoginRequest) -> String? {
        guard offersBuiltInPasswordFromAfar(request) else { return nil }
        return "The default password works only locally. Add a user, or start a new node with WARREN_DEFAULT_USER "
            + "and WARREN_DEFAULT_PASS."
    }

    private func offersBuiltInPasswordFromAfar(_ request: LoginRequest) -> Bool {
        guard case .password(_, let password) = request.credentials, password.elementsEqual(Self.builtInPassword.utf8)
        else { return false }
        return switch request.client.origin {
        case .loopback: false
        case .network(let proxy): !isNeighbour(request.client.address) || proxy.map(isNeighbour) == false
        case .forwarded: true
        }
    }

    /// Why the user cannot connect from another machine; nil if it can.
    func refusal(ofRemote principal: Principal, in topology: Topology) -> LoginRefusal? {
        let name = principal.name
        // Directory servers such as LDAP ignore case, so another spelling must not bypass the restriction.
        let isLoopbackUser =
            principal.authorization != nil && loopbackUsers.contains { $0.lowercased() == name.lowercased() }
        return isLoopbackUser ? .notLoopback : refusal(ofRemote: name, in: topology)
    }

    package func refusal(ofRemote name: String, in topology: Topology) -> LoginRefusal? {
        if loopbackUsers.contains(name) { return .notLoopback }
        guard name != configuredUser, topology.user(name)?.tags.contains(LoginOptions.loopbackTag) == true else {
            return nil
        }
        return .refused("user may only connect via loopback; to admit it, set default_user = \(name)")
    }
}

/// The SASL mechanisms of `auth_mechanisms`.
package enum AuthenticationMechanism: String, CaseIterable, Comparable, Sendable {
    case plain = "PLAIN"
    case amqplain = "AMQPLAIN"
    /// Uses the certificate of a TLS connection.
    case external = "EXTERNAL"

    /// The order in which mechanisms are offered.
    package static func < (a: AuthenticationMechanism, b: AuthenticationMechanism) -> Bool {
        allCases.firstIndex(of: a) ?? 0 < allCases.firstIndex(of: b) ?? 0
    }
}

/// The values of `ssl_cert_login_from`.
package enum CertificateLogin: String, CaseIterable, Sendable {
    case distinguishedName = "distinguished_name"
    case commonName = "common_name"
}

import Logging
import Topology

// Login, opening a virtual host, and opening channels.
extension GatewayConnection {
    /// The credentials in the HTTP request that opened the connection's WebSocket.
    package var httpCredentials: Credentials? { httpAuthorization.flatMap { Credentials(httpAuthorization: $0) } }

    /// Whether the transport supplies the principal, so that any login succeeds, as for a shovel's local end.
    package var isPreauthenticated: Bool { output.transport.principal != nil }

    /// Authenticates the client.
    ///
    /// - Parameters:
    ///   - vhost: for a backend, if the client has named its virtual host and has a client ID.
    ///   - done: called once, immediately or later, unless the connection closes first. The text of a refusal is in the
    ///     log, and is not for the client unless the refusal is temporary.
    package func logIn(_ credentials: Credentials, vhost: String? = nil, _ done: @escaping (Refusal?) -> Void) {
        guard !logInByTransport() else { return done(nil) }
        gateway.authenticate(request(credentials, vhost: vhost)) { [self] result in
            guard phase == .handshake else { return }
            switch result {
            case .success(let principal):
                self.principal = principal
                announceLogin(of: user)
                done(nil)
            case .failure(let error):
                let loginRefusal = refusal(credentials.user, error.description)
                done(error.isUnavailable ? .backendUnavailable("the login") : loginRefusal)
            }
        }
    }

    /// Authenticates the client as the user that its TLS certificate names. `done` is called as for `logIn`.
    package func logInByCertificate(_ done: @escaping (Refusal?) -> Void) {
        guard !logInByTransport() else { return done(nil) }
        guard let subject = certificateSubject else {
            return done(refusal("", "connection peer presented no TLS (x.509) certificate"))
        }
        let name: String? =
            switch gateway.configuration.logins.certificateName {
            case .commonName: subject.commonName
            case .distinguishedName: subject.distinguishedName
            }
        guard let name else { return done(refusal("", "the certificate's subject does not contain a user name")) }
        logIn(.certificate(user: name), done)
    }

    /// What the client may be told if these credentials are refused, with a leading space; usually nothing.
    package func advice(onRefusalOf credentials: Credentials) -> String {
        gateway.configuration.logins.advice(onRefusalOf: request(credentials, vhost: nil)).map { " " + $0 } ?? ""
    }

    private func request(_ credentials: Credentials, vhost: String?) -> LoginRequest {
        var client = LoginClient(clientProtocol, address: endpoints.peerHost, origin: endpoints.origin)
        if let clientID {
            client.id = clientID.text
            client.vhost = vhost
        }
        return LoginRequest(credentials, from: client)
    }

    private func logInByTransport() -> Bool {
        guard let transportPrincipal = output.transport.principal else { return false }
        principal = transportPrincipal
        return true
    }

    /// Reauthenticates an open connection with a new secret, which must belong to the same user.
    /// Credentials that do not expire have nothing to renew, so the secret is then ignored, as in RabbitMQ.
    package func renewCredentials(secret: [UInt8], _ done: @escaping (Refusal?) -> Void) {
        let renew = { [self] (renewedPrincipal: Principal) in
            do throws(Refusal) { try checkAccess(of: renewedPrincipal, to: vhost) } catch { return done(error) }
            principal = renewedPrincipal
            for channel in channelsInOrder { channel.publisher.router.forgetRoutes() }
            permissionsChanged()
            wake()
            if isOpen { done(nil) }
        }
        guard principal.expiry != nil else { return renew(principal) }
        let credentials = Credentials.password(user: user, secret)
        gateway.authenticate(request(credentials, vhost: vhost)) { [self] result in
            guard isOpen else { return }
            switch result {
            case .success(let renewedPrincipal) where renewedPrincipal.name.hasSameBytes(as: user):
                return whenDecided(renewedPrincipal, entering: vhost) { [self] in if isOpen { renew(renewedPrincipal) }
                }
            case .success: _ = refusal(user, "the new secret belongs to another user")
            case .failure(let error): _ = refusal(user, error.description)
            }
            done(.notAllowed("the new secret was refused for user '\(user)'"))
        }
    }

    private func refusal(_ user: String, _ reason: String) -> Refusal {
        gateway.logger.warning(
            "login refused: \(reason)", metadata: ["connection": "\(endpoints.name)", "user": "\(user)"])
        announceLogin(of: user, problem: reason)
        return .forbidden(reason)
    }

    /// Opens the connection for a principal that the HTTP API has authenticated.
    package func open(_ vhost: String, as principal: Principal) throws(Refusal) {
        if principal.grants == .stored && gateway.node.topology.user(principal.name) == nil {
            throw refusal(principal.name, "no such user")
        }
        self.principal = principal
        try open(vhost)
    }

    /// Calls `done`, now or later, when `open` can decide whether the user may enter a virtual host. It is not called
    /// if the connection closes first.
    package func prepareToOpen(_ vhost: String, _ done: @escaping () -> Void) {
        whenDecided(principal, entering: vhost) { [self] in if phase == .handshake { done() } }
    }

    private func whenDecided(_ principal: Principal, entering vhost: String, _ done: @escaping () -> Void) {
        let topology = gateway.node.topology
        guard topology.virtualHost(vhost) != nil else { return done() }
        Access(gateway, principal, vhost: vhost).whenDecided({ _ = principal.mayEnter(vhost, topology) }, done)
    }

    /// Lets the authenticated user enter a virtual host.
    ///
    /// - Throws: if the virtual host does not exist, the user may not enter it, or a connection limit is reached.
    package func open(_ name: String) throws(Refusal) {
        guard phase == .handshake else { throw .notAllowed("the connection is already open") }
        guard !isRefusedInMinority else { throw .unavailable(GatewayConnection.minorityReason) }
        guard !gateway.isOverConnectionLimit else {
            throw .notAllowed(
                "connection refused: node connection limit (\(gateway.configuration.connectionLimit)) is reached")
        }
        guard gateway.node.topology.virtualHost(name) != nil else { throw .notAllowed("vhost \(name) not found") }
        try checkAccess(of: principal, to: name)
        try gateway.limiter.admit(user, to: name)
        vhost = name
        phase = .open
        announce("connection.created")
        log("connection open")
    }

    private func checkAccess(of principal: Principal, to name: String) throws(Refusal) {
        guard !principal.mayEnter(name, gateway.node.topology) else { return }
        let accessRequest = PermissionRequest.virtualHost(name)
        guard principal.authorization?.decision(on: accessRequest, now: nil) != .unavailable else {
            throw .backendUnavailable(accessRequest.description)
        }
        throw .notAllowed("access to vhost '\(name)' refused for user '\(principal.name)'")
    }

    /// - Parameter number: the channel's number, as the client knows it.
    /// - Throws: if the connection is not open, or the user's channel limit is reached.
    package func openChannel(number: UInt16 = 1) throws(Refusal) -> GatewayChannel {
        guard isOpen else { throw .notAllowed("the connection is not open") }
        try gateway.limiter.admitChannel(of: user)
        let channel = GatewayChannel(self, number: number)
        gateway.register(channel)
        return channel
    }
}

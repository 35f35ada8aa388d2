import Logging
import Primitives
import Topology

// From a socket to a user in a virtual host.
extension GatewayConnection {
    /// - Throws: with the reason, which is in the log and not for the client.
    package func logIn(_ name: String, password: [UInt8]) throws(Refusal) {
        let record: UserRecord
        do {
            record = try broker.login(user: name, password: password, from: endpoints.peerHost)
        } catch {
            throw refusal(name, error.description)
        }
        try welcome(record)
    }

    /// The certificate was verified with the handshake of TLS: what is left to find is its user.
    ///
    /// - Throws: as for a password.
    package func logIn(by subject: CertificateSubject?) throws(Refusal) {
        guard let subject else { throw refusal("", "connection peer presented no TLS (x.509) certificate") }
        let found: String? =
            switch broker.configuration.certificateLogin {
            case .commonName: subject.commonName
            case .distinguishedName: subject.distinguishedName
            }
        guard let name = found else { throw refusal("", "the certificate's subject does not contain a user name") }
        guard let record = broker.node.topology.user(name) else { throw refusal(name, "no such user") }
        try welcome(record)
    }

    private func welcome(_ record: UserRecord) throws(Refusal) {
        guard endpoints.isLoopback || !broker.configuration.loopbackUsers.contains(record.name) else {
            throw refusal(record.name, "user may only connect via loopback")
        }
        user = record.name
        announceLogin(of: user)
    }

    private func refusal(_ user: String, _ reason: String) -> Refusal {
        broker.logger.warning(
            "login refused: \(reason)", metadata: ["connection": "\(endpoints.name)", "user": "\(user)"])
        announceLogin(of: user, problem: reason)
        return .forbidden(reason)
    }

    /// Opens the connection for an operator who has proved himself over HTTP.
    package func open(_ vhost: String, as name: String) throws(Refusal) {
        guard let record = broker.node.topology.user(name) else { throw refusal(name, "no such user") }
        user = record.name
        isOperators = true
        try open(vhost)
    }

    /// Lets the user who has logged in into a virtual host.
    ///
    /// - Throws: when there is none, he may not enter, or node, user or virtual host have all their connections.
    package func open(_ name: String) throws(Refusal) {
        guard !isOpen else { throw .notAllowed("the connection is already open") }
        guard !broker.isOverConnectionLimit else {
            throw .notAllowed(
                "connection refused: node connection limit (\(broker.configuration.connectionLimit)) is reached")
        }
        guard broker.node.topology.virtualHost(name) != nil else { throw .notAllowed("vhost \(name) not found") }
        try checkAccess(to: name)
        try broker.admit(user, to: name)
        vhost = name
        isOpen = true
        announce("connection.created")
        log("connection open")
    }

    package func checkAccess(to name: String) throws(Refusal) {
        guard broker.node.topology.permissions(user: user, vhost: name) == nil else { return }
        throw .notAllowed("access to vhost '\(name)' refused for user '\(user)'")
    }

    /// - Parameter number: as the client knows it.
    /// - Throws: when the connection is not open, or the user has as many channels as may be.
    package func openChannel(number: UInt16 = 1) throws(Refusal) -> GatewayChannel {
        guard isOpen else { throw .notAllowed("the connection is not open") }
        try broker.admitChannel(of: user)
        let channel = GatewayChannel(self, number: number)
        broker.register(channel)
        return channel
    }
}

import Gateway
import Logging
import MQTT
import MQTTStore
import Primitives
import Topology

/// Executes a CONNECT packet: it logs the client in, claims its identifier in the cluster, finds or discards its
/// session, and sends the CONNACK packet.
final class Handshake {
    private var request: Connect
    private let connection: MQTTConnection
    private let gatewayConnection: GatewayConnection
    private let options: MQTTOptions
    private let isIDAssigned: Bool
    private let requestedExpiry: UInt32
    /// Whether the store is known to have a session of the same user for the client identifier.
    private var ownsStoredSession = false

    init(_ request: Connect, _ connection: MQTTConnection) {
        self.request = request
        self.connection = connection
        gatewayConnection = connection.gatewayConnection
        options = gatewayConnection.gateway.configuration.mqtt
        isIDAssigned = request.clientID.isEmpty
        requestedExpiry = request.sessionExpiry
    }

    private var topology: Topology { gatewayConnection.gateway.node.topology }

    func start() throws(MQTTError) {
        if let method = request.authenticationMethod {
            throw MQTTError(.badAuthenticationMethod, "the authentication method '\(method)' is not supported")
        }
        if isIDAssigned {
            guard request.version == .v5 || (request.version == .v311 && request.cleanStart) else {
                throw MQTTError(.invalidClientID, "the client identifier is empty")
            }
            request.clientID = gatewayConnection.gateway.uniqueName("auto-")
        }
        request.sessionExpiry = min(request.sessionExpiry, options.maxSessionExpiry)
        gatewayConnection.clientID = ClientIdentifier(request.clientID)
        try logIn()
    }

    // MARK: Logging in

    private func logIn() throws(MQTTError) {
        let subject = gatewayConnection.certificateSubject
        if options.takesClientIDFromCertificate, let subject,
            !subject.distinguishedName.hasSameBytes(as: request.clientID)
        {
            throw MQTTError(.invalidClientID, "the client identifier is not the subject of the client's certificate")
        }
        // The first of these chooses the virtual host: `VHOST:USER`, the certificate, the port, `mqtt.vhost`.
        let vhostOfPort = mappedVirtualHost("mqtt_port_to_vhost_mapping", String(gatewayConnection.endpoints.port))
        if options.logsInByCertificate, request.user == nil, let subject {
            let vhost = mappedVirtualHost("mqtt_default_vhosts", subject.distinguishedName) ?? vhostOfPort
            gatewayConnection.mechanism = "EXTERNAL"
            connection.begin(limit: options.loginTimeout)
            return gatewayConnection.logInByCertificate { [self] in loggedIn($0, vhost: vhost) }
        }
        var user = options.anonymousUser ?? ""
        var password = Array(options.anonymousPassword.utf8)
        var vhost = vhostOfPort
        if let name = request.user, !name.isEmpty || request.password?.isEmpty == false {
            (user, password) = (name, request.password ?? [])
            if let colon = name.utf8.lastIndex(of: UInt8(ascii: ":")) {
                vhost = String(decoding: name.utf8[..<colon], as: UTF8.self)
                user = String(decoding: name.utf8[colon...].dropFirst(), as: UTF8.self)
            }
        } else if let secret = request.password, !secret.isEmpty {
            // A token needs no user name.
            (user, password) = ("", secret)
        } else if !options.allowsAnonymous || options.anonymousUser == nil {
            throw MQTTError(.badCredentials, "the client has sent no user name, and anonymous logins are turned off")
        }
        gatewayConnection.mechanism = request.user == nil && request.password == nil ? "ANONYMOUS" : "PLAIN"
        connection.begin(limit: options.loginTimeout)
        gatewayConnection.logIn(.password(user: user, password), vhost: vhost ?? options.defaultVirtualHost) { [self] in
            loggedIn($0, vhost: vhost)
        }
    }

    private func mappedVirtualHost(_ parameter: String, _ name: String) -> String? {
        guard case .table(let table)? = topology.parameter(parameter)?.value, case .string(let vhost)? = table[name]
        else {
            return nil
        }
        return vhost
    }

    private func loggedIn(_ refusal: Refusal?, vhost: String?) {
        if let refusal {
            return connection.close(
                with: refusal.isUnavailable ? .serverUnavailable : .badCredentials, publishesWill: false)
        }
        let vhost = vhost ?? options.defaultVirtualHost
        gatewayConnection.prepareToOpen(vhost) { [self] in
            do throws(MQTTError) { try open(vhost) } catch { connection.fail(error) }
        }
    }

    private func open(_ vhost: String) throws(MQTTError) {
        guard let router = gatewayConnection.gateway.bridge as? MQTTRouter else {
            throw MQTTError(.serverUnavailable, "this node does not serve MQTT")
        }
        guard router.hasMajority else {
            throw MQTTError(.serverUnavailable, "this node cannot reach a majority of the cluster")
        }
        do {
            try gatewayConnection.open(vhost)
        } catch {
            guard !error.isUnavailable else { throw MQTTError(.serverUnavailable, error.text) }
            guard topology.virtualHost(vhost) != nil else { throw MQTTError(.badCredentials, error.text) }
            let mayEnter = gatewayConnection.principal.mayEnter(vhost, topology)
            throw MQTTError(mayEnter ? .quotaExceeded : .notAuthorized, error.text)
        }
        let host = router.host(Bytes(vhost))
        if let will = request.will?.message {
            guard !will.withTopic(Topic.isReserved) else {
                throw MQTTError(.notAuthorized, "the will topic is reserved")
            }
            if will.retain && !options.retainsMessages { request.will?.message = will.withoutRetain }
        }
        guard !host.store.isCongested || host.store.isAttached else {
            throw MQTTError(.serverUnavailable, "the MQTT store has no leader")
        }
        let session = MQTTSession(request, connection, in: host)
        // The permissions for the will are checked now, while the client can still be refused.
        require({ () throws(Refusal) in try session.checkWill() }, then: { [self] in checkOwner(for: session) })
    }

    /// Continues if the checks pass, which may have to wait for the user's login backend.
    private func require(_ checks: @escaping () throws(Refusal) -> Void, then next: @escaping () -> Void) {
        gatewayConnection.access.whenDecided({ try? checks() }) { [connection] in
            guard !connection.isClosed else { return }
            do throws(Refusal) { try checks() } catch { return connection.fail(MQTTError(error)) }
            next()
        }
    }

    private func checkOwner(for session: MQTTSession) {
        guard !isIDAssigned && !session.mayReadEverything else { return claim(session) }
        var selection = SessionSelection()
        selection.prefix = session.clientID
        selection.isExact = true
        session.host.store.ask(.sessions(selection)) { [self] answer in
            guard !connection.isClosed else { return }
            guard case .sessions(let found, _) = answer, let storedSession = found.first else { return claim(session) }
            ownsStoredSession = !storedSession.user.isEmpty && storedSession.user == Bytes(gatewayConnection.user)
            // An earlier connection may have ended before it had discarded the messages of a revoked subscription.
            session.checksBacklog = !request.cleanStart && storedSession.queued > 0
            session.hasForeignBacklog = session.checksBacklog && !ownsStoredSession
            require(
                { [self] () throws(Refusal) in try checkTakeover(storedSession, for: session) },
                then: { [self] in claim(session) })
        }
    }

    /// Checks, before anything changes, that a user may discard or resume the session of another user.
    private func checkTakeover(_ storedSession: SessionSummary, for session: MQTTSession) throws(Refusal) {
        guard !ownsStoredSession, storedSession.queued > 0 || !storedSession.subscriptions.isEmpty else { return }
        try gatewayConnection.access.check(
            request.cleanStart ? .configure : .read, queue: session.queueName(for: .atLeastOnce))
        if !request.cleanStart { try session.checkPermissions(for: storedSession.subscriptions) }
    }

    private func claim(_ session: MQTTSession) {
        connection.session = session
        session.host.claim(session)
        session.host.router.mesh.afterBarrier { [self] in findSession(session) }
    }

    // MARK: The session

    /// Finds the stored session. A clean session without a will only checks for an older one, which needs no log entry.
    private func findSession(_ session: MQTTSession) {
        guard !connection.isClosed else { return }
        guard request.sessionExpiry == 0 && request.will == nil else { return openStoredSession(session) }
        guard !isIDAssigned else { return accept(session, isPresent: false) }
        let store = session.host.store
        store.ask(.hasSession(clientID: session.clientID)) { [self] answer in
            guard !connection.isClosed else { return }
            guard answer == .hasSession(true) else { return accept(session, isPresent: false) }
            guard request.cleanStart else { return openStoredSession(session) }
            store.submit(.discard(clientID: session.clientID, stamp: session.stamp)) { [self] outcome in
                if case .superseded = outcome {
                    session.refusedByStore(outcome)
                } else {
                    acceptAfterWills(session, isPresent: false)
                }
            }
        }
    }

    private func openStoredSession(_ session: MQTTSession) {
        // Decide this late, so that the former default limit is not stored after the upgrade that lifts it.
        request.sessionExpiry = min(request.sessionExpiry, session.host.maxSessionExpiry)
        session.openInStore(request) { [self] isPresent in
            guard isPresent && !session.subscriptions.isEmpty else {
                return acceptAfterWills(session, isPresent: isPresent)
            }
            checkSubscriptions(of: session) { [self] in
                session.host.router.mesh.afterBarrier { [self] in acceptAfterWills(session, isPresent: true) }
            }
        }
    }

    /// No message is delivered before the subscriptions of the stored session are known to be allowed.
    private func checkSubscriptions(of session: MQTTSession, then next: @escaping () -> Void) {
        guard !ownsStoredSession else { return RevokedSubscriptions(session).remove(then: next) }
        require({ () throws(Refusal) in try session.checkAllPermissions() }, then: next)
    }

    /// The client's first message must not overtake the will of its previous connection.
    private func acceptAfterWills(_ session: MQTTSession, isPresent: Bool) {
        guard !isIDAssigned else { return accept(session, isPresent: isPresent) }
        session.host.wills.admit(session) { [self] in accept(session, isPresent: isPresent) }
    }

    private func accept(_ session: MQTTSession, isPresent: Bool) {
        guard !connection.isClosed else { return }
        let configuration = gatewayConnection.gateway.configuration
        let packetLimit = min(options.maxPacketSize, configuration.maxMessageSize, Packet.maxRemainingLength)
        var keepAlive = request.keepAlive
        // Only MQTT 5.0 can tell a client to use another value.
        if request.version == .v5, options.maxKeepAlive != 0, keepAlive == 0 || keepAlive > options.maxKeepAlive {
            keepAlive = options.maxKeepAlive
        }
        var connack = ByteWriter()
        connack.writeConnack(.success, isSessionPresent: isPresent, request.version) { properties in
            if request.sessionExpiry != requestedExpiry { properties.write(.sessionExpiry, request.sessionExpiry) }
            if isIDAssigned { properties.write(.assignedClientID, session.clientID) }
            if keepAlive != request.keepAlive { properties.write(.serverKeepAlive, UInt32(keepAlive)) }
            properties.write(.receiveMaximum, UInt32(options.receiveMaximum))
            properties.write(.topicAliasMaximum, UInt32(options.topicAliasMaximum))
            properties.write(.maximumPacketSize, UInt32(packetLimit))
            if !options.retainsMessages { properties.write(.retainAvailable, 0) }
        }
        guard connack.count <= session.receiver.maximumPacketSize else {
            gatewayConnection.log(
                "connection refused: the client's Maximum Packet Size allows no CONNACK packet", level: .warning)
            return connection.close(publishesWill: false)
        }
        let packet = connack.take()
        connection.reply { $0.write(packet) }
        connection.packetLimit = packetLimit
        connection.keepAlive = keepAlive
        connection.userProperties = request.userProperties
        connection.accepted()
        session.resumeDeliveries()
        connection.finish()
    }
}

extension MQTTError {
    init(_ refusal: Refusal) {
        switch refusal {
        case .forbidden, .reserved: self.init(.notAuthorized, refusal.text)
        default: self.init(.unspecifiedError, refusal.text)
        }
    }
}

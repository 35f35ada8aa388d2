import AMQP
import Gateway
import Primitives
import Topology

/// The checks between `connection.start` and `connection.open` that `Handshake` leaves to its caller.
extension ClientConnection {
    func handleHandshake(_ method: Method) throws(AMQPError) {
        if case .connectionClose = method { return confirmClose() }
        switch try handshake.receive(method) {
        case .authenticate(let credentials):
            logIn({ gatewayConnection.logIn(credentials, $0) }, with: credentials)
        case .authenticateByCertificate: logIn(gatewayConnection.logInByCertificate)
        case .tuned(let tuned):
            tuning = tuned
            parser.maximumFrameSize = tuned.frameMax
            guard tuned.heartbeat > 0 else { return }
            gatewayConnection.deadlines.heartbeatAfter = .milliseconds(UInt64(tuned.heartbeat) * 500)
            gatewayConnection.deadlines.silenceLimit = .seconds(UInt64(tuned.heartbeat) * 2)
        case .open(let vhost): gatewayConnection.prepareToOpen(vhost) { [self] in open(vhost) }
        }
    }

    private func open(_ vhost: String) {
        do { try gatewayConnection.open(vhost) } catch { return fail(AMQPError(error, method: ConnectionOpen.id)) }
        stage = .open
        send(
            .connectionOpenOk(ConnectionOpenOk(knownHosts: capabilities.links ? LinkFrame.capability : "")), channel: 0)
        if gatewayConnection.isInMinority { gatewayConnection.announceMinority() }
    }

    private func logIn(_ attempt: (@escaping (Refusal?) -> Void) -> Void, with credentials: Credentials? = nil) {
        gatewayConnection.mechanism = handshake.mechanism
        gatewayConnection.clientProperties = handshake.clientProperties
        attempt { [self] refusal in
            guard let refusal else { return send(.connectionTune(handshake.authenticated()), channel: 0) }
            if refusal.isUnavailable { return fail(AMQPError(.internalError, refusal.text, scope: .connection)) }
            let advice = credentials.map(gatewayConnection.advice) ?? ""
            fail(
                AMQPError(
                    .accessRefused,
                    "Login was refused using authentication mechanism \(handshake.mechanism). "
                        + "For details see the broker logfile.\(advice)", scope: .connection))
        }
    }

    func updateSecret(_ update: ConnectionUpdateSecret) {
        gatewayConnection.renewCredentials(secret: update.newSecret.toArray()) { [self] refusal in
            if let refusal { return fail(AMQPError(refusal, method: ConnectionUpdateSecret.id)) }
            send(.connectionUpdateSecretOk(ConnectionUpdateSecretOk()), channel: 0)
        }
    }
}

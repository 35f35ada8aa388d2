import AMQP
import Gateway
import Logging
import Primitives
import Topology

/// From `connection.start` to `connection.open`: what the handshake machine leaves to be checked.
extension ClientConnection {
    func takeHandshake(_ method: Method) throws(AMQPError) {
        if case .connectionClose = method { return confirmClose() }
        switch try handshake.receive(method) {
        case .authenticate(let name, let password):
            try logIn { () throws(Refusal) in try gateway.logIn(name, password: password) }
        case .authenticateByCertificate:
            try logIn { () throws(Refusal) in try gateway.logIn(by: transport.certificateSubject) }
        case .tuned(let tuned):
            tuning = tuned
            parser.maximumFrameSize = tuned.frameMax
        case .open(let vhost):
            try asking(for: ConnectionOpen.id) { () throws(Refusal) in try gateway.open(vhost) }
            stage = .open
            send(.connectionOpenOk(ConnectionOpenOk()), channel: 0)
        }
    }

    private func logIn(_ attempt: () throws(Refusal) -> Void) throws(AMQPError) {
        gateway.mechanism = handshake.mechanism
        gateway.clientProperties = handshake.clientProperties
        do {
            try attempt()
        } catch {
            throw AMQPError(
                .accessRefused,
                "Login was refused using authentication mechanism \(handshake.mechanism). "
                    + "For details see the broker logfile.", scope: .connection)
        }
        send(.connectionTune(handshake.authenticated()), channel: 0)
    }

    /// The client has renewed its credentials. Users are known by their names here: what counts is what they may do
    /// now.
    func updateSecret() throws(AMQPError) {
        try asking(for: ConnectionUpdateSecret.id) { () throws(Refusal) in try gateway.checkAccess(to: gateway.vhost) }
        permissionsChanged()
        send(.connectionUpdateSecretOk(ConnectionUpdateSecretOk()), channel: 0)
    }
}

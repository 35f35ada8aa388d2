import AMQP
import Gateway
import Logging
import Primitives
import StreamProtocol

/// Executes the frames from PeerProperties to Open, and later renewals of the client's credentials.
final class StreamHandshake {
    private enum Step { case properties, login, tune, open, done }

    /// The room for a frame's other fields when its size is limited only by the largest message.
    private static let frameOverhead = 64 << 10

    private let connection: StreamConnection
    private let gatewayConnection: GatewayConnection
    private var step = Step.properties
    private var frameLimit = 0
    private(set) var heartbeatSeconds: UInt32 = 0

    init(_ connection: StreamConnection) {
        self.connection = connection
        gatewayConnection = connection.gatewayConnection
    }

    private var configuration: BrokerConfiguration { gatewayConnection.gateway.configuration }

    private var mechanisms: [AuthenticationMechanism] {
        var offered = configuration.logins.mechanisms
        if configuration.stream.logsInByCertificate { offered.insert(.external) }
        if !gatewayConnection.endpoints.isEncrypted { offered.remove(.external) }
        return offered.sorted()
    }

    /// - Returns: false if the frame is not the handshake's next one.
    func execute(_ frame: StreamClientFrame) -> Bool {
        switch (step, frame) {
        case (.properties, .request(let correlation, .peerProperties(let properties))):
            gatewayConnection.clientProperties = FieldTable(
                properties.map { FieldTable.Field($0.key, .string($0.value)) })
            step = .login
            respond(.peerProperties, correlation, .properties(serverProperties))
        case (.login, .request(let correlation, .saslHandshake)), (.done, .request(let correlation, .saslHandshake)):
            respond(.saslHandshake, correlation, .names(mechanisms.map(\.rawValue)))
        case (.login, .request(let correlation, .saslAuthenticate(let mechanism, let data))):
            logIn(correlation, mechanism: mechanism, data)
        case (.done, .request(let correlation, .saslAuthenticate(let mechanism, let data))):
            renew(correlation, mechanism: mechanism, data)
        case (.tune, .tune(let frameMax, let heartbeat)): tune(frameMax: frameMax, heartbeat: heartbeat)
        case (.open, .request(let correlation, .open(let vhost))):
            connection.begin()
            gatewayConnection.prepareToOpen(vhost) { [self] in
                open(correlation, vhost)
                connection.finish()
            }
        default: return false
        }
        return true
    }

    /// Client libraries compare `product` and `version` with RabbitMQ's before they use newer features.
    private var serverProperties: [StreamProperty] {
        [
            StreamProperty("product", "RabbitMQ"), StreamProperty("version", BrokerConfiguration.version),
            StreamProperty("platform", "Swift"), StreamProperty("cluster_name", configuration.clusterName),
            StreamProperty("information", configuration.serverName),
        ]
    }

    private func respond(_ key: StreamKey, _ correlation: UInt32, _ content: StreamResponse.Content) {
        connection.send(.response(StreamResponse(key, correlation: correlation, content: content)))
    }

    private func refuse(_ key: StreamKey, _ correlation: UInt32, _ code: StreamCode, _ reason: String? = nil) {
        if let reason { gatewayConnection.log("connection refused: \(reason)", level: .warning) }
        connection.send(.response(StreamResponse(key, correlation: correlation, code: code)))
        connection.close()
    }

    // MARK: Logging in

    private func credentials(_ mechanism: String, _ data: Bytes) -> Credentials? {
        mechanism == AuthenticationMechanism.plain.rawValue
            ? Credentials(saslPlain: data) : Credentials(saslAMQPlain: data)
    }

    private func logIn(_ correlation: UInt32, mechanism: String, _ data: Bytes) {
        guard let knownMechanism = AuthenticationMechanism(rawValue: mechanism), mechanisms.contains(knownMechanism)
        else {
            return refuse(.saslAuthenticate, correlation, .mechanismNotSupported, "unsupported SASL mechanism")
        }
        gatewayConnection.mechanism = mechanism
        let done = { [self] (refusal: Refusal?) in
            if let refusal {
                let code: StreamCode = refusal.isUnavailable ? .internalError : .authenticationFailure
                return refuse(.saslAuthenticate, correlation, code)
            }
            step = .tune
            connection.finish(
                .response(StreamResponse(.saslAuthenticate, correlation: correlation)),
                .tune(frameMax: configuration.stream.frameMax, heartbeat: configuration.stream.heartbeatSeconds))
        }
        connection.begin()
        guard knownMechanism != .external else { return gatewayConnection.logInByCertificate(done) }
        guard let credentials = credentials(mechanism, data) else {
            return refuse(.saslAuthenticate, correlation, .saslError, "invalid \(mechanism) response")
        }
        gatewayConnection.logIn(credentials, done)
    }

    private func renew(_ correlation: UInt32, mechanism: String, _ data: Bytes) {
        guard mechanism == gatewayConnection.mechanism else {
            return refuse(.saslAuthenticate, correlation, .cannotChangeMechanism, "the SASL mechanism has changed")
        }
        guard let renewed = credentials(mechanism, data), case .password(let user, let secret) = renewed else {
            return refuse(.saslAuthenticate, correlation, .saslError, "invalid \(mechanism) response")
        }
        // The user of a token is named only inside it, and the gateway compares that name.
        let renewsToken =
            gatewayConnection.principal.expiry != nil
            || (renewed.isToken && gatewayConnection.principal.grants != .stored)
        guard renewsToken || user.isEmpty || user == gatewayConnection.user else {
            return refuse(.saslAuthenticate, correlation, .cannotChangeUser, "the user has changed")
        }
        connection.begin()
        gatewayConnection.renewCredentials(secret: secret) { [self] refusal in
            if let refusal { return refuse(.saslAuthenticate, correlation, .authenticationFailure, refusal.text) }
            connection.finish(.response(StreamResponse(.saslAuthenticate, correlation: correlation)))
        }
    }

    // MARK: Opening

    private func tune(frameMax: UInt32, heartbeat: UInt32) {
        let offered = Int(configuration.stream.frameMax)
        frameLimit = offered > 0 ? offered : configuration.maxMessageSize + StreamHandshake.frameOverhead
        if frameMax > 0 { frameLimit = min(frameLimit, Int(frameMax)) }
        step = .open
        heartbeatSeconds = heartbeat
        guard heartbeat > 0 else { return }
        gatewayConnection.deadlines.heartbeatAfter = .milliseconds(500 * UInt64(heartbeat))
        gatewayConnection.deadlines.silenceLimit = .milliseconds(2_000 * UInt64(heartbeat))
    }

    private func open(_ correlation: UInt32, _ vhost: String) {
        do throws(Refusal) {
            try gatewayConnection.open(vhost)
            connection.opened(try gatewayConnection.openChannel(), frameLimit: frameLimit)
        } catch {
            let code: StreamCode = error.isUnavailable ? .internalError : .virtualHostAccessFailure
            return refuse(.open, correlation, code, error.text)
        }
        step = .done
        let (host, port) = connection.advertised
        respond(
            .open, correlation,
            .properties([StreamProperty("advertised_host", host), StreamProperty("advertised_port", String(port))]))
    }
}

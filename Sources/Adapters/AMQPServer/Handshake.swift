package import AMQP
package import Gateway
import Primitives

package struct ConnectionTuning: Hashable, Sendable {
    /// In bytes, including the framing.
    package var frameMax: UInt32
    package var channelMax: UInt16
    /// Seconds; 0 for none.
    package var heartbeat: UInt16
}

package struct ClientCapabilities: Hashable, Sendable {
    /// The client wants a `connection.close` when its credentials are refused.
    package var authenticationFailureClose = false
    /// The client wants a `basic.cancel` when its consumer ends.
    package var consumerCancelNotify = false
    /// The client wants `connection.blocked` and `connection.unblocked`.
    package var connectionBlocked = false
    /// The client is a shovel or a federation link of Warren, and understands ``AMQP/LinkFrame``.
    package var links = false

    package init() {}

    package init(_ properties: FieldTable) {
        guard case .table(let table)? = properties["capabilities"] else { return }
        authenticationFailureClose = table["authentication_failure_close"]?.boolean ?? false
        consumerCancelNotify = table["consumer_cancel_notify"]?.boolean ?? false
        connectionBlocked = table["connection.blocked"]?.boolean ?? false
        links = table[LinkFrame.capability]?.boolean ?? false
    }
}

/// The pure state machine for the steps from `connection.start` to `connection.open` (AMQP 0-9-1, section 2.2.4).
package struct Handshake: Sendable {
    package enum Action: Sendable {
        /// Check the credentials; then call `authenticated` or close the connection.
        case authenticate(Credentials)
        /// As `authenticate`, for the user that the client's certificate names.
        case authenticateByCertificate
        /// Wait for the client's next method.
        case tuned(ConnectionTuning)
        /// Check the virtual host and the permission to enter it; then the connection is open.
        case open(vhost: String)
    }

    private enum State: Sendable {
        case startOk
        case credentials
        case tuneOk
        case open
        case done
    }

    private var state = State.startOk
    private let offer: ConnectionTuning
    private let mechanisms: [AuthenticationMechanism]
    package private(set) var clientProperties = FieldTable()
    package private(set) var capabilities = ClientCapabilities()
    package private(set) var mechanism = ""

    package init(offer: ConnectionTuning, mechanisms: [AuthenticationMechanism]) {
        self.offer = offer
        self.mechanisms = mechanisms
    }

    /// Whether a failure may be reported with `connection.close`. A failed login needs the client's capability.
    package var maySendClose: Bool {
        switch state {
        case .startOk: false
        case .credentials: capabilities.authenticationFailureClose
        case .tuneOk, .open, .done: true
        }
    }

    /// - Parameter federationName: the cluster's name in federation, which Warren's links prefer to `cluster_name`.
    package func start(configuration: BrokerConfiguration, cluster: String, federationName: String? = nil)
        -> ConnectionStart
    {
        let capabilities: FieldTable = [
            "publisher_confirms": true, "exchange_exchange_bindings": true, "basic.nack": true,
            "consumer_cancel_notify": true, "connection.blocked": true, "consumer_priorities": true,
            "authentication_failure_close": true, "per_consumer_qos": true, "direct_reply_to": true,
        ]
        var properties: FieldTable = [
            "capabilities": .table(capabilities),
            "cluster_name": .string(cluster),
            "copyright": "",
            "information": "",
            "platform": "Swift",
            "product": .string(BrokerConfiguration.product),
            "version": .string(BrokerConfiguration.version),
        ]
        // Only a real server reports its build, so that simulations send the same bytes in every release.
        if let build = configuration.build {
            properties["build"] = .string(build.rawValue)
            properties["warren_version"] = .string(Release.version)
            if let federationName, federationName != cluster { properties["federation_name"] = .string(federationName) }
        }
        return ConnectionStart(
            versionMajor: 0, versionMinor: 9, serverProperties: properties,
            mechanisms: Bytes(mechanisms.map(\.rawValue).joined(separator: " ")), locales: Bytes("en_US"))
    }

    /// Handles the next method on channel 0.
    ///
    /// - Throws: 503 for an unexpected method, 403 for malformed credentials, 530 for values out of range.
    package mutating func receive(_ method: Method) throws(AMQPError) -> Action {
        switch (state, method) {
        case (.startOk, .connectionStartOk(let startOk)):
            clientProperties = startOk.clientProperties
            capabilities = ClientCapabilities(startOk.clientProperties)
            mechanism = startOk.mechanism
            state = .credentials
            return try credentials(startOk)
        case (.tuneOk, .connectionTuneOk(let tuneOk)):
            let tuning = try tune(tuneOk)
            state = .open
            return .tuned(tuning)
        case (.open, .connectionOpen(let open)):
            state = .done
            return .open(vhost: open.virtualHost)
        default:
            throw AMQPError(.commandInvalid, "unexpected method during connection negotiation", method: method.id)
        }
    }

    /// Records that the credentials were accepted, and returns the limits to offer.
    package mutating func authenticated() -> ConnectionTune {
        state = .tuneOk
        return ConnectionTune(channelMax: offer.channelMax, frameMax: offer.frameMax, heartbeat: offer.heartbeat)
    }

    private func tune(_ answer: ConnectionTuneOk) throws(AMQPError) -> ConnectionTuning {
        func refuse(_ text: String) -> AMQPError { AMQPError(.notAllowed, text, method: ConnectionTuneOk.id) }
        if answer.frameMax != 0 && answer.frameMax < FrameFormat.minimumMaximumSize {
            throw refuse("frame_max=\(answer.frameMax) is below the minimum (\(FrameFormat.minimumMaximumSize))")
        }
        // 0 requests no limit, which is refused unless the node offers the largest value.
        let frameMax = answer.frameMax == 0 ? BrokerConfiguration.unlimitedFrameMax : answer.frameMax
        let channelMax = answer.channelMax == 0 ? BrokerConfiguration.unlimitedChannelMax : answer.channelMax
        if frameMax > offer.frameMax {
            throw refuse("frame_max=\(answer.frameMax) is above the offered \(offer.frameMax)")
        }
        if channelMax > offer.channelMax {
            throw refuse("channel_max=\(answer.channelMax) is above the offered \(offer.channelMax)")
        }
        return ConnectionTuning(frameMax: frameMax, channelMax: channelMax, heartbeat: answer.heartbeat)
    }

    // MARK: SASL

    private func credentials(_ startOk: ConnectionStartOk) throws(AMQPError) -> Action {
        guard let mechanism = AuthenticationMechanism(rawValue: startOk.mechanism), mechanisms.contains(mechanism)
        else {
            throw AMQPError(
                .accessRefused, "unsupported authentication mechanism '\(startOk.mechanism)'",
                method: ConnectionStartOk.id, scope: .connection)
        }
        guard mechanism != .external else { return .authenticateByCertificate }
        let response = startOk.response
        guard
            let credentials = mechanism == .plain
                ? Credentials(saslPlain: response) : Credentials(saslAMQPlain: response)
        else {
            throw AMQPError(
                .accessRefused, "invalid \(mechanism.rawValue) response", method: ConnectionStartOk.id,
                scope: .connection)
        }
        return .authenticate(credentials)
    }
}

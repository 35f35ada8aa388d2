import AMQP
import AMQP10
import Gateway
import Logging
import Messages
import Primitives
import Topology

/// The opening of a connection: the protocol headers, SASL and `open`.
struct Handshake {
    enum Action {
        case none
        /// Check these credentials, or the client's certificate for nil, and then call `loggedIn`.
        case logIn(Credentials?)
        /// Let the gateway prepare to open this virtual host, and then call `open`.
        case prepare(vhost: String, Performative.Open)
        case opened
        /// Close the socket. Any possible reply has been written.
        case close
    }

    private enum State {
        case firstHeader
        case saslInit
        case saslResponse(mechanism: String)
        case loggingIn(usesSASL: Bool)
        case secondHeader
        case open
        case done
    }

    private static let anonymous = "ANONYMOUS"
    /// The largest frame before `open`, which has room for a token in place of a password.
    private static let frameLimitBeforeOpen = 64 << 10
    /// Larger frames gain nothing, and an incomplete one takes memory.
    private static let largestFrameLimit: UInt32 = 1 << 20
    /// The shortest idle timeout that half-second ticks can serve, in milliseconds.
    private static let shortestIdleTimeout: UInt32 = 1_000

    private let gatewayConnection: GatewayConnection
    private let writer: FrameWriter
    private var state = State.firstHeader
    private(set) var frameLimit = Handshake.frameLimitBeforeOpen
    /// The highest channel number.
    private(set) var channelLimit: UInt16 = 0

    init(_ gatewayConnection: GatewayConnection, _ writer: FrameWriter) {
        self.gatewayConnection = gatewayConnection
        self.writer = writer
    }

    private var configuration: BrokerConfiguration { gatewayConnection.gateway.configuration }

    var expectsHeader: Bool {
        switch state {
        case .firstHeader, .secondHeader: true
        default: false
        }
    }

    // MARK: Headers and SASL

    private var mechanisms: [String] {
        let usableMechanisms = configuration.logins.mechanisms.sorted().filter {
            $0 != .external || gatewayConnection.endpoints.isEncrypted
        }
        return usableMechanisms.map(\.rawValue) + (anonymousCredentials == nil ? [] : [Handshake.anonymous])
    }

    private var anonymousCredentials: Credentials? {
        configuration.amqp10.anonymousUser.map {
            .password(user: $0, Array(configuration.amqp10.anonymousPassword.utf8))
        }
    }

    mutating func receive(header bytes: UnsafeRawBufferPointer) -> Action {
        switch (state, AMQP10ProtocolHeader(bytes)) {
        case (.firstHeader, .sasl?):
            writer.send(.sasl)
            writer.send(.mechanisms(mechanisms))
            state = .saslInit
        case (.firstHeader, .amqp?):
            guard anonymousCredentials != nil || gatewayConnection.isPreauthenticated else {
                gatewayConnection.log(
                    "connection refused: the client skipped SASL, and anonymous logins are off", level: .warning)
                writer.send(.sasl)
                return .close
            }
            state = .loggingIn(usesSASL: false)
            gatewayConnection.mechanism = Handshake.anonymous
            return .logIn(anonymousCredentials)
        case (.secondHeader, .amqp?):
            writer.send(.amqp)
            state = .open
        default:
            gatewayConnection.logForeignProtocol(expected: "an AMQP 1.0 protocol header", bytes)
            if case .firstHeader = state { writer.send(.sasl) } else { writer.send(.amqp) }
            return .close
        }
        return .none
    }

    mutating func receive(_ frame: AMQP10Frame) throws(AMQP10Error) -> Action {
        switch (state, frame) {
        case (.saslInit, .sasl(.initial(let mechanism, let response, _))): return logIn(by: mechanism, response)
        case (.saslResponse(let mechanism), .sasl(.response(let response))): return logIn(by: mechanism, response)
        case (.open, .performative(.open(let request), _)):
            let prefix = "vhost:"
            let vhost = request.hostname.flatMap { $0.hasPrefix(prefix) ? String($0.dropFirst(prefix.count)) : nil }
            return .prepare(vhost: vhost ?? configuration.amqp10.defaultVirtualHost, request)
        case (.open, .heartbeat): return .none
        case (.open, _): throw AMQP10Error(.illegalState, "the first frame must be 'open'")
        default: throw AMQP10Error(.illegalState, "unexpected frame during SASL")
        }
    }

    private mutating func logIn(by mechanism: String, _ response: Bytes?) -> Action {
        guard mechanisms.contains(mechanism) else {
            return refuse("unsupported authentication mechanism '\(mechanism.prefix(40))'")
        }
        state = .loggingIn(usesSASL: true)
        gatewayConnection.mechanism = mechanism
        guard let knownMechanism = AuthenticationMechanism(rawValue: mechanism) else {
            return .logIn(anonymousCredentials)
        }
        guard knownMechanism != .external else { return .logIn(nil) }
        guard let response else {
            // RFC 4422 lets a client wait for an empty challenge.
            writer.send(.challenge(Bytes()))
            state = .saslResponse(mechanism: mechanism)
            return .none
        }
        let credentials =
            knownMechanism == .plain ? Credentials(saslPlain: response) : Credentials(saslAMQPlain: response)
        return credentials.map { .logIn($0) } ?? refuse("invalid \(mechanism) response")
    }

    private func refuse(_ reason: String) -> Action {
        gatewayConnection.log("login refused: \(reason)", level: .warning)
        writer.send(.outcome(.authenticationFailed))
        return .close
    }

    mutating func loggedIn(_ refusal: Refusal?) -> Action {
        guard case .loggingIn(let usesSASL) = state else { return .close }
        if usesSASL {
            let failure: SASLFrame.Code = refusal?.isUnavailable == true ? .transientSystemError : .authenticationFailed
            writer.send(.outcome(refusal == nil ? .ok : failure))
        } else {
            // The SASL header tells a client that it has to log in.
            writer.send(refusal == nil ? .amqp : .sasl)
        }
        guard refusal == nil else { return .close }
        state = usesSASL ? .secondHeader : .open
        return .none
    }

    // MARK: Opening

    mutating func open(_ vhost: String, _ request: Performative.Open) throws(AMQP10Error) -> Action {
        guard request.maximumFrameSize >= AMQP10Frame.minimumMaximumSize else {
            throw AMQP10Error(.invalidField, "max-frame-size must be at least \(AMQP10Frame.minimumMaximumSize)")
        }
        guard request.idleTimeout == 0 || request.idleTimeout >= Handshake.shortestIdleTimeout else {
            throw AMQP10Error(.notAllowed, "idle-time-out must be at least \(Handshake.shortestIdleTimeout) ms")
        }
        gatewayConnection.clientProperties = FieldTable(amqp10: request.extensions.properties)
        gatewayConnection.clientProperties["container_id"] = .string(request.containerID)
        do { try gatewayConnection.open(vhost) } catch {
            // RabbitMQ's Python client, which sends no properties, mistakes a `close` here for a lost connection and
            // reconnects forever. It reports an error only if the socket is closed, which is what RabbitMQ does.
            guard request.extensions.properties.isEmpty else { throw AMQP10Error(error) }
            gatewayConnection.log("connection refused: \(error.text)", level: .warning)
            return .close
        }

        let serverFrameLimit = min(configuration.frameMax, Handshake.largestFrameLimit)
        frameLimit = Int(serverFrameLimit)
        writer.frameLimit = Int(min(request.maximumFrameSize, serverFrameLimit))
        channelLimit = min(request.channelMaximum, configuration.amqp10.sessionsPerConnection - 1)
        // Ticks are half a second apart, and a frame must be out before half of the client's timeout has passed.
        if request.idleTimeout > 0 {
            gatewayConnection.deadlines.heartbeatAfter = .milliseconds(UInt64(request.idleTimeout / 2 - 250))
        }
        var answer = serverOpen
        answer.maximumFrameSize = serverFrameLimit
        answer.channelMaximum = channelLimit
        if configuration.heartbeatSeconds > 0 {
            // The specification recommends announcing half of the real limit.
            answer.idleTimeout = UInt32(configuration.heartbeatSeconds) * 500
            gatewayConnection.deadlines.silenceLimit = .seconds(UInt64(configuration.heartbeatSeconds))
        }
        writer.send(.open(answer), on: 0)
        state = .done
        return .opened
    }

    private var serverOpen: Performative.Open {
        let node = gatewayConnection.gateway.node
        let topology = gatewayConnection.gateway.node.topology
        let cluster = topology.announcedName(configured: configuration.clusterName)
        var open = Performative.Open(containerID: cluster)
        open.extensions.offered = ["LINK_PAIR_V1_0", "ANONYMOUS-RELAY", "DELAYED_DELIVERY", "SHARED-SUBS"]
        // RabbitMQ's Python client refuses any other product.
        let properties = [
            // Some clients refuse any product but RabbitMQ.
            ("product", "RabbitMQ"), ("version", BrokerConfiguration.version), ("platform", "Swift"),
            ("information", configuration.serverName), ("cluster_name", cluster),
            ("node", topology.node(node.nodeID)?.name ?? ""),
        ]
        open.extensions.properties = properties.map { .init(.symbol($0), .string($1)) }
        return open
    }

    /// Sends the `open` that must precede a `close`, if it has not been sent yet.
    ///
    /// - Returns: false if the connection has not come far enough for a `close`.
    mutating func prepareForClose() -> Bool {
        if case .done = state { return true }
        guard case .open = state else { return false }
        var open = serverOpen
        open.extensions.properties.append(.init(.symbol("amqp:connection-establishment-failed"), .boolean(true)))
        writer.send(.open(open), on: 0)
        state = .done
        return true
    }
}

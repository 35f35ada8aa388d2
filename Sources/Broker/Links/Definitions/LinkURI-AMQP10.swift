import AMQP10

extension LinkURI {
    package struct AMQP10Settings: Hashable, Sendable {
        package enum Mechanism: String, Sendable { case anon, plain, external }

        package var mechanism: Mechanism?
        /// The host name of the `open` frame.
        package var hostname: String?
        package var containerID: String?
        /// In milliseconds; 0 for none. Some hosted brokers refuse less than a minute.
        package var idleTimeout: UInt32 = 60_000
    }

    /// Reads a query parameter by the names of RabbitMQ's AMQP 1.0 client, and returns whether it is one of them.
    mutating func readAMQP10Parameter(_ key: String, _ value: String) throws(InvalidDefinition) -> Bool {
        // Refuse these, because they could select a user or virtual host that the shovel's author was not checked for.
        if host == nil && (key == "sasl" || key == "hostname") {
            throw InvalidDefinition("'\(key)' cannot be set in a URI without a host")
        }
        switch key {
        case "sasl":
            let mechanism = AMQP10Settings.Mechanism(rawValue: value)
            // As in RabbitMQ, `none` leaves the choice to the rest of the URI.
            guard mechanism != nil || value == "none" else {
                throw InvalidDefinition("the URI's sasl must be anon, plain, external or none")
            }
            guard mechanism != .plain || user != nil else {
                throw InvalidDefinition("the URI has sasl=plain but no user")
            }
            amqp10?.mechanism = mechanism
        case "hostname": amqp10?.hostname = value
        case "container_id": amqp10?.containerID = value
        case "idle_time_out": amqp10?.idleTimeout = try Self.number(value, key: key)
        case "heartbeat": amqp10?.idleTimeout = 1_000 * UInt32(try Self.number(value, key: key) as UInt16)
        case "max_frame_size":
            frameMax = try Self.number(value, key: key)
            guard frameMax >= AMQP10Frame.minimumMaximumSize else {
                throw InvalidDefinition("the URI's max_frame_size must be at least 512")
            }
        default: return false
        }
        return true
    }

    /// - Parameter containerID: used unless the URI has one.
    func amqp10Configuration(containerID: String) -> AMQP10ClientConfiguration {
        let settings = amqp10 ?? AMQP10Settings()
        var configuration = AMQP10ClientConfiguration(
            containerID: settings.containerID ?? containerID, authentication: authentication(settings.mechanism))
        configuration.maximumFrameSize = min(frameMax, LinkConnection.frameLimit)
        if let host {
            configuration.hostname = settings.hostname ?? vhost.map { "vhost:\($0)" } ?? host
            configuration.idleTimeout = settings.idleTimeout
        } else {
            configuration.hostname = "vhost:\(vhost ?? "/")"
        }
        return configuration
    }

    /// Whether the other broker chooses the user, whatever the URI names.
    var logsInAnonymously: Bool { amqp10.map { authentication($0.mechanism) } == .anonymous }

    private func authentication(_ mechanism: AMQP10Settings.Mechanism?) -> AMQP10ClientConfiguration.Authentication {
        // A local end without a password is authenticated by its `LocalSocket`.
        if host == nil && password == nil { return .withoutSASL }
        if mechanism == .external || usesExternalLogin { return .external }
        guard let user, mechanism != .anon else { return .anonymous }
        return .plain(user: user, password: password ?? "guest")
    }
}

import Gateway

// The keys of AMQP 1.0, and those of the anonymous user, which MQTT shares.
extension ServerConfiguration {
    /// These keys have no common prefix, so the names of their sections are not in any key.
    static let amqp10Section = "AMQP 1.0"
    static let anonymousLoginSection = "anonymous login"

    static let amqp10Keys: [String: Parser] = [
        "session_max_per_connection": number(\.broker.amqp10.sessionsPerConnection, 1...Int(UInt16.max)),
        "link_max_per_session": number(\.broker.amqp10.linksPerSession, 1...Int(UInt32.max)),
        "deprecated_features.permit.amqp_address_v1": flag(\.broker.amqp10.acceptsV1Addresses),
    ]

    static let anonymousLoginKeys: [String: Parser] = [
        "anonymous_login_user": { configuration, value in
            let user = value == "none" ? nil : value
            configuration.broker.amqp10.anonymousUser = user
            configuration.broker.mqtt.anonymousUser = user
            return value.isEmpty ? "a user name, or none" : nil
        },
        "anonymous_login_pass": password { configuration, value in
            configuration.broker.amqp10.anonymousPassword = value
            configuration.broker.mqtt.anonymousPassword = value
        },
    ]

    /// Applies the keys that are not AMQP 1.0's own, but affect it.
    mutating func settleAMQP10(_ settings: [Setting]) {
        broker.amqp10.defaultVirtualHost = firstUser.virtualHost
        let listsAnonymous = settings.contains { $0.key.hasPrefix("auth_mechanisms.") && $0.value == "ANONYMOUS" }
        let isUserInvalid = listeners.disabledSections.contains(ServerConfiguration.anonymousLoginSection)
        if isUserInvalid || (hasMechanisms && !listsAnonymous) { broker.amqp10.anonymousUser = nil }
    }
}

import Gateway

// The keys of AMQP 1.0, and those of the anonymous user, which MQTT shares.
extension ServerConfiguration {
    /// These keys have no common prefix, so the names of their sections are not in any key.
    static let amqp10Section = "AMQP 1.0"
    static let anonymousLoginSection = "anonymous login"

    /// RabbitMQ 3's key for the anonymous user. `resolveAMQP10` reads its value.
    private static let legacyUserKey = "amqp1_0.default_user"

    static let amqp10Keys: [String: Parser] = [
        legacyUserKey: { _, _ in nil },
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

    /// Applies the general keys that affect AMQP 1.0.
    mutating func resolveAMQP10(_ settings: [Setting]) {
        broker.amqp10.defaultVirtualHost = firstUser.virtualHost
        if let user = settings.last(where: { $0.key == ServerConfiguration.legacyUserKey }) {
            if user.word == "none" || user.value.isEmpty {
                broker.amqp10.anonymousUser = nil
            } else if keyOrigins["anonymous_login_user"] == nil {
                broker.amqp10.anonymousUser = user.value
            }
        }
        let listsAnonymous = settings.contains { $0.key.hasPrefix("auth_mechanisms.") && $0.value == "ANONYMOUS" }
        let isUserInvalid = listeners.disabledSections[ServerConfiguration.anonymousLoginSection] != nil
        if isUserInvalid || (hasMechanisms && !listsAnonymous) { broker.amqp10.anonymousUser = nil }
    }
}

import Gateway
import Settings
import Testing

@Suite struct AMQP10SettingsTests {
    private func load(_ text: String) throws -> ServerConfiguration {
        try ServerConfiguration(ConfigurationFile.parse(text, name: "f"))
    }

    @Test func eachKeySetsItsOption() throws {
        func check(_ line: String, _ isSet: (AMQP10Options) -> Bool) throws {
            let configuration = try load(line)
            let (before, after) = (isSet(AMQP10Options()), isSet(configuration.broker.amqp10))
            #expect(!before && after, "\(line)")
            #expect(configuration.warnings.isEmpty, "\(line)")
        }
        try check("session_max_per_connection = 65535") { $0.sessionsPerConnection == UInt16.max }
        try check("link_max_per_session = 4294967295") { $0.linksPerSession == UInt32.max }
        try check("deprecated_features.permit.amqp_address_v1 = false") { !$0.acceptsV1Addresses }
        try check("anonymous_login_user = ann") { $0.anonymousUser == "ann" }
        try check("anonymous_login_pass = 007") { $0.anonymousPassword == "007" }
        try check("default_vhost = shop") { $0.defaultVirtualHost == "shop" }
    }

    @Test(
        arguments: [
            ("enabled_plugins = rabbitmq_amqp1_0", "guest"), ("anonymous_login_user = none", nil),
            ("auth_mechanisms.1 = PLAIN\nanonymous_login_user = ann", nil),
            ("auth_mechanisms.1 = ANONYMOUS\nauth_mechanisms.2 = PLAIN\nanonymous_login_user = ann", "ann"),
            ("auth_mechanisms.1 = ANONYMOUS\nauth_mechanisms.1 = PLAIN", nil),
            ("amqp1_0.default_user = none\nanonymous_login_user = ann", nil), ("amqp1_0.default_user = bob", "bob"),
            ("anonymous_login_user = none\namqp1_0.default_user = bob", nil),
            ("mqtt.default_user = device\nmqtt.allow_anonymous = false", "guest"),
        ] as [(String, String?)])
    func resolvesTheAnonymousUser(text: String, user: String?) throws {
        let configuration = try load(text)
        #expect(configuration.broker.amqp10.anonymousUser == user)
        #expect(configuration.warnings == [])
    }

    @Test func authMechanismsDoNotAffectMQTT() throws {
        #expect(try load("auth_mechanisms.1 = PLAIN").broker.mqtt.anonymousUser == "guest")
    }

    @Test func anInvalidAnonymousLoginRefusesAnonymousClients() throws {
        let configuration = try load("anonymous_login_pass = encrypted:abc\nanonymous_login_user = ann")
        #expect(configuration.broker.amqp10.anonymousUser == nil)
        #expect(configuration.warnings.map { $0.hasSuffix("AMQP 1.0 refuses anonymous clients") } == [true])
    }

    /// Earlier releases started with these lines.
    @Test(arguments: [
        ("session_max_per_connection = 0", "the default applies"),
        ("link_max_per_session = $(UNDEFINED)", "the default applies"),
        ("deprecated_features.permit.amqp_address_v1 = perhaps", "the default applies"),
        ("amqp1_0.default_vhost = v", "use default_vhost"),
        ("amqp1_0.protocol_strict_mode = true", "RabbitMQ 4"),
    ])
    func anInvalidOrObsoleteSettingIsAWarning(line: String, warning: String) throws {
        let reader = ConfigurationReader(file: { _ in .success(line) }, names: { _ in nil }, variables: [:])
        var problems: [ConfigurationError] = []
        let configuration = try ServerConfiguration(reader.settings(of: ["f"], problems: &problems))
        #expect(problems.isEmpty)
        #expect(configuration.warnings.map { $0.contains(warning) } == [true], "\(configuration.warnings)")
        let options = configuration.broker.amqp10
        #expect(options.sessionsPerConnection == 64 && options.linksPerSession == 256 && options.acceptsV1Addresses)
    }
}

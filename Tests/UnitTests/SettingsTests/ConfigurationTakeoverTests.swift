import Gateway
import Primitives
import Replication
import Settings
import Testing

/// How RabbitMQ's configuration keys are handled.
@Suite struct ConfigurationTakeoverTests {
    private func load(_ lines: String...) throws -> ServerConfiguration {
        try ServerConfiguration(ConfigurationFile.parse(lines.joined(separator: "\n"), name: "w.conf"))
    }

    /// Each key works, has no effect, or is refused with a reason.
    @Test func recognizesEveryRabbitMQKey() {
        #expect(ConfigurationKeys.all.count == 581)
        for key in ConfigurationKeys.all {
            let setting = Setting(key: key, value: "true", origin: "w.conf:1")
            for problem in ServerConfiguration.problems([setting]) where problem.description.contains("unknown key") {
                Issue.record("\(problem)")
            }
        }
    }

    @Test(arguments: [
        "auth_backends.1 = rabbit_auth_backend_internal", "proxy_protocol = FALSE", "proxy_protocol = \"false\"",
        "vhost_max = infinity", "auth_backends.1 = Internal", "http_dispatch.auth_backends.1 = INTERNAL",
        "cluster_formation.peer_discovery_backend = classic_config", "ssl_options.secure_renegotiate = true",
        "max_connections = infinity", "consumer_max_per_channel = infinity", "handshake_timeout = infinity",
        "channel_max = 0", "max_channels_per_connection = 0", "frame_max = 0", "frame_max = 128KB", "heartbeat = 0",
        "log.console.level = none", "log.file.level = notice", "consumer_timeout = 31622400000",
        "ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384", "default_queue_type = rabbit_classic_queue",
        "default_user_tags.management = true", "default_permissions.write = ^a",
    ])
    func acceptsValidRabbitMQSettings(line: String) throws { #expect(try load(line).warnings == []) }

    @Test func invalidNodeTagsAreOnlyWarnings() throws {
        let withNodeTags = try load("node_tags.az = eu-1a", "node_tags.rack = 4")
        #expect(withNodeTags.shard.zone == "eu-1a" && withNodeTags.warnings.count == 1)
        for value in ["", String(repeating: "z", count: 256)] {
            let invalid = try ServerConfiguration([Setting(key: "node_tags.az", value: value, origin: "w.conf:1")])
            #expect(invalid.shard.zone == nil && invalid.warnings.count == 1)
        }
    }

    @Test func anotherPlacementTagIsReported() throws {
        #expect(try load("quorum_queue.member_placement_tag = az").warnings == [])
        let warning = try #require(try load("quorum_queue.member_placement_tag = rack").warnings.first)
        #expect(warning.contains("always spread by node_tags.az"))
    }

    @Test func emptyZoneVariableIsIgnored() {
        #expect(ConfigurationFile.environment(["WARREN_NODE_TAGS_AZ": ""], keys: ["node_tags.az"]).isEmpty)
        #expect(ConfigurationFile.environment(["WARREN_NODE_TAGS_AZ": "a"], keys: ["node_tags.az"]).count == 1)
    }

    @Test func unlimitedMapsToTheMaximumValue() throws {
        let broker = try load(
            "channel_max = 0", "frame_max = 0", "max_connections = infinity", "consumer_timeout = infinity"
        ).broker
        #expect(broker.channelMax == .max && broker.frameMax == 1 << 30 && broker.connectionLimit == 1_000_000)
        #expect(broker.consumerTimeout == .zero && broker.consumersPerChannel == nil)
        #expect(try load("frame_max = 128KB").broker.frameMax == 131_072)
        let large = try load("max_message_size = 134217728")
        #expect(large.broker.maxMessageSize == 100 << 20 && large.warnings.count == 1)
    }

    /// Within files, precedence does not depend on the order of lines. A command-line argument overrides the files.
    @Test func someKeysTakePrecedenceOverOthers() throws {
        let text = "listeners.tcp = none\nlisteners.tcp.default = 5672"
        let file = try ConfigurationFile.parse(text, name: "w.conf")
        let configuration = try ServerConfiguration(file)
        #expect(configuration.listeners.amqp.plain.addresses.isEmpty)
        #expect(
            configuration.warnings == [
                "w.conf:2: listeners.tcp.default has no effect: listeners.tcp = none takes precedence, as in RabbitMQ"
            ])
        let argument = try ConfigurationFile.argument("listeners.tcp.1=5673")
        #expect(try ServerConfiguration(file + [argument]).listeners.amqp.plain.addresses.map(\.port) == [5_673])
    }

    @Test func supportsLegacyManagementListenerKeys() throws {
        let plain = try load("management.listener.port = 1", "management.listener.ssl = false")
        #expect(plain.plainManagement?.port == 1 && plain.secureManagement == nil)
        let secure = try load(
            "management.listener.port = 1", "management.listener.ssl = true",
            "management.listener.ssl_opts.certfile = c", "management.listener.ssl_opts.keyfile = k")
        #expect(secure.plainManagement == nil && secure.secureManagement?.port == 1)
        #expect(secure.managementTLS.certificateFile == "c" && secure.managementTLS.keyFile == "k")
    }

    @Test func cipherSuitesDetermineTheTLSVersions() throws {
        let new = "ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384"
        #expect(try load(new).tls.versions == [.tls13])
        let both = try load(new, "ssl_options.ciphers.2 = AES128-SHA").tls
        #expect(both.versions == [.tls12, .tls13] && both.ciphers == ["AES128-SHA"])
        let old = "ssl_options.ciphers.1 = DHE-RSA-AES256-SHA"
        #expect(try load(old).warnings.count == 1)
        #expect(throws: ConfigurationError.self) { try load(old, "ssl_options.versions.1 = tlsv1.2") }
    }

    @Test func rabbitMQEnvironmentVariablesSetTheDefaultUser() throws {
        let variables = ["RABBITMQ_DEFAULT_USER": "app", "RABBITMQ_DEFAULT_PASS": "s3cret", "RABBITMQ_NODENAME": "a"]
        let keys = ServerConfiguration.keys
        let user = try ServerConfiguration(ConfigurationFile.environment(variables, keys: keys)).firstUser
        #expect(user.name == "app" && user.password == "s3cret")
        let both = variables.merging(["WARREN_DEFAULT_PASS": "own"]) { $1 }
        #expect(try ServerConfiguration(ConfigurationFile.environment(both, keys: keys)).firstUser.password == "own")
    }

    @Test func warnsAboutMisspelledEnvironmentVariables() {
        let variables = [
            "WARREN_DEFAULT_PASSWORD": "x", "WARREN_HEARTBAET": "1", "WARREN_LOOPBACK_USERS_ADMIN": "true",
            "WARREN_HEARTBEAT": "1", "WARREN_PORT_OFFSET": "100", "PATH": "",
        ]
        #expect(
            ConfigurationFile.unknownVariableWarnings(variables, keys: ServerConfiguration.keys) == [
                "WARREN_DEFAULT_PASSWORD has no effect; did you mean WARREN_DEFAULT_PASS?",
                "WARREN_HEARTBAET has no effect; did you mean WARREN_HEARTBEAT?",
                "WARREN_LOOPBACK_USERS_ADMIN has no effect; did you mean WARREN_LOOPBACK_USERS?",
            ])
    }

    @Test func warnsAboutACustomUserWithTheDefaultPassword() throws {
        let line =
            "w.conf:1: default_user: the password is 'guest', because default_pass is not set; it works only locally"
        #expect(try load("default_user = admin").warnings == [line])
        #expect(try load("default_user = admin", "default_pass = x").warnings == [])
    }

    @Test func duplicateListenerAddressesAreMerged() throws {
        let both = try load("listeners.tcp.default = 5672", "listeners.tcp.1 = 5672", "listeners.tcp.2 = 5673")
        #expect(both.listeners.amqp.plain.addresses.map(\.port) == [5_672, 5_673])
    }

    @Test func privateKeysAreHiddenInErrors() {
        let error = #expect(throws: ConfigurationError.self) { try load("ssl_options.key.RSAPrivateKey = MIIE") }
        #expect(error?.description.contains("MIIE") == false)
    }
}

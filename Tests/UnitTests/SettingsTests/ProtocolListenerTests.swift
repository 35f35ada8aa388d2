import Gateway
import Primitives
import Settings
import Testing

@Suite struct ProtocolListenerTests {
    private func load(_ lines: String..., plugins: String = "") throws -> ServerConfiguration {
        let file = try ConfigurationFile.parse(lines.joined(separator: "\n"), name: "f")
        return try ServerConfiguration(
            [EnabledPlugins.setting(plugins, origin: "p")].compactMap(\.self) + file)
    }

    /// The listeners besides AMQP's own.
    private func enabledProtocols(_ configuration: ServerConfiguration) -> [String] {
        configuration.clientListeners.filter { !$0.isRequired }.map {
            "\($0.webSocket == nil ? "" : "web ")\($0.clientProtocol) \($0.address.port)\($0.tls == nil ? "" : " tls")"
        }
    }

    @Test func portOpensOnlyWhenAListenerIsConfigured() throws {
        #expect(
            enabledProtocols(try load("stomp.default_user = ann", "web_stomp.ws_path = /s", "mqtt.vhost = v")) == [])
        let all = try load("stomp.listeners.tcp.1 = 1", "web_stomp.tcp.port = 2", "web_amqp.tcp.listener = [::1]:3")
        #expect(enabledProtocols(all) == ["stomp 1", "web stomp 2", "web amqp091 3"] && all.warnings.isEmpty)
    }

    @Test func pluginsOpenRabbitMQsPorts() throws {
        let plugins = "\u{FEFF}% rabbitmq_web_amqp\r\n['rabbitmq_management',\r\n rabbitmq_web_stomp].\r\n"
        #expect(enabledProtocols(try load(plugins: plugins)) == ["stomp 61613", "web stomp 15674"])
        #expect(
            enabledProtocols(try load("stomp.listeners.tcp = none", "web_stomp.port = 9", plugins: plugins)) == [
                "web stomp 9"
            ])
        #expect(enabledProtocols(try load("web_stomp.tcp.listener = none", plugins: plugins)) == ["stomp 61613"])
    }

    @Test func theStreamProtocolHasItsOwnListenersAndKeys() throws {
        #expect(enabledProtocols(try load("stream.advertised_host = lb")) == [])
        #expect(enabledProtocols(try load(plugins: "[rabbitmq_stream_management].")) == ["stream 5552"])
        let configuration = try load(
            "stream.listeners.tcp.1 = 1", "stream.listeners.ssl.1 = 2", "ssl_options.certfile = c",
            "ssl_options.keyfile = k", "stream.advertised_tls_port = 443", "stream.frame_max = 0")
        #expect(enabledProtocols(configuration) == ["stream 1", "stream 2 tls"] && configuration.warnings.isEmpty)
        #expect(configuration.broker.stream.advertisedTLS.port == 443 && configuration.broker.stream.frameMax == 0)
        let invalid = try load("stream.frame_max = 5", plugins: "[rabbitmq_stream].")
        #expect(
            enabledProtocols(invalid) == []
                && invalid.warnings.contains { $0.hasSuffix("the stream protocol stays off") })
    }

    @Test func webListenersInheritTheTLSSettings() throws {
        let configuration = try load(
            "web_stomp.ssl.certfile = own", "web_stomp.ssl.port = 2", "stomp.listeners.ssl.1 = 1",
            "ssl_options.certfile = c",
            "ssl_options.keyfile = k")
        #expect(enabledProtocols(configuration) == ["stomp 1 tls", "web stomp 2 tls"])
        #expect(
            configuration.clientListeners.compactMap(\.tls).map { [$0.certificateFile, $0.keyFile] } == [
                ["c", "k"], ["own", "k"],
            ])
    }

    /// Earlier releases started with these lines.
    @Test(arguments: [
        ("stomp.ssl_cert_login = perhaps", [], "expected true or false; STOMP stays off"),
        ("stomp.default_pass = encrypted:abc", [], "stomp.default_pass = ********: expected the plain password"),
        ("web_stomp.allow_origins.1 = example.com", ["stomp 61613"], "Web STOMP stays off"),
        ("stomp.listeners.ssl.1 = 61614", ["stomp 61613", "web stomp 15674"], "needs ssl_options.certfile"),
        ("web_stomp.ssl.port = 15673", ["stomp 61613", "web stomp 15674"], "needs web_stomp.ssl.certfile"),
        ("web_stomp.allow_origins.1 = https://*.example.com", ["stomp 61613"], "or * alone"),
        ("stomp.listeners.tcp.1 = 127.0.0.1:5672", ["web stomp 15674"], "port 5672 is used by another listener"),
        ("web_stomp.tcp.port = 15672", ["stomp 61613"], "the Web STOMP listener stays closed"),
        ("enabled_plugins = rabbitmq_stmop, rabbitmq_management", [], "did you mean rabbitmq_stomp?"),
        ("enabled_plugins = rabbitmq_shovel, rabbitmq_federaton", [], "did you mean rabbitmq_federation?"),
        ("stomp.tcp_listen_options.backlog = 9", ["stomp 61613", "web stomp 15674"], "has no effect"),
    ])
    func invalidSettingWarnsAndClosesDependentListeners(line: String, open: [String], warning: String) throws {
        let configuration = try load(line, plugins: "[rabbitmq_web_stomp].")
        #expect(enabledProtocols(configuration) == open)
        #expect(configuration.warnings.map { $0.contains(warning) } == [true], "\(configuration.warnings)")
    }
}

// MARK: MQTT

extension ProtocolListenerTests {
    @Test func mqttHasRabbitMQsPortsAndListenerKeys() throws {
        #expect(enabledProtocols(try load(plugins: "[rabbitmq_mqtt].")) == ["mqtt 1883"])
        #expect(enabledProtocols(try load(plugins: "[rabbitmq_web_mqtt].")) == ["mqtt 1883", "web mqtt 15675"])
        #expect(
            enabledProtocols(try load("mqtt.listeners.tcp = none", plugins: "[rabbitmq_web_mqtt].")) == [
                "web mqtt 15675"
            ])
        let all = try load(
            "mqtt.listeners.tcp.1 = 1", "mqtt.listeners.ssl.1 = 2", "web_mqtt.ssl.port = 3", "ssl_options.certfile = c",
            "ssl_options.keyfile = k")
        #expect(enabledProtocols(all) == ["mqtt 1", "mqtt 2 tls", "web mqtt 3 tls"] && all.warnings.isEmpty)
    }

    @Test func eachMQTTKeySetsItsOption() throws {
        func check(_ line: String, _ isSet: (MQTTOptions) -> Bool) throws {
            let configuration = try load(line)
            let (before, after) = (isSet(MQTTOptions()), isSet(configuration.broker.mqtt))
            #expect(!before && after, "\(line)")
            #expect(configuration.warnings.isEmpty, "\(line)")
        }
        try check("mqtt.allow_anonymous = false") { !$0.allowsAnonymous }
        try check("anonymous_login_user = none") { $0.anonymousUser == nil }
        try check("anonymous_login_pass = 007") { $0.anonymousPassword == "007" }
        try check("mqtt.default_user = ann") { $0.anonymousUser == "ann" }
        try check("mqtt.default_pass = p") { $0.anonymousPassword == "p" }
        try check("mqtt.vhost = v") { $0.defaultVirtualHost == "v" }
        try check("mqtt.exchange = e") { $0.exchange == "e" }
        try check("mqtt.ssl_cert_login = true") { $0.logsInByCertificate }
        try check("mqtt.ssl_cert_client_id_from = distinguished_name") { $0.takesClientIDFromCertificate }
        try check("mqtt.disconnect_on_unauthorized = false") { !$0.disconnectsUnauthorized }
        try check("mqtt.login_timeout = 5") { $0.loginTimeout == Interval.milliseconds(5) }
        try check("mqtt.max_packet_size_unauthenticated = 99") { $0.maxPacketSizeBeforeLogin == 99 }
        try check("mqtt.max_packet_size_authenticated = 99") { $0.maxPacketSize == 99 }
        try check("mqtt.max_session_expiry_interval_seconds = 60") { $0.maxSessionExpiry == 60 }
        try check("mqtt.max_session_expiry_interval_seconds = infinity") {
            $0.maxSessionExpiry == UInt32.max && $0.isMaxSessionExpirySet
        }
        try check("mqtt.max_keepalive = 5") { $0.maxKeepAlive == 5 }
        try check("mqtt.topic_alias_maximum = 0") { $0.topicAliasMaximum == 0 }
        try check("mqtt.receive_maximum = 5") { $0.receiveMaximum == 5 }
        try check("mqtt.prefetch = 5") { $0.prefetch == 5 }
        try check("mqtt.mailbox_soft_limit = 0") { $0.mailboxSoftLimit == Int.max }
        try check("mqtt.max_subscriptions = 5") { $0.maxSubscriptions == 5 }
        try check("mqtt.max_queued_messages = infinity") { $0.maxQueuedMessages == Int(Int32.max) }
        try check("mqtt.max_total_queued_messages = 5") { $0.maxTotalQueuedMessages == 5 }
        try check("mqtt.session_overflow = drop-publish") { $0.dropsOverflow }
        try check("mqtt.retained_message_store = rabbit_mqtt_retained_msg_store_noop") { !$0.retainsMessages }
        try check("mqtt.retained_message_store.max_messages = 5") { $0.maxRetainedMessages == 5 }
        try check("mqtt.retained_message_store.max_size_bytes = 5") { $0.maxRetainedBytes == 5 }
    }

    @Test(arguments: [
        ("mqtt.receive_maximum = 0", [], "MQTT stays off"),
        ("mqtt.max_packet_size_authenticated = 268435456", [], "MQTT stays off"),
        ("mqtt.session_overflow = drop-head", [], "reject-publish or drop-publish"),
        ("mqtt.ssl_cert_client_id_from = subject_alternative_name", [], "distinguished_name or none"),
        ("anonymous_login_pass = encrypted:abc", [], "anonymous_login_pass = ********"),
        ("web_mqtt.allow_origins.1 = example.com", ["mqtt 1883"], "Web MQTT stays off"),
        ("mqtt.listeners.ssl.1 = 8883", ["mqtt 1883", "web mqtt 15675"], "needs ssl_options.certfile"),
        ("mqtt.durable_queue_type = quorum", ["mqtt 1883", "web mqtt 15675"], "always replicated"),
    ])
    func invalidMQTTSettingWarnsAndClosesDependentListeners(line: String, open: [String], warning: String) throws {
        let configuration = try load(line, plugins: "[rabbitmq_web_mqtt].")
        #expect(enabledProtocols(configuration) == open)
        #expect(configuration.warnings.map { $0.contains(warning) } == [true], "\(configuration.warnings)")
    }
}

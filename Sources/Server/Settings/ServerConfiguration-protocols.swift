import Gateway

// The keys of the optional protocols, and of the WebSocket listeners.
extension ServerConfiguration {
    /// The listeners to open, AMQP's first.
    package var clientListeners: [ConfiguredListener] { listeners.all(tls: tls) }

    /// The sections that a node can run without, so that an invalid value must not prevent the start. Each maps
    /// to the consequence of such a value.
    private static let optionalSections = [
        "stomp": "STOMP stays off", "web_stomp": "Web STOMP stays off", "web_amqp": "Web AMQP stays off",
        "stream": "the stream protocol stays off", "mqtt": "MQTT stays off", "web_mqtt": "Web MQTT stays off",
        "prometheus": "the metrics listeners stay closed", amqp10Section: "the default applies",
        anonymousLoginSection: "MQTT stays off, and AMQP 1.0 refuses anonymous clients",
    ]

    static func optionalSection(of key: String) -> String? {
        if amqp10Keys[key] != nil { return amqp10Section }
        if anonymousLoginKeys[key] != nil { return anonymousLoginSection }
        let section = String(key.prefix { $0 != "." })
        return optionalSections[section] == nil ? nil : section
    }

    /// Records that an optional section has an invalid value, and warns about the consequence.
    mutating func disable(_ section: String, because problem: ConfigurationError) {
        let warning = "\(problem); \(ServerConfiguration.optionalSections[section] ?? section)"
        listeners.disabledSections[section] = warning
        warnings.append(warning)
    }

    /// Makes the health checks report each disabled section that would have had a listener.
    mutating func reportDisabledSections(_ settings: [Setting]) {
        var trial = listeners
        trial.disabledSections = [:]
        let configuredListeners = trial.all(tls: tls)
        for (section, warning) in listeners.disabledSections.sorted(by: { $0.key < $1.key }) {
            trial.disabledSections = [section: warning]
            // The invalid value may be the listener's own address.
            let namesListener = settings.contains {
                $0.key.hasPrefix(section + ".") && $0.value != "none"
                    && ($0.key.contains(".listener") || $0.key.hasSuffix(".port"))
            }
            if namesListener || trial.all(tls: tls) != configuredListeners {
                managementOptions.faults.closedListeners.append(warning)
            }
        }
    }

    static let protocolKeys: [String: Parser] = [
        stompKeys, streamKeys, webKeys("web_stomp", \.listeners.webSTOMP), webKeys("web_amqp", \.listeners.webAMQP),
        mqttKeys, webKeys("web_mqtt", \.listeners.webMQTT), amqp10Keys, anonymousLoginKeys,
    ].reduce([:]) { $0.merging($1) { $1 } }

    private static let stompKeys: [String: Parser] = [
        "enabled_plugins": { configuration, value in
            let names = EnabledPlugins.names(in: value)
            configuration.listeners.plugins = Set(names)
            configuration.warnings += names.compactMap(EnabledPlugins.warning)
            let misspelt = names.filter { EnabledPlugins.meant(by: $0) != nil }
            configuration.managementOptions.faults.ignored += misspelt.compactMap(EnabledPlugins.warning)
            return nil
        },
        "stomp.listeners.tcp": noListeners(\.listeners.stomp.plain, "stomp.listeners.tcp"),
        "stomp.listeners.ssl": noListeners(\.listeners.stomp.encrypted, "stomp.listeners.ssl"),
        "stomp.proxy_protocol": flag(\.listeners.stomp.expectsProxyHeader),
        "stomp.default_user": text(\.broker.stomp.defaultUser),
        "stomp.default_pass": password { $0.broker.stomp.defaultPassword = $1 },
        "stomp.default_vhost": text(\.broker.stomp.defaultVirtualHost),
        "stomp.default_topic_exchange": { configuration, value in
            configuration.broker.stomp.topicExchange = value
            return 1...255 ~= value.utf8.count ? nil : "the name of an exchange"
        },
        "stomp.default_nack_requeue": flag(\.broker.stomp.nackRequeues),
        "stomp.implicit_connect": flag(\.broker.stomp.connectsImplicitly),
        "stomp.ssl_cert_login": flag(\.broker.stomp.logsInByCertificate),
        "stomp.hide_server_info": flag(\.broker.stomp.hidesServer),
        "stomp.login_timeout": milliseconds(\.broker.stomp.loginTimeout, from: 1),
        "stomp.max_frame_size": number(\.broker.stomp.maxFrameSize, 1...(1 << 32)),
        "stomp.max_frame_size_unauthenticated": number(\.broker.stomp.maxFrameSizeBeforeLogin, 1...(16 << 20)),
        "web_stomp.use_http_auth": flag(\.broker.stomp.usesHTTPAuthorization),
        "web_stomp.port": port(\.listeners.webSTOMP, \.plain),
        "web_stomp.ws_frame": { configuration, value in
            configuration.listeners.webSTOMP.options.prefersText = value == "text"
            return ["text", "binary"].contains(value) ? nil : "text or binary"
        },
    ]

    private static let streamKeys: [String: Parser] = [
        "stream.listeners.tcp": noListeners(\.listeners.stream.plain, "stream.listeners.tcp"),
        "stream.listeners.ssl": noListeners(\.listeners.stream.encrypted, "stream.listeners.ssl"),
        "stream.proxy_protocol": flag(\.listeners.stream.expectsProxyHeader),
        "stream.advertised_host": advertisedHost(\.broker.stream.advertised.host),
        "stream.advertised_port": advertisedPort(\.broker.stream.advertised.port),
        "stream.advertised_tls_host": advertisedHost(\.broker.stream.advertisedTLS.host),
        "stream.advertised_tls_port": advertisedPort(\.broker.stream.advertisedTLS.port),
        "stream.frame_max": { configuration, value in
            guard let size = UInt32(value), size == 0 || 8_192...(1 << 30) ~= size else {
                return "0, or a number from 8192 to \(1 << 30)"
            }
            configuration.broker.stream.frameMax = size
            return nil
        },
        "stream.initial_frame_max": number(\.broker.stream.initialFrameMax, 1_024...(1 << 20)),
        "stream.heartbeat": number(\.broker.stream.heartbeatSeconds, 0...65_535),
        "stream.max_super_stream_partitions": number(\.broker.stream.maxSuperStreamPartitions, 1...65_536),
        "stream.ssl_cert_login": flag(\.broker.stream.logsInByCertificate),
    ]

    private static func advertisedHost(_ path: Path<String?>) -> Parser {
        { configuration, value in
            configuration[keyPath: path] = value
            return 1...255 ~= value.utf8.count ? nil : "a host name or an IP address"
        }
    }

    private static func advertisedPort(_ path: Path<Int?>) -> Parser {
        { configuration, value in
            guard let port = UInt16(value), port > 0 else { return "a number from 1 to 65535" }
            configuration[keyPath: path] = Int(port)
            return nil
        }
    }

    private typealias EndpointPath = any WritableKeyPath<WebListeners, WebListeners.Endpoint> & Sendable

    private static func webKeys(_ section: String, _ web: Path<WebListeners>) -> [String: Parser] {
        var keys: [String: Parser] = [
            "\(section).ws_path": { configuration, value in
                configuration[keyPath: web].options.path = value
                return value.hasPrefix("/") && !value.contains("?") ? nil : "a path such as /ws"
            },
            "\(section).proxy_protocol": { configuration, value in
                configuration[keyPath: web].expectsProxyHeader = flag(value) ?? false
                return flag(value) == nil ? "true or false" : nil
            },
        ]
        let endpoints: [(name: String, path: EndpointPath)] = [("tcp", \.plain), ("ssl", \.encrypted)]
        for (name, endpoint) in endpoints {
            keys["\(section).\(name).port"] = port(web, endpoint)
            keys["\(section).\(name).ip"] = { configuration, value in
                configuration[keyPath: web][keyPath: endpoint].host = value
                return value.isEmpty ? "an IP address" : nil
            }
            keys["\(section).\(name).listener"] = { configuration, value in
                let address = listenAddress(value)
                configuration[keyPath: web][keyPath: endpoint] = WebListeners.Endpoint(
                    host: address?.host ?? ListenAddress.everywhere, port: address?.port, isOff: address == nil)
                return address != nil || value == "none" ? nil : "none, a port, or host:port"
            }
        }
        return keys
    }

    private static func port(_ web: Path<WebListeners>, _ endpoint: EndpointPath) -> Parser {
        { configuration, value in
            guard let port = UInt16(value) else { return "a number from 0 to 65535" }
            configuration[keyPath: web][keyPath: endpoint].port = Int(port)
            return nil
        }
    }

    /// The keys that end in a name or number of the user's choice, by their prefix.
    static let protocolLists: [String: @Sendable (_ key: String) -> Parser] = [
        "stomp.listeners.tcp.": { listener(\.listeners.stomp.plain, $0) },
        "stomp.listeners.ssl.": { listener(\.listeners.stomp.encrypted, $0) },
        "stream.listeners.tcp.": { listener(\.listeners.stream.plain, $0) },
        "stream.listeners.ssl.": { listener(\.listeners.stream.encrypted, $0) },
        "mqtt.listeners.tcp.": { listener(\.listeners.mqtt.plain, $0) },
        "mqtt.listeners.ssl.": { listener(\.listeners.mqtt.encrypted, $0) },
        "web_mqtt.allow_origins.": { _ in origin(\.listeners.webMQTT) },
        "web_stomp.allow_origins.": { _ in origin(\.listeners.webSTOMP) },
        "web_amqp.allow_origins.": { _ in origin(\.listeners.webAMQP) },
    ]

    private static func origin(_ web: Path<WebListeners>) -> Parser {
        { configuration, value in
            configuration[keyPath: web].options.allowedOrigins.append(value)
            return value == "*" || value == "null" || (value.contains("://") && !value.contains("*"))
                ? nil : "an origin such as https://app.example.com, or * alone"
        }
    }

    /// Closes the optional listeners whose port is needed for something else, so that they cannot take it first.
    mutating func resolvePortClashes() {
        var usedAddresses = [plainManagement, secureManagement, (try? ownNode())?.address].compactMap(\.self)
        for listener in clientListeners {
            let address = listener.address
            if usedAddresses.contains(where: address.clashes) && !listener.isRequired {
                listeners.closed.insert(listener)
                let name = listener.kind.displayName
                report(closure: "port \(address.port) is used by another listener; the \(name) listener stays closed")
            } else {
                usedAddresses.append(address)
            }
        }
        closeMetricsListeners(because: "its port is used by another listener") {
            usedAddresses.contains(where: $0.clashes)
        }
    }

    /// Closes the TLS listeners of optional protocols whose certificate settings are incomplete.
    mutating func resolveOptionalTLS() {
        func problem(_ options: inout TLSOptions, _ key: String) -> String? {
            do throws(ConfigurationError) {
                _ = try options.resolveCiphers()
                try options.check(for: key)
                return nil
            } catch {
                return "\(errorWithOrigin(error.description)); the listener stays closed"
            }
        }
        var sharedTLS = tls
        var checkedListeners = listeners
        // As for the management API, `verify_none` overrides an inherited demand for a client certificate.
        let webListeners = [\ClientListeners.webSTOMP, \.webAMQP, \.webMQTT]
        for web in webListeners where !checkedListeners[keyPath: web].tls.verifiesPeer {
            let key = checkedListeners[keyPath: web].tls.section + ".fail_if_no_peer_cert"
            if keyOrigins[key] == nil { checkedListeners[keyPath: web].tls.requiresCertificate = false }
        }
        var problems: [String] = []
        for tcp in [\ClientListeners.stomp, \.stream, \.mqtt] {
            guard let key = checkedListeners[keyPath: tcp].encrypted.names.first, let problem = problem(&sharedTLS, key)
            else {
                continue
            }
            problems.append(problem)
            checkedListeners[keyPath: tcp].encrypted.close()
        }
        for web in webListeners where checkedListeners[keyPath: web].encrypted.address() != nil {
            let key = checkedListeners[keyPath: web].tls.section + ".port"
            guard let problem = problem(&checkedListeners[keyPath: web].tls, key) else { continue }
            problems.append(problem)
            checkedListeners[keyPath: web].encrypted.isOff = true
        }
        listeners = checkedListeners
        for problem in problems { report(closure: problem) }
    }
}

import Gateway

/// A key that can restrict client access. A key or variable that resembles it stops the start.
///
/// A key is not listed if every misspelling of it is an error anyway.
struct AccessKey: Sendable {
    /// The name of a list key ends with a dot, after which comes the element's name or number.
    let name: String
    /// Whether a value can admit fewer clients than the default, or is invalid but may be intended to.
    let restricts: @Sendable (_ value: String) -> Bool

    var isList: Bool { name.hasSuffix(".") }

    /// The maximum edit distance. It is lower for names and passwords, whose values give no hint of the intended key.
    var maxEditDistance: Int { name.hasSuffix("_user") || name.hasSuffix("_pass") ? 1 : 2 }

    static let all: [AccessKey] = loginKeys + backendKeys + listeners + certificateKeys

    /// The keys that load definitions. They restrict access, because the node then does not create the default user.
    private static let definitions = ["load_definitions", "management.load_definitions", "definitions.local.path"]

    /// Whether a setting has one of these keys, and a value that restricts access.
    static func restricts(_ setting: Setting) -> Bool {
        all.contains { setting.key.hasPrefix($0.name) && $0.restricts(setting.word) }
    }

    private static let webSections = ["web_stomp", "web_mqtt", "web_amqp"]
    private static let serverTLSSections =
        ["ssl_options", "management.ssl", "prometheus.ssl"] + webSections.map { $0 + ".ssl" }
    static let backendTLSSections = ["auth_ldap.ssl_options", "auth_http.ssl_options", "auth_oauth2.https"]

    private static let loginKeys: [AccessKey] = [
        keys(["mqtt.allow_anonymous", "stomp.implicit_connect"], unless: "true"),
        keys(["anonymous_login_user", "anonymous_login_pass", "amqp1_0.default_user"], unless: "guest"),
        keys(qualifiedKeys(["", "mqtt", "stomp"], "default_user", "default_pass"), unless: "guest"),
        keys(qualifiedKeys(["default_permissions"], "configure", "write", "read"), unless: ".*"),
        keys(["default_user_tags.administrator", "default_user_tags."]) { Bool($0) != nil },
        keys(["http_dispatch.auth_backends.", "ssl_cert_login_from"] + definitions),
        keys(["auth_mechanisms."]) { AuthenticationMechanism(rawValue: $0.uppercased()) != nil },
        keys(["loopback_users.guest", "loopback_users."]) { $0 == "true" },
        keys(qualifiedKeys(["mqtt", "stomp", "stream"], "ssl_cert_login"), unless: "false"),
        keys(["mqtt.ssl_cert_client_id_from"], unless: "none"),
        keys(["guest_access"], unless: "subnet"),
        keys(["web_stomp.use_http_auth", "management.disable_basic_auth"], unless: "false"),
        keys(["management.login_session_timeout"]) { UInt32($0) != nil },
        keys(["prometheus.authentication.enabled"], unless: "false"),
        keys(["credential_validator.validation_backend"], unless: "rabbit_credential_validator_accept_everything"),
        keys(qualifiedKeys(["credential_validator"], "min_length", "regexp")),
    ].flatMap(\.self)

    /// Only variables can misspell these keys. In a file, an unknown key of a backend prevents the start.
    private static let backendKeys: [AccessKey] = [
        keys(["auth_backends.", "auth_cache.cached_backend", "auth_cache.cached_backend.authz"]),
        keys(qualifiedKeys(["auth_http"], "user_path", "vhost_path", "resource_path", "topic_path")),
        keys(qualifiedKeys(["auth_ldap"], "use_ssl", "use_starttls"), unless: "false"),
        keys(qualifiedKeys(["auth_ldap.queries"], "vhost_access", "resource_access", "topic_access")),
        keys(qualifiedKeys(["auth_ldap.groups"], ldapGroups.flatMap { [$0, $0 + "."] })),
        keys(qualifiedKeys(["auth_ldap"], "user_dn_pattern", "dn_lookup_base")),
        keys(qualifiedKeys(["auth_oauth2"], "verify_aud", "require_exp"), unless: "false"),
        keys(qualifiedKeys(["auth_oauth2"], "algorithms.", "issuer", "scope_prefix")),
    ].flatMap(\.self)

    private static let ldapGroups = ["vhost", "configure", "write", "read", "topic_write", "topic_read"]

    private static let listeners: [AccessKey] = {
        let tcpSections = ["", "mqtt", "stomp", "stream"]
        let peerAddresses = ["cluster.listen.ip", "distribution.listener.interface"]
        let addresses = qualifiedKeys(webSections + ["management", "prometheus"], "tcp.ip", "ssl.ip")
        return [
            keys(qualifiedKeys(tcpSections, "listeners.tcp", "listeners.ssl")) { $0 == "none" },
            keys(qualifiedKeys(["listeners"], "tcp.default", "ssl.default"), where: hasSpecificHost),
            keys(qualifiedKeys(tcpSections, "listeners.tcp.", "listeners.ssl."), where: hasSpecificHost),
            keys(qualifiedKeys(webSections, "tcp.listener", "ssl.listener")) { $0 == "none" || hasSpecificHost($0) },
            keys(addresses + peerAddresses) { Int($0) == nil && hasSpecificHost($0 + ":0") },
            keys(["prometheus.tcp.listener"]) { $0 == "none" },
            keys(qualifiedKeys(webSections, "allow_origins."), unless: "*", "none"),
            // Without the header, the clients of a proxy on this machine count as local.
            keys(qualifiedKeys(tcpSections + webSections, "proxy_protocol"), unless: "false"),
        ].flatMap(\.self)
    }()

    private static let certificateKeys: [AccessKey] = [
        keys(qualifiedKeys(serverTLSSections, "verify"), unless: "verify_none"),
        keys(qualifiedKeys(backendTLSSections, "verify") + ["auth_oauth2.https.peer_verification"]) {
            $0 == "verify_peer"
        },
        keys(qualifiedKeys(serverTLSSections, "fail_if_no_peer_cert"), unless: "false"),
        keys(qualifiedKeys(["amqp_client.ssl_options", "amqp10_client.ssl_options"], "cacertfile")),
        keys(qualifiedKeys(serverTLSSections, "depth")) { UInt8($0) != nil },
        keys(qualifiedKeys(serverTLSSections + backendTLSSections, "cacertfile")),
        keys(qualifiedKeys(serverTLSSections + backendTLSSections, "crl_check"), unless: "false"),
        keys(qualifiedKeys(serverTLSSections + ["cluster.ssl_options"], "versions."), unless: "tlsv1", "tlsv1.1"),
        keys(qualifiedKeys(serverTLSSections + ["cluster.ssl_options"], "ciphers.")),
        keys(qualifiedKeys(backendTLSSections, "sni"), unless: "none"),
        keys(qualifiedKeys(["trust_store"], "directory", "refresh_interval"), unless: "0"),
        keys([EnabledPlugins.fileName]) { $0.contains(EnabledPlugins.trustStore) },
    ].flatMap(\.self)

    private static func hasSpecificHost(_ value: String) -> Bool {
        ServerConfiguration.listenAddress(value)?.isWildcard == false
    }

    private static func qualifiedKeys(_ sections: [String], _ names: String...) -> [String] {
        qualifiedKeys(sections, names)
    }

    private static func qualifiedKeys(_ sections: [String], _ names: [String]) -> [String] {
        sections.flatMap { section in names.map { section.isEmpty ? $0 : "\(section).\($0)" } }
    }

    private static func keys(_ names: [String], unless permissiveValues: String...) -> [AccessKey] {
        keys(names, where: { !permissiveValues.contains($0) })
    }

    private static func keys(_ names: [String], where restricts: @escaping @Sendable (String) -> Bool) -> [AccessKey] {
        names.map { AccessKey(name: $0, restricts: restricts) }
    }
}

import Authentication

/// A setting from `advanced.config` or a `RABBITMQ_*` variable, translated to the keys of `rabbitmq.conf`.
struct ImportedSetting {
    /// The key, or for a list the common prefix of its keys.
    let key: String
    let origin: String
    private(set) var settings: [Setting] = []
    private var isList = false
    /// Why the setting could not be translated.
    private(set) var failure: String?

    init(_ key: String, _ value: String, origin: String) {
        self.key = key
        self.origin = origin
        settings = [Setting(key: key, value: value, origin: origin)]
    }

    /// - Parameter members: each with the part of its key that follows `key`, which may be empty.
    init(_ key: String, members: [(String, String)], origin: String) {
        self.key = key
        self.origin = origin
        settings = members.map { Setting(key: $0.isEmpty ? key : "\(key).\($0)", value: $1, origin: origin) }
        isList = true
    }

    init(_ key: String, numbering values: [String], origin: String) {
        self.init(key, members: values.enumerated().map { ("\($0 + 1)", $1) }, origin: origin)
    }

    init(_ key: String, failure: String, origin: String) {
        self.init(key, members: [], origin: origin)
        self.failure = failure
    }

    // MARK: Conflicts

    /// For each key, the other keys that configure the same thing.
    private static let alternatives: [String: [KeyPattern]] = [
        "auth_ldap.queries.tags": ["auth_ldap.groups.tags.*"],
        "auth_ldap.queries.vhost_access": ["auth_ldap.groups.vhost*"],
        "auth_ldap.queries.resource_access": [
            "auth_ldap.groups.configure*", "auth_ldap.groups.write*", "auth_ldap.groups.read*",
        ],
        "auth_ldap.queries.topic_access": ["auth_ldap.groups.topic_*"],
        "load_definitions": ["management.load_definitions", "definitions.local.path"],
    ]

    /// The stricter value of each switch, by the last part of its key.
    private static let strictValues: [Substring: String] = [
        "verify": "verify_peer", "fail_if_no_peer_cert": "true", "allow_anonymous": "false", "tcp": "none",
        "anonymous_login_user": "none", "disable_basic_auth": "true", "verify_aud": "true", "ip": "127.0.0.1",
    ]

    func competes(with other: Setting) -> Bool {
        other.key == key || isList && other.key.hasPrefix(key + ".")
            || ImportedSetting.alternatives[key, default: []].contains { $0.matches(other.key) }
    }

    /// Whether this setting is known to admit fewer clients than those that compete with it.
    func isStricter(than others: [Setting]) -> Bool {
        let values = Set(settings.map(\.value))
        let name = key.split(separator: ".").last ?? ""
        if key.hasPrefix("loopback_users.") { return values == ["true"] }
        if ["auth_mechanisms", "versions", "algorithms", "allow_origins"].contains(name) {
            return !values.isEmpty && values.isStrictSubset(of: others.map(\.value))
        }
        if key.contains("listeners."), values != ["none"] {
            // The listeners are stricter only if they add neither a port nor an address.
            return !values.isEmpty
                && values.allSatisfy { address in
                    others.contains { address == $0.value || address.hasSuffix(":" + $0.value) }
                }
        }
        return ImportedSetting.strictValues[name].map { values == [$0] } ?? false
    }

    // MARK: Validity

    /// The parts of keys, and RabbitMQ's Erlang names, that decide who may connect and what they may do.
    static let accessNames = [
        "algorithms", "allow_anonymous", "allow_origins", "anonymous_login_pass", "anonymous_login_user",
        "auth_backends", "auth_mechanisms", "authentication", "cacertfile", "cacerts", "cached_backend", "certfile",
        "certs_keys", "crl_check", "default_pass", "default_permissions", "default_user", "default_user_tags",
        "default_users", "disable_basic_auth", "fail_if_no_peer_cert", "ip", "issuer", "keyfile", "listeners",
        "load_definitions", "loopback_users", "proxy_protocol", "queries", "resource_access_query", "resource_path",
        "restrictions", "sni_hosts", "ssl_cert_client_id_from", "ssl_cert_login_from", "ssl_listeners", "tag_queries",
        "tcp_listeners", "topic_access_query", "topic_path", "use_ssl", "use_starttls", "validation_backend", "verify",
        "verify_aud", "verify_fun", "versions", "vhost_access_query", "vhost_path",
    ]

    /// Whether ignoring the setting could admit more clients. A misspelt name counts too.
    var restrictsAccess: Bool {
        key.split(separator: ".").contains { String($0).nearest(of: ImportedSetting.accessNames) != nil }
    }

    /// Why the setting cannot take effect; nil if it can.
    var invalidReason: String? { failure ?? settings.lazy.compactMap(ImportedSetting.invalidReason).first }

    private static func invalidReason(of setting: Setting) -> String? {
        let reason = "Warren has no such setting"
        guard ServerConfiguration.hasEffect(setting) else { return reason }
        if let outcome = LoginKey.outcome(of: setting.key, setting.value) { return outcome == .unknown ? reason : nil }
        var trial = ServerConfiguration()
        return ServerConfiguration.parser(setting.key)?(&trial, setting.value).map { "expected \($0)" }
    }
}

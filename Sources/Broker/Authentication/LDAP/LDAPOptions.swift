package import Gateway
package import Logging
import Primitives

/// The `auth_ldap.*` settings.
package struct LDAPOptions: BackendOptions {
    /// Whose credentials a search uses: `dn_lookup_bind` or `other_bind`.
    struct Account: Sendable {
        /// `as_user` or `anon`. As in RabbitMQ, it takes precedence over a name and a password.
        var mode: String?
        var name: String?
        var password: String?

        /// Nil for the credentials of the user who logs in.
        var identity: LDAPIdentity? {
            guard mode == nil else { return mode == "anon" ? .anonymous : nil }
            guard let name, let password else { return nil }
            return LDAPIdentity(name: name, password: Array(password.utf8)) ?? .anonymous
        }

        mutating func apply(_ part: Substring?, _ value: String) -> KeyOutcome {
            switch part {
            case nil:
                mode = value
                return value == "as_user" || value == "anon" ? .applied : .invalid(expected: "as_user or anon")
            case "user_dn": name = value
            case "password" where value.hasPrefix("encrypted:"):
                return .unsupported(reason: "encrypted values are not supported")
            case "password": password = value
            default: return .unknown
            }
            return .applied
        }

        func problem(_ key: String, allowsAnonymous: Bool) -> String? {
            guard mode == nil, name != nil || password != nil else { return nil }
            guard identity != nil else { return "\(key).user_dn and \(key).password must be set together" }
            return identity == .anonymous && !allowsAnonymous
                ? "\(key).password and \(key).user_dn must not be empty, unless auth_ldap.anon_auth is true" : nil
        }
    }

    package static let names = ["ldap"]
    package static let keyPrefix = "auth_ldap."

    private var serversByKey: [String: String] = [:]
    private(set) var port: UInt16 = 389
    private(set) var poolSize = 16
    /// Shorter than the clients' handshake timeout, so that there is time to try the next backend of the chain.
    private(set) var timeout = Interval.seconds(5)
    private(set) var idleTimeout = Interval.seconds(300)
    private(set) var usesLDAPS = false
    /// Nil unless `use_starttls` is set.
    private(set) var wantsStartTLS: Bool?
    private(set) var tls = ClientTLSOptions()
    private(set) var userDNPattern = "${username}"
    private(set) var userBindPattern: String?
    private(set) var lookupAttribute: String?
    private(set) var lookupBase: String?
    private(set) var lookupAccount = Account()
    private(set) var otherAccount = Account()
    private(set) var rules = LDAPRules()
    private var groupLookupBase: String?
    private var allowsAnonymous = false

    package init() {}

    /// The hosts, in the order of the numbers in their keys.
    var servers: [String] { serversByKey.sorted { ($0.key.count, $0.key) < ($1.key.count, $1.key) }.map(\.value) }
    var groupBase: String? { groupLookupBase ?? lookupBase }

    func usesStartTLS(with host: String) -> Bool { !usesLDAPS && wantsStartTLS ?? !host.isLoopbackHost }
    func usesTLS(with host: String) -> Bool { usesLDAPS || usesStartTLS(with: host) }

    package mutating func apply(_ key: String, _ value: String) -> KeyOutcome {
        let parts = key.split(separator: ".", maxSplits: 1)
        let rest = parts.dropFirst().first
        let valueUnlessNone = value == "none" ? nil : value
        switch (parts.first ?? "", rest) {
        case ("servers", nil), ("ssl_options", nil):
            return valueUnlessNone == nil ? .applied : .invalid(expected: "none")
        case ("servers", let position?):
            guard LDAPOptions.isHost(value) else {
                return .invalid(expected: "a host name or an IP address, without a port")
            }
            serversByKey[String(position)] = value
        case ("port", nil):
            guard let number = UInt16(value), number > 0 else { return .invalid(expected: "a port") }
            port = number
        case ("connection_pool_size", nil):
            guard let number = Int(value), number > 0 else { return .invalid(expected: "a positive number") }
            poolSize = min(number, 64)
        case ("timeout", nil) where value == "infinity", ("idle_timeout", nil) where value == "infinity":
            return .ignored(reason: "Warren always has a limit, and uses its default")
        case ("timeout", nil): return .milliseconds(value, &timeout)
        case ("idle_timeout", nil): return .milliseconds(value, from: 0, &idleTimeout)
        case ("log", nil): return .ignored(reason: "the cause of every refused login is logged")
        case ("use_ssl", nil): return .flag(value, &usesLDAPS)
        case ("use_starttls", nil):
            var isOn = false
            defer { wantsStartTLS = isOn }
            return .flag(value, &isOn)
        case ("anon_auth", nil): return .flag(value, &allowsAnonymous)
        case ("ssl_options", let name?): return applyTLSKey(String(name), value)
        case ("user_dn_pattern", nil) where !LDAPOptions.namesUser(value),
            ("user_bind_pattern", nil) where valueUnlessNone != nil && !LDAPOptions.namesUser(value):
            return .invalid(expected: "a pattern with ${username} or ${ad_user}")
        case ("user_dn_pattern", nil): userDNPattern = value
        case ("user_bind_pattern", nil): userBindPattern = valueUnlessNone
        case ("dn_lookup_attribute", nil):
            guard LDAPText.isAttribute(value) else { return .invalid(expected: "the name of an attribute") }
            lookupAttribute = valueUnlessNone
        case ("dn_lookup_base", nil): lookupBase = valueUnlessNone
        case ("group_lookup_base", nil): groupLookupBase = valueUnlessNone
        case ("dn_lookup_bind", _): return lookupAccount.apply(rest, value)
        case ("other_bind", _): return otherAccount.apply(rest, value)
        case ("queries", let name?): return rules.applyQuery(name, value)
        case ("groups", let name?): return rules.applyGroup(name, value)
        default: return .unknown
        }
        return .applied
    }

    private mutating func applyTLSKey(_ key: String, _ value: String) -> KeyOutcome {
        switch key {
        case "password": return .unsupported(reason: "libldap cannot read an encrypted key")
        case "sni", "server_name_indication":
            // For LDAP, RabbitMQ treats `none` as if the key were not set.
            if value == "none" { return .applied }
            return LDAPOptions.isHost(value) ? tls.apply(key, value) : .invalid(expected: "a host name")
        default: return tls.apply(key, value)
        }
    }

    /// Whether a pattern contains the user name. Without it, every user would bind as the same entry.
    private static func namesUser(_ pattern: String) -> Bool {
        pattern.contains("${username}") || pattern.contains("${ad_user}")
    }

    private static func isHost(_ text: String) -> Bool {
        !text.isEmpty && text.utf8.allSatisfy { $0.isASCIIAlphanumeric || "-._:".utf8.contains($0) }
            && text.count { $0 == ":" } != 1
    }

    package var problems: [String] {
        let conditions = [
            (serversByKey.isEmpty, "servers.1 is not set, but auth_backends lists ldap"),
            (usesLDAPS && wantsStartTLS == true, "use_starttls cannot be combined with auth_ldap.use_ssl"),
            (lookupAttribute != nil && lookupBase == nil, "dn_lookup_attribute needs auth_ldap.dn_lookup_base"),
            (rules.usesNestedGroups && groupBase == nil, "group_lookup_base is not set, but nested groups need it"),
            (
                tls.certificateFile == nil && tls.keyFile != nil,
                "ssl_options.keyfile needs auth_ldap.ssl_options.certfile"
            ),
        ]
        let accounts = [
            lookupAccount.problem("auth_ldap.dn_lookup_bind", allowsAnonymous: allowsAnonymous),
            otherAccount.problem("auth_ldap.other_bind", allowsAnonymous: allowsAnonymous),
        ]
        return conditions.filter(\.0).map { LDAPOptions.keyPrefix + $0.1 } + accounts.compactMap(\.self)
            + rules.problems
    }

    package func makeBackend(logger: Logger) throws(ConfigurationError) -> any Authenticator {
        try LDAPBackend(self, logger: logger)
    }
}

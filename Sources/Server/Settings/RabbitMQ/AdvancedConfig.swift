import Authentication
import Gateway

/// Translates the settings of RabbitMQ's Erlang applications, as in `advanced.config`, to keys.
struct AdvancedConfig {
    static let fileName = "advanced.config"

    /// The key prefix of each Erlang application.
    private static let prefixes = [
        "rabbit": "", "rabbitmq_amqp1_0": "amqp1_0.", "rabbitmq_auth_backend_cache": "auth_cache.",
        "rabbitmq_auth_backend_http": "auth_http.", "rabbitmq_auth_backend_ldap": "auth_ldap.",
        "rabbitmq_auth_backend_oauth2": "auth_oauth2.", "rabbitmq_management": "management.", "rabbitmq_mqtt": "mqtt.",
        "rabbitmq_prometheus": "prometheus.", "rabbitmq_stomp": "stomp.", "rabbitmq_stream": "stream.",
        "rabbitmq_trust_store": "trust_store.", "rabbitmq_web_amqp": "web_amqp.",
        "rabbitmq_web_dispatch": "http_dispatch.", "rabbitmq_web_mqtt": "web_mqtt.", "rabbitmq_web_stomp": "web_stomp.",
    ]

    /// The names that differ in `rabbitmq.conf`, in whichever section they occur.
    private static let renamedParts = [
        "tcp_listeners": "listeners.tcp", "ssl_listeners": "listeners.ssl", "tcp_config": "tcp", "ssl_config": "ssl",
        "tag_queries": "queries.tags", "vhost_access_query": "queries.vhost_access",
        "resource_access_query": "queries.resource_access", "topic_access_query": "queries.topic_access",
        "extra_scopes_source": "additional_scopes_key",
    ]

    private static let renamedKeys = [
        "auth_ldap.pool_size": "auth_ldap.connection_pool_size", "auth_oauth2.key_config": "auth_oauth2",
        "auth_oauth2.cacertfile": "auth_oauth2.https.cacertfile",
        "auth_oauth2.crl_check": "auth_oauth2.https.crl_check",
        "auth_oauth2.peer_verification": "auth_oauth2.https.verify", "auth_oauth2.verify": "auth_oauth2.https.verify",
        "definitions.local_path": "load_definitions", "management.load_definitions": "load_definitions",
        "management.ssl.ssl_opts": "management.ssl", "prometheus.ssl.ssl_opts": "prometheus.ssl",
        "stomp.default_user.login": "stomp.default_user",
        "stomp.default_user.passcode": "stomp.default_pass",
    ]

    let origin: String

    func read(_ text: String, into merged: inout MergedSettings, precedence: MergedSettings.Precedence) {
        if text.split(whereSeparator: \.isNewline).allSatisfy({ $0.trimmed.first ?? "%" == "%" }) { return }
        do throws(ErlangSyntaxError) {
            guard let applications = try ErlangTerm(parsing: Array(text.utf8)).properties else {
                return merged.reject(
                    text, because: "\(origin): expected [{application, [{name, Value}, ...]}, ...]",
                    precedence: precedence)
            }
            var imports: [ImportedSetting] = []
            for (application, term) in applications {
                for element in term.elements ?? [term] {
                    if let pair = element.pair {
                        imports += settings(application: application, name: pair.name, pair.value)
                    } else {
                        merged.reject(
                            element.source, because: "\(origin): \(application): expected {name, Value}",
                            precedence: precedence)
                    }
                }
            }
            merged.add(imports, precedence: precedence)
        } catch {
            merged.reject(text, because: "\(origin):\(error.line): expected \(error.expected)", precedence: precedence)
        }
    }

    func settings(application: String, name: String, _ term: ErlangTerm) -> [ImportedSetting] {
        if let prefix = AdvancedConfig.prefixes[application] { return settings(prefix: prefix, name: name, term) }
        if application == "rabbitmq_shovel" && name == "shovels" {
            guard let shovels = term.properties else { return [unsupportedSetting("shovel.static")] }
            return shovels.map { singleSetting(StaticShovelSettings.prefix + $0.name, $0.value.source) }
        }
        guard let nearest = application.nearest(of: AdvancedConfig.prefixes.keys.sorted()) else {
            return [failedSetting(application, "Warren has no setting for its \(name)")]
        }
        return [failedSetting("\(application).\(name)", "the application is unknown; did you mean \(nearest)?")]
    }

    private func settings(prefix: String, name: String, _ term: ErlangTerm) -> [ImportedSetting] {
        let path = prefix + (AdvancedConfig.renamedParts[name] ?? name)
        let key = AdvancedConfig.renamedKeys[path] ?? path
        if term == .atom("undefined") { return key == "consumer_timeout" ? [singleSetting(key, "infinity")] : [] }
        if term == .atom("none") && key == "load_definitions" { return [] }
        if let settings = loginSettings(key, term) ?? nodeSettings(key, term) { return settings }
        if let text = AdvancedConfig.value(term) { return [singleSetting(key, text)] }
        guard let elements = term.elements else { return [unsupportedSetting(key)] }
        if elements.isEmpty, let intendedName = name.nearest(of: ImportedSetting.accessNames), intendedName != name {
            return [failedSetting(key, "the name is unknown; did you mean \(intendedName)?")]
        }
        let texts = elements.compactMap(\.text)
        if !texts.isEmpty && texts.count == elements.count {
            return [ImportedSetting(key, numbering: texts, origin: origin)]
        }
        let nested = elements.compactMap(\.pair).flatMap { settings(prefix: key + ".", name: $0.name, $0.value) }
        return term.properties == nil ? nested + [unsupportedSetting(key)] : nested
    }

    /// Translates the login settings whose Erlang terms have a special form. Returns nil for all other settings.
    private func loginSettings(_ key: String, _ term: ErlangTerm) -> [ImportedSetting]? {
        let texts = AdvancedConfig.convertAll(of: term) { $0.text }
        switch key {
        case _ where key.hasPrefix("auth_ldap.queries."): return [singleSetting(key, term.source)]
        case "loopback_users":
            guard let users = term.text == "none" ? [] : texts else { return [unsupportedSetting(key)] }
            return (users.contains("guest") ? [] : [singleSetting("\(key).guest", "false")])
                + users.map { singleSetting("\(key).\($0)", "true") }
        case "default_user_tags":
            return [list(key, texts.map { $0.isEmpty ? [("administrator", "false")] : $0.map { ($0, "true") } })]
        case "default_permissions":
            guard let texts, texts.count == 3 else { return [unsupportedSetting(key)] }
            return zip(["configure", "write", "read"], texts).map { singleSetting("\(key).\($0)", $1) }
        case "auth_backends", "http_dispatch.auth_backends":
            guard let chain = AdvancedConfig.convertAll(of: term, AdvancedConfig.roles) else {
                return [unsupportedSetting(key)]
            }
            let members = chain.enumerated().flatMap { index, roles in
                roles.map { ($0.isEmpty ? "\(index + 1)" : "\(index + 1).\($0)", $1) }
            }
            return [list(key, members)]
        case "auth_cache.cached_backend": return [list(key, AdvancedConfig.roles(term))]
        case "auth_ldap.other_bind", "auth_ldap.dn_lookup_bind":
            guard let pair = term.pair, pair.name != "encrypted" else {
                return [list(key, AdvancedConfig.value(term).map { [("", $0)] })]
            }
            return [list(key, AdvancedConfig.value(pair.value).map { [("user_dn", pair.name), ("password", $0)] })]
        case _ where key.hasSuffix(".server_name_indication") && term == .atom("disable"):
            return [singleSetting(key, "none")]
        case _ where key.contains(".scope_aliases."):
            return texts.map { [singleSetting(key, $0.joined(separator: " "))] }
        case _ where key.contains(".signing_keys."):
            if term.pair?.name == "pem_file", let path = term.pair?.value.text { return [singleSetting(key, path)] }
            return [failedSetting(key, "put the signing key into a file, and name that in rabbitmq.conf")]
        default: return nil
        }
    }

    /// Translates nodes, listeners and resource limits. Returns nil for all other settings.
    private func nodeSettings(_ key: String, _ term: ErlangTerm) -> [ImportedSetting]? {
        switch key {
        case _ where key.hasSuffix("listeners.tcp") || key.hasSuffix("listeners.ssl"):
            guard let addresses = AdvancedConfig.convertAll(of: term, AdvancedConfig.address) else {
                return [unsupportedSetting(key)]
            }
            if addresses.isEmpty { return [list(key, [("", "none")])] }
            return [ImportedSetting(key, numbering: addresses, origin: origin)]
        case _ where key.hasSuffix(".ip"): return AdvancedConfig.host(term).map { [singleSetting(key, $0)] }
        case "cluster_nodes":
            var nodes = term
            if case .tuple(let parts) = term, let first = parts.first { nodes = first }
            guard let names = AdvancedConfig.convertAll(of: nodes, { $0.text }) else {
                return [unsupportedSetting(key)]
            }
            // Sort the names: each node's file may order them differently, but all must be advised the same lines.
            let list = ImportedSetting(
                String(ServerConfiguration.nodePrefix.dropLast()), numbering: names.sorted(), origin: origin)
            return names.isEmpty ? [] : [list]
        case "default_consumer_prefetch":
            // As with `basic.qos`, a global count applies to each consumer.
            guard let pair = term.pair, Bool(pair.name) != nil else { return nil }
            return pair.value.text.map { [singleSetting(key, $0)] }
        case "management.listener":
            guard let options = term.properties else { return [unsupportedSetting(key)] }
            let isSecure = options.contains { $0.name == "ssl" && $0.value == .atom("true") }
            let prefix = isSecure ? "management.ssl." : "management.tcp."
            let usedOptions = options.filter { $0.name != "ssl" && (isSecure || $0.name != "ssl_opts") }
            return (isSecure ? [singleSetting(key + ".ssl", "true")] : [])
                + usedOptions.flatMap { settings(prefix: prefix, name: $0.name, $0.value) }
        case "vm_memory_high_watermark", "disk_free_limit":
            let isAbsolute = term.pair.map { $0.name == "absolute" } ?? (key == "disk_free_limit")
            return [list(key, (term.pair?.value ?? term).text.map { [(isAbsolute ? "absolute" : "relative", $0)] })]
        default: return nil
        }
    }

    private func singleSetting(_ key: String, _ value: String) -> ImportedSetting {
        ImportedSetting(key, value, origin: origin)
    }

    private func list(_ key: String, _ members: [(String, String)]?) -> ImportedSetting {
        members.map { ImportedSetting(key, members: $0, origin: origin) } ?? unsupportedSetting(key)
    }

    private func failedSetting(_ key: String, _ reason: String) -> ImportedSetting {
        ImportedSetting(key, failure: reason, origin: origin)
    }

    private func unsupportedSetting(_ key: String) -> ImportedSetting {
        failedSetting(key, "Warren does not support a value of this form")
    }

    // MARK: Values

    /// Returns nil unless the term is a list, all of whose elements can be converted.
    private static func convertAll<Value>(of term: ErlangTerm, _ convert: (ErlangTerm) -> Value?) -> [Value]? {
        let values = term.elements?.compactMap(convert)
        return values?.count == term.elements?.count ? values : nil
    }

    /// An encrypted value gets the prefix `encrypted:` as in `rabbitmq.conf`, so that its key rejects it.
    private static func value(_ term: ErlangTerm) -> String? {
        guard let pair = term.pair, pair.name == "encrypted" else { return term.text }
        return pair.value.text.map { "encrypted:" + $0 }
    }

    /// Reads `Backend`, `{Authentication, Authorization}` or `{Authentication, [Authorization]}`.
    private static func roles(_ term: ErlangTerm) -> [(String, String)]? {
        func name(_ module: String) -> String { String(module.trimmingPrefix("rabbit_auth_backend_")) }
        guard let pair = term.pair else { return term.text.map { [("", name($0))] } }
        let authorizers = pair.value.elements ?? [pair.value]
        guard authorizers.count == 1, let authorizer = authorizers[0].text else { return nil }
        return [("authn", name(pair.name)), ("authz", name(authorizer))]
    }

    /// Reads `Port`, `{Host, Port}` or `{Host, Port, Family}`.
    private static func address(_ term: ErlangTerm) -> String? {
        guard case .tuple(let parts) = term else { return term.text }
        guard parts.count >= 2, let host = host(parts[0]), let port = parts[1].text else { return nil }
        return host == "auto" ? port : "\(host):\(port)"
    }

    /// Reads a string, or an IP address as a tuple of four or eight numbers.
    private static func host(_ term: ErlangTerm) -> String? {
        guard case .tuple(let parts) = term else { return term.text }
        guard let numbers = convertAll(of: .list(parts), { $0.text.flatMap { UInt16($0) } }) else { return nil }
        if numbers.count == 4 { return numbers.map { String($0) }.joined(separator: ".") }
        return numbers.count == 8 ? numbers.map { String($0, radix: 16) }.joined(separator: ":") : nil
    }
}

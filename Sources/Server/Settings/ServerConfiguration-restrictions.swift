import Discovery
import Gateway
import PeerLink

// Handles access restrictions that cannot be applied as written.
extension ServerConfiguration {
    private var requiredAddresses: [ListenAddress] {
        clientListeners.filter(\.isRequired).map(\.address) + [plainManagement, secureManagement].compactMap(\.self)
    }

    /// The hosts that the node must bind in order to start.
    var requiredHosts: Set<String> {
        Set(requiredAddresses.filter { !$0.isWildcard }.map(\.host) + [discovery?.listenHost].compactMap(\.self))
    }

    /// Keeps client listeners closed, with a warning and a failing health check.
    package mutating func closeListeners(because reason: String, where isIncluded: (ConfiguredListener) -> Bool) {
        for listener in clientListeners where isIncluded(listener) {
            listeners.closed.insert(listener)
            report(closure: "\(reason); the \(listener.kind.displayName) listener stays closed (\(listener.address))")
        }
    }

    /// Closes the listeners that a key would have protected. The management API stays open locally for health checks.
    mutating func close(protectedBy key: String, because reason: String) {
        let section = String(key.prefix { $0 != "." })
        switch section {
        case "amqp_client", "amqp10_client", "cluster", "credential_validator", "distribution": break
        case "prometheus":
            managementOptions.metricsHosts = .none
            closeMetricsListeners(because: reason)
        case "management", "http_dispatch": restrictManagementToLoopback(because: reason)
        case "listeners", "proxy_protocol": closeListeners(because: reason, where: \.isRequired)
        case "web_stomp", "web_mqtt", "web_amqp":
            closeListeners(because: reason) { $0.kind.protocolName.hasSuffix(section.replacing("_", with: "-")) }
        case "mqtt", "stomp", "stream": closeListeners(because: reason) { $0.clientProtocol.rawValue == section }
        case "ssl_options", "ssl_cert_login_from", "trust_store", "enabled_plugins":
            closeListeners(because: reason) { $0.tls != nil }
            if secureManagement != nil && key.hasPrefix("ssl_options") { restrictManagementToLoopback(because: reason) }
        default:
            closeListeners(because: reason) { _ in true }
            closeMetricsListeners(because: reason)
            restrictManagementToLoopback(because: reason)
        }
    }

    private mutating func restrictManagementToLoopback(because reason: String) {
        if !management.isLoopback { management.host = "127.0.0.1" }
        if secureManagement?.isLoopback == false { secureManagement?.host = "127.0.0.1" }
        report(closure: "\(reason); the management API is closed to other machines")
    }

    mutating func report(closure: String) {
        warnings.append(closure)
        managementOptions.faults.closedListeners.append(closure)
    }

    mutating func report(ignored: String) {
        warnings.append(ignored)
        managementOptions.faults.ignored.append(ignored)
    }

    /// Reports the variables that look like settings and have no effect.
    mutating func report(unknownVariables variables: [String: String], besides settings: [Setting]) {
        var variables = variables
        for name in ["WARREN_DEFAULT_USER_FILE", "WARREN_DEFAULT_PASS_FILE"] {
            guard variables.removeValue(forKey: name) != nil else { continue }
            if firstUser.password == FirstUser().password { firstUser.isLocked = true }
            let outcome = firstUser.isLocked ? ", \(FirstUser.lockNotice)" : ""
            report(ignored: "\(name) names a file that is empty or cannot be read\(outcome)")
        }
        let sections = ["AUTH_BACKENDS", "AUTH_CACHE", "AUTH_HTTP", "AUTH_LDAP", "AUTH_OAUTH2", "MANAGEMENT_OAUTH"]
        for (name, value) in variables.sorted(by: { $0.key < $1.key }) {
            guard let section = sections.first(where: { name.hasPrefix("WARREN_\($0)_") })?.lowercased(),
                !value.isEmpty, !RabbitMQEnvironment.describesService(name, value)
            else { continue }
            report(ignored: "\(name) has no effect: the login backends have no such setting")
            // In a file, an unknown key of a backend stops the start, because it may be meant as a restriction.
            let key = String(name.dropFirst("WARREN_".count))
            // A script may have copied a secret from the variable into a file.
            if Self.usesBackend(of: section, in: settings),
                !settings.contains(where: { $0.isSecret && $0.value == value }),
                LoginKey.key(ofVariable: key, value: value, includesIgnored: true) == nil
            {
                close(protectedBy: "auth_backends", because: "\(name) is unknown")
            }
        }
        for line in ConfigurationFile.unknownVariableWarnings(variables, keys: ServerConfiguration.keys) {
            report(ignored: line)
        }
    }

    private static func usesBackend(of section: String, in settings: [Setting]) -> Bool {
        let name = section.trimmingPrefix("auth_").replacing("oauth2", with: "oauth")
        return settings.contains { $0.key.contains("backend") && $0.word.contains(name) }
    }

    // MARK: RabbitMQ's keys

    /// Applies the metrics restrictions, and handles the RabbitMQ restrictions that are invalid or not enforced.
    mutating func resolveRestrictions(_ settings: [Setting]) {
        managementOptions.metricsHosts = MetricsHosts(settings, tls: managementTLS)
        if managementOptions.metricsHosts.plain.isEmpty
            && (secureManagement == nil || managementOptions.metricsHosts.secure.isEmpty)
            && metricsListeners.secure == nil
        {
            let line = "prometheus: no management listener meets these restrictions, so metrics are served only locally"
            warnings.append(errorWithOrigin(line).description)
        }
        for setting in settings {
            if setting.key.hasPrefix("web_") && setting.key.hasSuffix(".crl_check") && setting.word != "false" {
                closeListeners(because: "\(setting.origin): \(setting.redactedText): revocation lists are not checked")
                {
                    $0.tls.map { $0.verifiesPeer && setting.key.hasPrefix($0.section) } ?? false
                }
            } else if let expected = expectedValue(of: setting) {
                report(ignored: "\(setting.origin): \(setting.redactedText): expected \(expected)")
            }
        }
    }

    /// Describes the valid values if a setting is invalid. It covers the restrictions whose parsers accept any value.
    private func expectedValue(of setting: Setting) -> String? {
        if setting.key == "management.login_session_timeout" {
            return managementOptions.sessionMinutes == nil ? "a positive number of minutes" : nil
        }
        if KeyPattern("prometheus.*.ip").matches(setting.key) {
            return PeerAddress(host: setting.word, port: 0).isNumeric ? nil : "an IP address"
        }
        let isDepth = ServerConfiguration.tlsKeys[setting.key] != nil && setting.key.hasSuffix(".depth")
        return isDepth && UInt8(setting.word) == nil ? "a number from 0 to 255" : nil
    }

    /// Refuses the limits on which servers a login backend, a shovel or a federation link trusts that have no effect.
    static func unenforcedClientRestrictions(in settings: [Setting]) -> [ConfigurationError] {
        let sections: [KeyPattern] = ["auth_*.ssl_options.*", "auth_oauth2.*https.*", "amqp*_client.ssl_options.*"]
        let options = settings.filter { setting in
            let section = String(setting.key.prefix { $0 != "." })
            return sections.contains { $0.matches(setting.key) }
                && (section.hasPrefix("amqp") || usesBackend(of: section, in: settings))
        }
        return options.compactMap { setting in
            func list(_ name: String) -> Substring? {
                setting.key.firstRange(of: name).map { setting.key[..<$0.upperBound] }
            }
            let reason: String
            if setting.key.hasPrefix("auth_") && setting.key.hasSuffix(".depth") {
                reason = "remove it, and limit the path length in the CA's certificate"
            } else if setting.key.hasPrefix("amqp") && setting.key.hasSuffix(".crl_check") && setting.word != "false" {
                reason = "remove it, and take a CA that you no longer trust out of cacertfile"
            } else if list(".ciphers.") != nil {
                reason = "remove it, and limit the cipher suites on the server"
            } else if let versions = list(".versions."), setting.word == TLSVersionName.tls13.rawValue,
                !options.contains(where: { $0.key.hasPrefix(versions) && $0.word == TLSVersionName.tls12.rawValue })
            {
                reason = "remove it, and turn TLS 1.2 off on the server"
            } else {
                return nil
            }
            return ConfigurationError("\(setting.origin): \(setting.key) is not enforced; \(reason)")
        }
    }
}

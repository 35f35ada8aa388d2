package import Gateway

extension ServerConfiguration {
    package static func problems(_ settings: [Setting], on machine: Machine = Machine()) -> [ConfigurationError] {
        checked(settings, on: machine).problems
    }

    /// Applies settings exactly as they are spelt, and collects their problems.
    static func checked(
        _ settings: [Setting], on machine: Machine
    ) -> (configuration: ServerConfiguration, problems: [ConfigurationError]) {
        var configuration = ServerConfiguration()
        var problems: [ConfigurationError] = []
        let settings = settings.withoutOldNames.map(read)
        for setting in settings {
            var trial = ServerConfiguration()
            do throws(ConfigurationError) { try trial.apply(setting) } catch { problems.append(error) }
        }
        let effectiveSettings = configuration.withoutContradictions(last(of: settings))
        // These sections inherit `ssl_options`, so their own keys are applied after it.
        let inheritingSections = [managementTLSSection, "web_stomp.ssl", "web_amqp.ssl", "web_mqtt.ssl"]
        let inherits = { (setting: Setting) in inheritingSections.contains { setting.key.hasPrefix($0 + ".") } }
        for setting in effectiveSettings where !inherits(setting) { try? configuration.apply(setting) }
        configuration.resolveCiphers(\.tls, &problems)
        configuration.resolveCiphers(\.peerTLS, &problems)
        configuration.managementTLS = configuration.tls.inherited(by: managementTLSSection)
        configuration.listeners.webSTOMP.tls = configuration.tls.inherited(by: inheritingSections[1])
        configuration.listeners.webAMQP.tls = configuration.tls.inherited(by: inheritingSections[2])
        configuration.listeners.webMQTT.tls = configuration.tls.inherited(by: inheritingSections[3])
        for setting in effectiveSettings where inherits(setting) { try? configuration.apply(setting) }
        configuration.resolveInheritedVerification(Set(effectiveSettings.map(\.key)))
        configuration.resolveCiphers(\.managementTLS, &problems)
        configuration.resolveTrustStore(effectiveSettings, &problems)
        configuration.resolveOptionalTLS()
        configuration.resolveAMQP10(effectiveSettings)
        configuration.resolveLogins(effectiveSettings, &problems)
        configuration.resolvePasswordRule(effectiveSettings, &problems)
        configuration.resolveBuiltInPassword()
        configuration.broker.opensEventsToAll = configuration.listeners.plugins.contains(EnabledPlugins.events)
        configuration.broker.clusterName = configuration.clusterName
        configuration.resolveDiscovery(effectiveSettings, on: machine, &problems)
        configuration.checkCombinedSettings(on: machine, &problems)
        configuration.resolvePeerInterface(on: machine)
        configuration.resolveMetricsListeners(effectiveSettings)
        configuration.resolvePortClashes()
        configuration.reportDisabledSections(effectiveSettings)
        configuration.resolveRestrictions(effectiveSettings)
        problems += unenforcedClientRestrictions(in: effectiveSettings)
        return (configuration, problems)
    }

    /// Returns the settings that take effect: the last one for each key, in their original order.
    package static func effective(_ settings: [Setting]) -> [Setting] {
        var configuration = ServerConfiguration()
        return configuration.withoutContradictions(last(of: settings.withoutOldNames.map(read))).filter(hasEffect)
    }

    static func last(of settings: [Setting]) -> [Setting] {
        var seen: Set<String> = []
        return settings.reversed().filter { seen.insert($0.key).inserted }.reversed()
    }

    /// Decides whether the management API inherits the client certificate requirement of `ssl_options`. It does not if
    /// its own peer verification is off. Implicit inheritance causes a warning, because it differs from RabbitMQ and
    /// locks users without a certificate out of the console.
    private mutating func resolveInheritedVerification(_ configuredKeys: Set<String>) {
        let key = ServerConfiguration.managementTLSSection + ".fail_if_no_peer_cert"
        guard managementTLS.requiresCertificate, !configuredKeys.contains(key) else { return }
        if !managementTLS.verifiesPeer {
            managementTLS.requiresCertificate = false
            return
        }
        guard secureManagement != nil, !configuredKeys.contains("management.ssl.verify") else { return }
        warnings.append(
            errorWithOrigin(
                "ssl_options.fail_if_no_peer_cert also applies to the management API; set \(key) = false to exempt it"
            )
            .description)
    }

    private mutating func resolveCiphers(
        _ options: WritableKeyPath<ServerConfiguration, TLSOptions>, _ problems: inout [ConfigurationError]
    ) {
        do throws(ConfigurationError) {
            guard let warning = try self[keyPath: options].resolveCiphers() else { return }
            warnings.append(errorWithOrigin(warning).description)
        } catch {
            problems.append(errorWithOrigin(error.description))
        }
    }

    private mutating func checkCombinedSettings(on machine: Machine, _ problems: inout [ConfigurationError]) {
        do throws(ConfigurationError) { try resolveNodes(on: machine) } catch { problems.append(error) }
        var servers = listeners.amqp.encrypted.names.prefix(1).map { (tls, "listeners.ssl.\($0)") }
        if hasPeerCertificate { servers.append((peerTLS, "cluster.ssl_options")) }
        if secureManagement != nil { servers.append((managementTLS, "management.ssl.port")) }
        for (options, key) in servers {
            do throws(ConfigurationError) {
                try options.check(for: key)
            } catch {
                problems.append(errorWithOrigin(error.description))
            }
        }
        if !log.console.isOn && log.filePath == nil {
            warnings.append(
                errorWithOrigin("log.console: logging is off, so only fatal errors are printed").description)
        }
        if broker.logins.mechanisms.isEmpty {
            problems.append(
                errorWithOrigin("auth_mechanisms: only AMQP 1.0 has ANONYMOUS, so no AMQP 0-9-1 client could log in"))
        }
    }

    /// Prefixes a message with the origin (such as file and line) of the key that it begins with, if that key is set.
    package func errorWithOrigin(_ message: String) -> ConfigurationError {
        let key = String(message.prefix { $0 != " " && $0 != ":" })
        let origin = keyOrigins[key] ?? keyOrigins.filter { $0.key.hasPrefix(key + ".") }.min { $0.key < $1.key }?.value
        return ConfigurationError(origin.map { "\($0): \(message)" } ?? message)
    }

    // MARK: Contradictions

    /// In files, `key` (with `value`, if given) overrides the keys that match `over`, regardless of line order.
    private static let precedences: [(key: String, value: String?, over: KeyPattern)] = [
        ("listeners.tcp", "none", "listeners.tcp.*"), ("listeners.ssl", "none", "listeners.ssl.*"),
        ("stomp.listeners.tcp", "none", "stomp.listeners.tcp.*"),
        ("stomp.listeners.ssl", "none", "stomp.listeners.ssl.*"),
        ("stream.listeners.tcp", "none", "stream.listeners.tcp.*"),
        ("stream.listeners.ssl", "none", "stream.listeners.ssl.*"),
        ("mqtt.listeners.tcp", "none", "mqtt.listeners.tcp.*"), ("mqtt.listeners.ssl", "none", "mqtt.listeners.ssl.*"),
        ("loopback_users", "none", "loopback_users.*"),
        ("vm_memory_high_watermark.absolute", nil, "vm_memory_high_watermark.relative"),
        ("vm_memory_high_watermark.absolute", nil, "vm_memory_high_watermark"),
        ("disk_free_limit.absolute", nil, "disk_free_limit.relative"),
        ("max_connections", nil, "connection_max"), ("max_channels_per_connection", nil, "channel_max"),
    ]

    /// Drops the file settings that `precedences` overrides, with a warning for each.
    private mutating func withoutContradictions(_ settings: [Setting]) -> [Setting] {
        let precedences = ServerConfiguration.precedences.filter { precedence in
            settings.contains { $0.key == precedence.key && $0.isFromFile && $0.value == precedence.value ?? $0.value }
        }
        return settings.filter { setting in
            guard setting.isFromFile, ServerConfiguration.flag(setting.value) != false else { return true }
            let precedence = precedences.first { $0.over.matches(setting.key) }
            guard let precedence else { return true }
            let winner = precedence.value.map { "\(precedence.key) = \($0)" } ?? precedence.key
            warnings.append(
                "\(setting.origin): \(setting.key) has no effect: \(winner) takes precedence, as in RabbitMQ")
            return false
        }
    }
}

extension [Setting] {
    /// Renames the legacy keys `nodename` and `management.listener`. The latter's `ssl` key selects HTTP or HTTPS.
    fileprivate var withoutOldNames: [Setting] {
        let legacyPrefix = "management.listener."
        let isSecure = last { $0.key == legacyPrefix + "ssl" }?.value.lowercased().contains("true") == true
        return map { setting in
            guard setting.key.hasPrefix(legacyPrefix) || setting.key == "nodename" else { return setting }
            var setting = setting
            if setting.key == "nodename" { setting.key = "node.name" }
            let name = setting.key.dropFirst(legacyPrefix.count)
            if name == "port" || name == "ip" { setting.key = "management.\(isSecure ? "ssl" : "tcp").\(name)" }
            if isSecure && name.hasPrefix("ssl_opts.") {
                setting.key = "management.ssl." + name.dropFirst("ssl_opts.".count)
            }
            return setting
        }
    }
}

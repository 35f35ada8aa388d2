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
        let inheriting = [managementTLSSection, "web_stomp.ssl", "web_amqp.ssl", "web_mqtt.ssl"]
        let inherits = { (setting: Setting) in inheriting.contains { setting.key.hasPrefix($0 + ".") } }
        for setting in effectiveSettings where !inherits(setting) { try? configuration.apply(setting) }
        configuration.settleCiphers(\.tls, &problems)
        configuration.settleCiphers(\.peerTLS, &problems)
        configuration.managementTLS = configuration.tls.inherited(by: managementTLSSection)
        configuration.listeners.webSTOMP.tls = configuration.tls.inherited(by: inheriting[1])
        configuration.listeners.webAMQP.tls = configuration.tls.inherited(by: inheriting[2])
        configuration.listeners.webMQTT.tls = configuration.tls.inherited(by: inheriting[3])
        for setting in effectiveSettings where inherits(setting) { try? configuration.apply(setting) }
        configuration.settleInheritedVerification(Set(effectiveSettings.map(\.key)))
        configuration.settleCiphers(\.managementTLS, &problems)
        configuration.settleTrustStore(effectiveSettings, &problems)
        configuration.settleOptionalTLS()
        configuration.settleAMQP10(effectiveSettings)
        configuration.settleLogins(effectiveSettings, &problems)
        configuration.settlePasswordRule(effectiveSettings, &problems)
        configuration.broker.clusterName = configuration.clusterName
        configuration.settleDiscovery(effectiveSettings, on: machine, &problems)
        configuration.settle(on: machine, &problems)
        configuration.settlePeerInterface(on: machine)
        configuration.settlePortClashes()
        configuration.settleDisabledSections(effectiveSettings)
        configuration.settleRestrictions(effectiveSettings)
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
    private mutating func settleInheritedVerification(_ given: Set<String>) {
        let key = ServerConfiguration.managementTLSSection + ".fail_if_no_peer_cert"
        guard managementTLS.requiresCertificate, !given.contains(key) else { return }
        if !managementTLS.verifiesPeer {
            managementTLS.requiresCertificate = false
            return
        }
        guard secureManagement != nil, !given.contains("management.ssl.verify") else { return }
        warnings.append(
            located(
                "ssl_options.fail_if_no_peer_cert also applies to the management API; set \(key) = false to exempt it"
            )
            .description)
    }

    private mutating func settleCiphers(
        _ options: WritableKeyPath<ServerConfiguration, TLSOptions>, _ problems: inout [ConfigurationError]
    ) {
        do throws(ConfigurationError) {
            guard let warning = try self[keyPath: options].settleCiphers() else { return }
            warnings.append(located(warning).description)
        } catch {
            problems.append(located(error.description))
        }
    }

    /// Checks the constraints that involve several settings.
    private mutating func settle(on machine: Machine, _ problems: inout [ConfigurationError]) {
        do throws(ConfigurationError) { try settleNodes(on: machine) } catch { problems.append(error) }
        var servers = listeners.amqp.encrypted.names.prefix(1).map { (tls, "listeners.ssl.\($0)") }
        if encryptsPeers { servers.append((peerTLS, "cluster.ssl_options")) }
        if secureManagement != nil { servers.append((managementTLS, "management.ssl.port")) }
        for (options, key) in servers {
            do throws(ConfigurationError) {
                try options.check(for: key)
            } catch {
                problems.append(located(error.description))
            }
        }
        if let origin = keyOrigins["default_user"], keyOrigins["default_pass"] == nil, firstUser.password == "guest" {
            warnings.append("\(origin): default_user: the password is 'guest', because default_pass is not set")
        }
        if !log.console.isOn && log.filePath == nil {
            warnings.append(located("log.console: logging is off, so only fatal errors are printed").description)
        }
        if broker.logins.mechanisms.isEmpty {
            problems.append(
                located("auth_mechanisms: only AMQP 1.0 has ANONYMOUS, so no AMQP 0-9-1 client could log in"))
        }
    }

    /// Prefixes a message with the origin (such as file and line) of the key that it begins with, if that key is set.
    package func located(_ complaint: String) -> ConfigurationError {
        let key = String(complaint.prefix { $0 != " " && $0 != ":" })
        let origin = keyOrigins[key] ?? keyOrigins.filter { $0.key.hasPrefix(key + ".") }.min { $0.key < $1.key }?.value
        return ConfigurationError(origin.map { "\($0): \(complaint)" } ?? complaint)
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
        let fromFiles = settings.filter(\.isFromFile)
        return settings.filter { setting in
            guard setting.isFromFile, ServerConfiguration.flag(setting.value) != false else { return true }
            let precedence = ServerConfiguration.precedences.first { precedence in
                precedence.over.matches(setting.key)
                    && fromFiles.contains {
                        $0.key == precedence.key && (precedence.value == nil || $0.value == precedence.value)
                    }
            }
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
        let old = "management.listener."
        let isSecure = last { $0.key == old + "ssl" }?.value.lowercased().contains("true") == true
        return map { setting in
            guard setting.key.hasPrefix(old) || setting.key == "nodename" else { return setting }
            var setting = setting
            if setting.key == "nodename" { setting.key = "node.name" }
            let name = setting.key.dropFirst(old.count)
            if name == "port" || name == "ip" { setting.key = "management.\(isSecure ? "ssl" : "tcp").\(name)" }
            if isSecure && name.hasPrefix("ssl_opts.") {
                setting.key = "management.ssl." + name.dropFirst("ssl_opts.".count)
            }
            return setting
        }
    }
}

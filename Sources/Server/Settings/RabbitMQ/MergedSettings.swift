package import Gateway

/// The settings of all sources, with the warnings and problems that reading them has caused.
package struct MergedSettings {
    /// Decides a conflict between an imported setting and a key in a file.
    enum Precedence {
        /// The imported setting overrides every file.
        case overriding
        /// The imported setting wins, except against a key in Warren's own files.
        case imported
        /// The key wins, unless the imported setting is stricter.
        case keys
        /// Like `keys`, but `LeftoverRules` also apply.
        case leftover
    }

    /// The settings of the files, and the imported ones.
    var base: [Setting] = []
    /// The settings of Warren's variables and of the command line, which override all others.
    var overrides: [Setting] = []
    /// The settings of the login backends' environment variables. `CheckedConfiguration` applies them.
    var loginVariables: [Setting] = []
    /// The origins of the settings in Warren's own files: the `--config` file and the `conf.d` beside it.
    var ownOrigins: Set<String> = []
    var namedPeers: [NamedPeers] = []

    /// The name in `RABBITMQ_NODE_NAME` or `rabbitmq-env.conf`. It only tells whether this node is the seed.
    var nodeName: String?
    /// The cookie that Erlang's command line sets.
    var cookie: ImportedSetting?
    /// Whether a mount hides the file with which RabbitMQ's image opens `guest` to the network.
    var lacksImageDefaults = false
    package internal(set) var warnings: [String] = []
    package internal(set) var problems: [ConfigurationError] = []
    /// The key that each problem is about, if that is known.
    private(set) var problemKeys: [ConfigurationError: String] = [:]

    /// A later setting overrides an earlier one.
    package var settings: [Setting] { base + overrides }

    /// Whether a setting comes from one of Warren's own sources, which earlier releases read too.
    package func isOwn(_ setting: Setting) -> Bool {
        ownOrigins.contains(setting.origin) || overrides.contains(setting)
    }

    mutating func discard(_ setting: Setting, because winner: Setting) {
        base.removeAll { $0 == setting }
        warnings.append(
            "\(setting.origin): \(setting.key) has no effect: \(winner.key) (\(winner.origin)) takes precedence")
    }

    func value(of key: String) -> String? { settings.last { $0.key == key }?.value }

    func has(_ pattern: KeyPattern) -> Bool { settings.contains { pattern.matches($0.key) } }

    /// Adds imported settings. An unusable one causes a warning, or an error if it restricts access.
    mutating func add(_ imports: [ImportedSetting], precedence: Precedence) {
        let existingSettings = base
        let plugins = value(of: EnabledPlugins.fileName) ?? ""
        for imported in imports {
            if precedence != .leftover && recordMembership(from: imported) { continue }
            let subject = "\(imported.origin): \(imported.key)"
            let competing = existingSettings.filter(imported.competes)
            let importWins = precedence == .overriding || (precedence == .imported && !competing.contains(where: isOwn))
            let importYields = !importWins && !imported.isStricter(than: competing)
            let isSkipped =
                precedence == .leftover && importYields
                && LeftoverRules.skips(imported, plugins: plugins)
            let winners = (importYields ? competing : []) + (loginVariables + overrides).filter(imported.competes)
            if let winner = winners.last {
                guard winners.map(\.value) != imported.settings.map(\.value) else { continue }
                warnings.append("\(subject) has no effect: \(winner.key) (\(winner.origin)) takes precedence")
            } else if isSkipped {
                warnings.append("\(subject) has no effect here; if it is still wanted, set it in rabbitmq.conf")
            } else if let invalidReason = imported.invalidReason, !imported.restrictsAccess {
                warnings.append("\(subject) has no effect: \(invalidReason)")
            } else if let failure = imported.failure {
                let problem = ConfigurationError("\(subject): \(failure)")
                problems.append(problem)
                problemKeys[problem] = imported.key
            } else {
                if let overridden = competing.last, competing.map(\.value) != imported.settings.map(\.value) {
                    warnings.append("\(subject) overrides \(overridden.key) (\(overridden.origin))")
                }
                base.removeAll(where: imported.competes)
                base += imported.settings
            }
        }
    }

    /// Records a setting that names cluster members. Returns true if the setting needs no further processing.
    private mutating func recordMembership(from imported: ImportedSetting) -> Bool {
        if imported.key + "." == ServerConfiguration.nodePrefix && imported.invalidReason == nil {
            // The list has no numbers, and a guess would change a node's identity when the list changes.
            let origin = "\(imported.origin): cluster_nodes"
            namedPeers.append(NamedPeers(imported.settings.map(\.value).joined(separator: ","), origin: origin))
            warnings.append("\(origin) has no effect; use \(imported.key)")
            return true
        }
        let namesPeers =
            imported.key + "." == ServerConfiguration.nodePrefix
            || imported.key.split(separator: ".").contains(where: NamedPeers.erlangNames.contains)
        if namesPeers && imported.invalidReason != nil {
            namedPeers.append(NamedPeers(origin: "\(imported.origin): \(imported.key)"))
        }
        return false
    }

    /// Limits a new `guest` to loopback if RabbitMQ would refuse it from elsewhere, although these settings do not.
    package func limitGuest(in configuration: inout ServerConfiguration) {
        if configuration.keyOrigins["default_user"] != nil {
            configuration.broker.logins.configuredUser = configuration.firstUser.name
        }
        guard configuration.broker.logins.configuredUser != "guest",
            !configuration.broker.logins.loopbackUsers.contains("guest")
        else { return }
        if lacksImageDefaults && !has("loopback_users") && !has("loopback_users.guest") {
            configuration.firstUser.guestLimit = .hiddenDefaults
            configuration.broker.logins.limitsNewGuest = true
        } else if importsDefinitions(of: configuration) && configuration.firstUser.password == FirstUser().password {
            configuration.firstUser.guestLimit = .definitions
        }
    }

    /// Whether one of RabbitMQ's sources names the definitions to load.
    package func importsDefinitions(of configuration: ServerConfiguration) -> Bool {
        let source = settings.last {
            $0.key.contains("definitions") && [$0.value, $0.loose?.value].contains(configuration.definitions.path)
        }
        return source.map { !isOwn($0) } ?? false
    }

    /// Reports Erlang text that cannot be parsed. That stops the node only if the text may restrict access.
    mutating func reject(_ text: String, because errorText: String, precedence: Precedence = .keys) {
        let lines = text.lowercased().split(whereSeparator: \.isNewline).filter { !$0.trimmed.hasPrefix("%") }
        let words = lines.flatMap { $0.split { !$0.isLetter && $0 != "_" } }
        if precedence != .leftover, words.contains(where: NamedPeers.erlangNames.contains) {
            namedPeers.append(NamedPeers(origin: "\(errorText); it"))
        }
        if words.contains("shovels") {
            base.append(Setting(key: StaticShovelSettings.keepKey, value: "true", origin: errorText))
        }
        if words.contains(where: { ImportedSetting.accessNames.contains(String($0)) || $0.contains("auth_backend") }) {
            problems.append(ConfigurationError(errorText))
        } else {
            warnings.append("\(errorText); its settings have no effect")
        }
    }
}

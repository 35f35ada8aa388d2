import Gateway

/// Finds a node's configuration files, and merges them with the environment and the command line.
package struct SettingsLoader {
    /// Names a directory, such as `/etc/rabbitmq`, whose files are read as RabbitMQ would read them.
    private static let directoryVariable = "WARREN_RABBITMQ_DIR"

    private let reader: ConfigurationReader
    private let exists: (String) -> Bool
    /// RabbitMQ's configuration directory, with a trailing slash.
    private let rabbitMQDirectory: String?
    private var environment: RabbitMQEnvironment
    private var merged = MergedSettings()

    private init(reader: ConfigurationReader, exists: @escaping (String) -> Bool) {
        self.reader = reader
        self.exists = exists
        let directory = reader.variables[SettingsLoader.directoryVariable] ?? ""
        rabbitMQDirectory = directory.isEmpty ? nil : SettingsLoader.withSlash(directory)
        environment = RabbitMQEnvironment(reader.variables)
    }

    /// - Parameters:
    ///   - config: the file of `--config`.
    ///   - overrides: the settings of Warren's own variables and of `--set`.
    ///   - exists: must be true for a file that exists but cannot be read.
    package static func load(
        config: String?, overrides: [Setting], reader: ConfigurationReader, exists: @escaping (String) -> Bool
    ) -> MergedSettings {
        var loader = SettingsLoader(reader: reader, exists: exists)
        loader.merged.overrides = overrides
        loader.merged.loginVariables = LoginKey.settings(of: reader.variables)
        loader.readFiles(config: config)
        loader.readErlangArguments()
        loader.readFirstUserFiles()
        loader.readMembership()
        return RabbitMQVariables.apply(
            loader.environment, to: loader.merged, precedence: loader.variablePrecedence, file: reader.file,
            home: reader.variables["HOME"])
    }

    /// Reads only the file of `--config` and the `conf.d` beside it.
    package static func loadOwnFiles(config: String?, reader: ConfigurationReader) -> MergedSettings {
        var warrenOwn = MergedSettings()
        guard let config else { return warrenOwn }
        let confDFiles = reader.files(ConfigurationReader.directory(of: config) + "conf.d/*.conf", beside: "")
        warrenOwn.base = reader.settings(of: [config] + confDFiles, problems: &warrenOwn.problems)
        return warrenOwn
    }

    package static func pluginsFile(variables: [String: String]) -> String {
        let namedFile = RabbitMQEnvironment(variables).value(of: "ENABLED_PLUGINS_FILE")
        return namedFile ?? withSlash(variables[directoryVariable] ?? "/etc/rabbitmq") + EnabledPlugins.fileName
    }

    private static func withSlash(_ directory: String) -> String {
        directory.hasSuffix("/") ? directory : directory + "/"
    }

    /// The first source that has a setting wins: `--set` and `WARREN_*`; `RABBITMQ_DEFAULT_USER`, `_PASS` and `_VHOST`;
    /// the `conf.d` beside the file of `--config`; that file; RabbitMQ's `advanced.config`; RabbitMQ's `.conf` files;
    /// an `advanced.config` beside the file of `--config`; the other variables.
    private mutating func readFiles(config: String?) {
        if let path = locate("CONF_ENV_FILE", or: "rabbitmq-env.conf"), let script = contents(path) {
            environment.read(script: script, path: path, into: &merged)
        }
        let directory = config.map(ConfigurationReader.directory)
        let ownMain = config.map { [$0] } ?? []
        let ownFragments = directory.map { confDFiles(in: $0 + "conf.d") } ?? []
        let main = locate("CONFIG_FILE", or: "rabbitmq", suffixes: [".conf", ".config"]) ?? locate("CONF_FILE")
        let isClassic = main?.hasSuffix(".config") == true && main != config
        var others = rabbitMQFragments()
        if let main, !isClassic { others.insert(main, at: 0) }
        others.removeAll { $0 == config || ownFragments.contains($0) }
        merged.base = plugins(beside: directory)
        let settings = reader.settings(of: others + ownMain + ownFragments, problems: &merged.problems)
        merged.ownOrigins = Set(SettingsLoader.loadOwnFiles(config: config, reader: reader).base.map(\.origin))
        merged.base += settings
        keepOwnLists()

        let advanced = locate("ADVANCED_CONFIG_FILE", or: "advanced", suffixes: [".config"])
        let leftover = directory.map { $0 + AdvancedConfig.fileName }
        if let leftover, leftover != config, exists(leftover) { readLeftover(leftover) }
        if let main, isClassic { readTerms(main, precedence: .imported) }
        if let advanced, advanced != leftover { readTerms(advanced, precedence: .imported) }
        keepLoopbackUsers()
    }

    /// RabbitMQ's files must not add a mechanism, a backend or an address to a list that Warren's own sources set.
    private mutating func keepOwnLists() {
        func list(of setting: Setting) -> Substring? {
            let names = [
                "auth_backends.", "auth_mechanisms.", "listeners.tcp.", "listeners.ssl.", ".versions.", ".ciphers.",
                ".allow_origins.", ".algorithms.", "auth_ldap.servers.",
            ]
            return names.lazy.compactMap { setting.key.firstRange(of: $0) }.first.map { setting.key[..<$0.upperBound] }
        }
        let warrenOwn = merged.settings.filter(merged.isOwn) + merged.loginVariables
        for setting in merged.base where !warrenOwn.contains(setting) {
            guard let name = list(of: setting), let winner = warrenOwn.last(where: { list(of: $0) == name }) else {
                continue
            }
            // Keep the other role (`authn` or `authz`) of a chain position, because it adds no backend.
            let position = setting.key.dropLast(".authn".count)
            let isRole = setting.key.hasSuffix(".authn") || setting.key.hasSuffix(".authz")
            if isRole, warrenOwn.contains(where: { $0.key.hasPrefix(position + ".auth") }) { continue }
            merged.discard(setting, because: winner)
        }
    }

    /// A user is limited to loopback if Warren's files or RabbitMQ's say so. Otherwise `loopback_users = none` would
    /// win in any order.
    private mutating func keepLoopbackUsers() {
        let fromRabbitMQ = merged.base.filter { $0.key.hasPrefix("loopback_users") && !merged.isOwn($0) }
        let limits = fromRabbitMQ.filter { limit in
            limit.word == "true" && fromRabbitMQ.last { $0.key == limit.key } == limit
        }
        for (index, setting) in merged.base.enumerated() where !limits.isEmpty && merged.isOwn(setting) {
            guard setting.key == "loopback_users" else { continue }
            merged.base[index] = Setting(key: "loopback_users.guest", value: "false", origin: setting.origin)
        }
        let warrenOwn = merged.base.filter { $0.key.hasPrefix("loopback_users.") && merged.isOwn($0) }
        merged.base.removeAll { setting in warrenOwn.contains(setting) && limits.contains { $0.key == setting.key } }
        guard let limit = warrenOwn.last(where: { $0.word != "false" }) else { return }
        for entry in fromRabbitMQ where entry.key == "loopback_users" { merged.discard(entry, because: limit) }
    }

    /// Outside the image, a variable may be meant for another program.
    private var variablePrecedence: MergedSettings.Precedence { rabbitMQDirectory == nil ? .leftover : .keys }

    /// Reads the `advanced.config` beside the file of `--config`, whose keys may have been written to replace it.
    private mutating func readLeftover(_ path: String) {
        let mayHaveQueries =
            merged.has("auth_ldap.*") && !merged.has("auth_ldap.queries.*_access") && !merged.has("auth_ldap.groups.*")
        guard mayHaveQueries || !reader.isUnreadable(path) else {
            return merged.warnings.append("\(path) has no effect: it cannot be read")
        }
        readTerms(path, precedence: .leftover)
        let warrenOwn = merged.base.filter { $0.origin == path }
        let missing = warrenOwn.first {
            KeyPattern("ssl_options.*file").matches($0.key) && reader.isUnreadable($0.value)
        }
        let listeners = warrenOwn.filter { $0.key.hasPrefix("listeners.ssl.") }
        guard let missing, !listeners.isEmpty else { return }
        merged.base.removeAll { listeners.contains($0) }
        merged.warnings.append("\(path): listeners.ssl has no effect: \(missing.value) cannot be read")
    }

    private mutating func readErlangArguments() {
        for name in ["SERVER_START_ARGS", "SERVER_ADDITIONAL_ERL_ARGS", "SERVER_ERL_ARGS"] {
            guard let text = environment.take(name) else { continue }
            let arguments = ErlangArguments(text, origin: RabbitMQEnvironment.prefix + name)
            arguments.read(into: &merged, precedence: variablePrecedence)
            for path in arguments.files { readTerms(path, precedence: variablePrecedence) }
        }
    }

    private mutating func readMembership() {
        renumberNodes()
        merged.nodeName = environment.value(of: "NODE_NAME") ?? environment.value(of: "NODENAME")
        guard rabbitMQDirectory != nil else { return }
        for name in NamedPeers.variables where environment.has(name) {
            let list =
                environment.value(of: name) ?? environment.value(of: name + "_FILE").flatMap { value(inFile: $0) }
            merged.namedPeers.append(NamedPeers(list ?? "", origin: RabbitMQEnvironment.prefix + name))
        }
        for name in NamedPeers.unprefixedVariables {
            if let list = reader.variables[name] ?? environment.value(of: name), !list.isEmpty {
                merged.namedPeers.append(NamedPeers(list, origin: name))
            }
        }
        if reader.variables["AUTOCLUSTER_TYPE"]?.isEmpty == false {
            merged.namedPeers.append(NamedPeers(origin: "AUTOCLUSTER_TYPE"))
        }
    }

    /// RabbitMQ accepts a node list that starts at 0. Node IDs start at 1, so such a list is shifted up by one.
    private mutating func renumberNodes() {
        let prefix = ServerConfiguration.nodePrefix
        // RabbitMQ's files must not change the numbers in Warren's own.
        guard Set(merged.settings.filter { $0.key.hasPrefix(prefix) }.map(merged.isOwn)).count == 1 else { return }
        guard merged.base.contains(where: { $0.key == prefix + "0" }) else { return }
        for (index, setting) in merged.base.enumerated() where setting.key.hasPrefix(prefix) {
            guard let number = UInt16(setting.key.dropFirst(prefix.count)) else { continue }
            merged.base[index].key = "\(prefix)\(Int(number) + 1)"
        }
    }

    /// A variable whose file cannot be read stays unused, which the health checks report.
    private mutating func readFirstUserFiles() {
        for key in ["default_user", "default_pass"] {
            let name = "WARREN_\(key.uppercased())_FILE"
            guard let value = reader.variables[name].flatMap({ value(inFile: $0) }), !value.isEmpty else { continue }
            merged.base.append(Setting(key: key, value: value, origin: name))
        }
    }

    private mutating func readTerms(_ path: String, precedence: MergedSettings.Precedence) {
        guard let text = contents(path) else { return }
        AdvancedConfig(origin: path).read(text, into: &merged, precedence: precedence)
    }

    private mutating func plugins(beside directory: String?) -> [Setting] {
        for name in ["ENABLED_PLUGINS", "PLUGINS"] where rabbitMQDirectory != nil {
            guard let names = environment.take(name) else { continue }
            let setting = EnabledPlugins.setting(names, origin: RabbitMQEnvironment.prefix + name)
            return setting.map { [$0] } ?? []
        }
        let warrenOwn = directory.map { $0 + EnabledPlugins.fileName }
        guard let path = locate("ENABLED_PLUGINS_FILE", or: EnabledPlugins.fileName) ?? warrenOwn, exists(path) else {
            return []
        }
        guard !reader.isUnreadable(path) else {
            merged.warnings.append("\(path) has no effect: it cannot be read")
            return []
        }
        return contents(path).flatMap { EnabledPlugins.setting($0, origin: path) }.map { [$0] } ?? []
    }

    /// Returns the file that a variable names, or else the one in RabbitMQ's directory. Neither has to exist.
    private mutating func locate(_ variable: String, or name: String? = nil, suffixes: [String] = [""]) -> String? {
        if let path = environment.take(variable) {
            if let found = (suffixes + [""]).map({ path + $0 }).first(where: exists) { return found }
            merged.warnings.append("\(RabbitMQEnvironment.prefix)\(variable) has no effect: \(path) does not exist")
        }
        guard let rabbitMQDirectory, let name else { return nil }
        return suffixes.map { rabbitMQDirectory + name + $0 }.first(where: exists)
    }

    /// `RABBITMQ_CONFIG_FILES` is a directory or a pattern.
    private mutating func rabbitMQFragments() -> [String] {
        guard let path = environment.take("CONFIG_FILES") else {
            return rabbitMQDirectory.map { confDFiles(in: $0 + "conf.d") } ?? []
        }
        let files = reader.names(path) == nil ? reader.files(path, beside: "").filter(exists) : confDFiles(in: path)
        if files.isEmpty { merged.warnings.append("RABBITMQ_CONFIG_FILES has no effect: \(path) names no .conf file") }
        return files
    }

    private mutating func confDFiles(in directory: String) -> [String] {
        if exists(directory) && reader.names(directory) == nil {
            merged.problems.append(ConfigurationError("\(directory): cannot be read"))
        }
        return reader.files(SettingsLoader.withSlash(directory) + "*.conf", beside: "")
    }

    private mutating func contents(_ path: String) -> String? {
        reader.contents(path, label: path, problems: &merged.problems)
    }

    /// Returns nil for an unreadable file, which only counts as a fault of its variable.
    private mutating func value(inFile path: String) -> String? {
        reader.isUnreadable(path) ? nil : contents(path).map(PasswordText.value)
    }
}

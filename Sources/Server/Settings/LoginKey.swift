import Authentication

/// The keys of the login backends and the console's login. They contain user-chosen names, so they cannot be listed.
enum LoginKey {
    private static let prefixes = BackendConfiguration.keyPrefixes + [ConsoleLoginOptions.keyPrefix]
    /// The work of `key(ofVariable:value:)` doubles with each word.
    private static let wordLimit = 12

    /// Returns the outcome that a setting would have with its feature enabled; nil if it is not a login key.
    static func outcome(of key: String, _ value: String) -> KeyOutcome? {
        if BackendConfiguration.owns(key) { return BackendConfiguration.outcome(of: key, value) }
        guard key.hasPrefix(ConsoleLoginOptions.keyPrefix) else { return nil }
        var trial = ConsoleLoginOptions()
        _ = trial.apply(ConsoleLoginOptions.enablingKey, "true")
        return trial.apply(key, value)
    }

    static func settings(of variables: [String: String]) -> [Setting] {
        variables.filter { $0.key.hasPrefix("WARREN_") }.sorted { $0.key < $1.key }.compactMap(setting)
    }

    /// Returns the setting of a `WARREN_` variable, if it names a login key.
    static func setting(variable: String, value: String) -> Setting? {
        guard !value.isEmpty, !RabbitMQEnvironment.describesService(variable, value) else { return nil }
        // A doubled underscore is a misspelling, which must not lift or replace a restriction.
        guard !variable.contains("__") else { return nil }
        return key(ofVariable: String(variable.dropFirst("WARREN_".count)), value: value)
            .map { Setting(key: $0, value: value, origin: variable) }
    }

    /// Removes the surplus dots that a login backend skips, so that the key can be compared with others.
    static func withoutEmptyParts(_ setting: Setting) -> Setting {
        var result = setting
        result.key = setting.key.split(separator: ".").joined(separator: ".")
        guard result.key != setting.key, BackendConfiguration.owns(setting.key) else { return setting }
        let outcomeAsWritten = outcome(of: setting.key, setting.value)
        return outcomeAsWritten != .unknown && outcomeAsWritten == outcome(of: result.key, setting.value)
            ? result : setting
    }

    /// Returns a warning if a setting applies although its key has a dot too many.
    static func surplusDotWarning(for setting: Setting) -> String? {
        let key = withoutEmptyParts(setting).key
        guard key != setting.key, outcome(of: key, setting.value) == .applied else { return nil }
        return "\(setting.origin): \(setting.key) is read as \(key); correct its spelling"
    }

    /// Finds the key that has an effect and that equals `name` if its dots are written as underscores.
    ///
    /// A number is always a separate part. Otherwise the key with the fewest dots wins, so that user-chosen names stay
    /// whole. Such names are read in lower case.
    ///
    /// - Parameter includesIgnored: whether a RabbitMQ key that has no effect here counts too.
    static func key(ofVariable name: String, value: String, includesIgnored: Bool = false) -> String? {
        let name = name.lowercased().replacing(".", with: "_")
        guard let prefix = prefixes.first(where: { name.hasPrefix($0.replacing(".", with: "_")) }) else { return nil }
        let words = name.dropFirst(prefix.count).split(separator: "_")
        guard let first = words.first, words.count <= wordLimit else { return nil }
        var keys = [prefix + first]
        for word in words.dropFirst() {
            keys = keys.map { "\($0).\(word)" } + (Int(word) == nil ? keys.map { "\($0)_\(word)" } : [])
        }
        let effectiveKeys = keys.filter { key in
            switch outcome(of: key, value) {
            case .applied?, .invalid?, .unsupported?: true
            case .ignored?: includesIgnored
            case .unknown?, nil: false
            }
        }
        return effectiveKeys.min { $0.split(separator: ".").count < $1.split(separator: ".").count }
    }
}

import Gateway

/// The `AccessKey` that an unknown key or variable stands for. Ignoring it would admit more clients than intended.
struct AccessKeyMatch {
    /// The key, variable or plugin as it was written.
    private let written: String
    private(set) var setting: Setting
    /// False for a correct variable whose key cannot be listed, such as `WARREN_LOOPBACK_USERS_ADMIN`.
    private(set) var isMisspelt = true
    /// Several keys of a list may be equally similar: `user_sam` may mean `users.sam` or `users.am`.
    private var suggestions: [String] = []

    var refusal: ConfigurationError {
        let isVariable = written == setting.origin
        let names = suggestions.map { isVariable ? ConfigurationFile.variable(for: $0) : $0 }
        let subject = isVariable ? written : "\(setting.origin): \(written)"
        return ConfigurationError("\(subject) is misspelt; did you mean \(names.joined(separator: " or "))?")
    }

    /// - Parameter original: a setting of a file or of the command line.
    init?(_ original: Setting) {
        setting = original
        if original.key == EnabledPlugins.fileName {
            let names = EnabledPlugins.names(in: original.value)
            let plugin = Spelling(EnabledPlugins.trustStore)
            guard !names.contains(EnabledPlugins.trustStore),
                let name = names.first(where: { Spelling($0).distance(to: plugin) != nil })
            else { return nil }
            written = name
            suggestions = [EnabledPlugins.trustStore]
            return
        }
        written = original.key
        if let key = AccessKeyMatch.authorizationKey(original) {
            setting.key = key
        } else if let (section, name) = AccessKeyMatch.backendTLSKey(original.key) {
            let referenceSection = AccessKey.backendTLSSections[0] + "."
            guard match(referenceSection + name), setting.key.hasPrefix(referenceSection) else { return nil }
            setting.key = section + setting.key.dropFirst(referenceSection.count)
        } else {
            guard !ServerConfiguration.hasEffect(original), match(original.key) else { return nil }
        }
        guard setting.key != original.key else { return nil }
        suggestions = [setting.key]
        isMisspelt = true
    }

    /// - Parameter variable: a `WARREN_` variable that is none of the known keys.
    init?(variable: String, value: String) {
        written = variable
        setting = Setting(key: variable, value: value, origin: variable)
        let name = variable.dropFirst("WARREN_".count).lowercased()
        guard !value.isEmpty else { return nil }
        if let exact = LoginKey.setting(variable: variable, value: value) {
            setting = exact
            isMisspelt = false
            return
        }
        // Doubled underscores in a login key do not count towards the limit of mistakes.
        let words = name.split(separator: "_").joined(separator: "_")
        guard match(LoginKey.key(ofVariable: words, value: value) ?? name) else { return nil }
        // Only the name of a list's element may have small letters.
        if ConfigurationFile.variable(for: setting.key) != variable,
            AccessKey.all.contains(where: { $0.name == setting.key })
        {
            isMisspelt = true
        }
        // The element of a list may have several parts, as in `auth_backends.1.authz`.
        if let key = LoginKey.key(ofVariable: setting.key, value: value) {
            setting.key = key
            if variable.contains("__") { isMisspelt = true }
        } else if let key = AccessKeyMatch.authorizationKey(setting) {
            (setting.key, suggestions, isMisspelt) = (key, [key], true)
        } else if setting.key.contains("._"), !setting.key.hasPrefix("loopback_users.") {
            // An underscore before a list element is a typo, unless it begins a user name.
            (suggestions, isMisspelt) = ([setting.key.replacing("._", with: ".")], true)
        }
    }

    /// Returns the key that a setting stands for. Its unresolved value is assumed to restrict access.
    static func key(meantBy setting: Setting) -> String {
        AccessKeyMatch(Setting(key: setting.key, value: "", origin: setting.origin))?.setting.key ?? setting.key
    }

    /// Recognizes a misspelt `authz` role of the internal backend, which the chain would ignore.
    private static func authorizationKey(_ setting: Setting) -> String? {
        let lists = ["auth_backends.", "http_dispatch.auth_backends."]
        guard let list = lists.first(where: setting.key.hasPrefix), setting.word.hasSuffix("internal") else {
            return nil
        }
        let position = setting.key.dropFirst(list.count).drop { $0 == "." }.prefix(while: \.isNumber)
        let key = "\(list)\(position).authz"
        guard !position.isEmpty, setting.key != "\(list)\(position).authn" else { return nil }
        return Spelling(setting.key).distance(to: Spelling(key)) == nil ? nil : key
    }

    /// Splits a TLS key of a login backend. The backends ignore unknown keys in these sections.
    private static func backendTLSKey(_ key: String) -> (section: String, name: String)? {
        guard key.hasPrefix("auth_"),
            let sectionRange = key.firstRange(of: ".ssl_options.") ?? key.firstRange(of: ".https.")
        else { return nil }
        return (String(key[..<sectionRange.upperBound]), String(key[sectionRange.upperBound...]))
    }

    /// Keys that restrict nothing. A misspelling that is closer to one of these gets only a warning.
    private static let nonRestrictingKeys: [Spelling] = {
        let names = ServerConfiguration.nonListKeys + RabbitMQKeys.names
        let backends = AccessKey.backendTLSSections.map { $0 + ".certfile" }
        return Set(names + backends).subtracting(AccessKey.all.map(\.name)).map(Spelling.init)
    }()

    /// Sets the key to the most similar one that restricts access with this value. Returns false if there is none.
    private mutating func match(_ key: String) -> Bool {
        let longSuffixes = ["_password": 4, "_passwd": 2, "_username": 4]
        let extraSuffixLength = longSuffixes.first { key.hasSuffix($0.key) }?.value ?? 0
        let spelling = Spelling(String(key.dropLast(extraSuffixLength)))
        let word = setting.word
        var matches: [(keys: [String], distance: Int, rank: Int)] = []
        // A reference that could not be resolved leaves an empty value.
        for candidate in AccessKey.all where word.isEmpty || candidate.restricts(word) {
            let name = Spelling(candidate.name)
            if !candidate.isList, let distance = spelling.distance(to: name, limit: candidate.maxEditDistance) {
                matches.append(([candidate.name], distance, 2 * distance))
            } else if candidate.isList, let (distance, lengths) = spelling.closestPrefixes(candidates: name) {
                let keys = lengths.map { candidate.name + String(decoding: key.utf8.dropFirst($0), as: UTF8.self) }
                // Any name matches a list, so prefer a complete key even if it needs one more edit.
                matches.append((keys, distance, 2 * distance + 3))
            }
        }
        guard let best = matches.min(by: { $0.rank < $1.rank }) else { return false }
        let competitor = AccessKeyMatch.nonRestrictingKeys.compactMap { spelling.distance(to: $0) }.min() ?? .max
        guard best.distance <= competitor else { return false }
        setting.key = best.keys[0]
        suggestions = best.keys
        isMisspelt = best.distance > 0 || extraSuffixLength > 0
        return true
    }
}

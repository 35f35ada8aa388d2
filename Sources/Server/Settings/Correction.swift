/// The intended form of a misspelt setting that restricts access, and that would otherwise be ignored.
struct Correction {
    /// The key, variable or plugin as it was written.
    let written: String
    private(set) var setting: Setting
    /// False for a correct variable whose key cannot be listed, such as `WARREN_LOOPBACK_USERS_ADMIN`.
    private(set) var isMisspelt = true
    /// Whether another key is equally similar, so that applying this one could admit the wrong clients.
    private(set) var isAmbiguous = false
    /// Equally similar keys of the same list. `user_sam` may mean `users.sam`, or `users.am` with two letters swapped.
    private var alternatives: [String] = []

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
            setting.value = names.map { $0 == name ? EnabledPlugins.trustStore : $0 }.joined(separator: ",")
            return
        }
        written = original.key
        if let key = Correction.authorizationKey(original) {
            setting.key = key
        } else if let (section, name) = Correction.backendTLSKey(original.key) {
            let referenceSection = AccessKey.backendTLSSections[0] + "."
            guard match(referenceSection + name), setting.key.hasPrefix(referenceSection) else { return nil }
            setting.key = section + setting.key.dropFirst(referenceSection.count)
        } else {
            guard !ServerConfiguration.hasEffect(original), match(original.key) else { return nil }
        }
        guard setting.key != original.key else { return nil }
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
        // The element of a list may have several parts, as in `auth_backends.1.authz`.
        if let key = LoginKey.key(ofVariable: setting.key, value: value) {
            setting.key = key
            alternatives = alternatives.compactMap { LoginKey.key(ofVariable: $0, value: value) }
            if variable.contains("__") { isMisspelt = true }
        } else if let key = Correction.authorizationKey(setting) {
            setting.key = key
            isMisspelt = true
        } else if !setting.key.hasPrefix("loopback_users.") {
            // An underscore before a list element is a typo, unless it begins a user name.
            alternatives.append(setting.key.replacing("._", with: "."))
        }
    }

    /// Returns the key that a setting would be corrected to. Its unresolved value is assumed to restrict access.
    static func key(meantBy setting: Setting) -> String {
        Correction(Setting(key: setting.key, value: "", origin: setting.origin))?.setting.key ?? setting.key
    }

    /// Chooses among equally similar list elements. One that is already set is preferred, because the setting is
    /// probably meant to override it.
    ///
    /// For loopback users, all candidates are returned, because a wrong choice would leave the intended user
    /// unrestricted.
    func candidateCorrections(among settings: [Setting]) -> [Correction] {
        var keys = [setting.key] + alternatives
        if !setting.key.hasPrefix("loopback_users.") {
            func element(_ key: String) -> String { key.replacing(".authn", with: "").replacing(".authz", with: "") }
            let configured = Set(settings.map { element($0.key) })
            keys = [keys.first { configured.contains(element($0)) } ?? setting.key]
        }
        return keys.map { key in
            var reading = self
            reading.setting.key = key
            return reading
        }
    }

    /// Whether the correction names the user for anonymous clients, who could gain permissions by it.
    var namesAnonymousUser: Bool {
        let prefixes = ["anonymous_login_", "mqtt.default_", "stomp.default_", "amqp1_0.default_"]
        let disablesAnonymous =
            ["anonymous_login_user", "amqp1_0.default_user"].contains(setting.key) && setting.word == "none"
        return prefixes.contains(where: setting.key.hasPrefix) && !disablesAnonymous
    }

    /// Returns why the configuration is safer without this correction; nil if it is not.
    func reasonToSkip(among settings: [Setting]) -> String? {
        guard isMisspelt, !["none", "false"].contains(setting.word), setting.key != EnabledPlugins.fileName,
            let competitor = settings.last(where: { $0.key == setting.key }),
            AccessKey.restricts(competitor)
        else { return nil }
        return "\(competitor.origin) sets that key"
    }

    /// Whether the correction would replace the default user with users that must not be created on a guess: one with
    /// the password `guest`, or those of a definitions file. The default user is locked instead.
    ///
    /// - Parameter keys: the keys of all settings and corrections.
    func locksFirstUser(among keys: [String]) -> Bool {
        AccessKey.definitions.contains(setting.key) || (setting.key == "default_user" && !keys.contains("default_pass"))
    }

    /// Corrects a misspelt role of the internal backend to `authz`. The chain would ignore it and lose the restriction.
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

    /// Keys that restrict nothing. A misspelling that is closer to one of these is not corrected.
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
        let competitor = Correction.nonRestrictingKeys.compactMap { spelling.distance(to: $0) }.min() ?? .max
        guard best.distance <= competitor else { return false }
        setting.key = best.keys[0]
        alternatives = Array(best.keys.dropFirst())
        isMisspelt = best.distance > 0 || extraSuffixLength > 0
        isAmbiguous = best.distance == competitor
        return true
    }
}

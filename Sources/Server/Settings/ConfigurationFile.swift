package import Gateway

/// Reads `key = value` lines by the rules of RabbitMQ's `rabbitmq.conf`.
package enum ConfigurationFile {
    package enum Entry {
        case setting(Setting)
        /// A path or pattern of files to read at this position.
        case include(String, origin: String)
    }

    /// The settings of a file in order. Throws at the first line that is not blank, a comment or a setting.
    package static func parse(_ text: String, name: String) throws(ConfigurationError) -> [Setting] {
        var problems: [ConfigurationError] = []
        let settings = read(text, name: name, problems: &problems)
        if let problem = problems.first { throw problem }
        return settings
    }

    /// The settings of a file in order, without those of files that it includes.
    ///
    /// - Parameter problems: gets an error for each line that is neither empty, a comment nor a setting.
    package static func read(_ text: String, name: String, problems: inout [ConfigurationError]) -> [Setting] {
        entries(text, name: name, problems: &problems).compactMap { entry in
            guard case .setting(let setting) = entry else { return nil }
            return setting
        }
    }

    /// Parses a file into its settings and `include` directives, in order.
    package static func entries(_ text: String, name: String, problems: inout [ConfigurationError]) -> [Entry] {
        let beginnings = text.split(whereSeparator: \.isNewline).lazy.compactMap { $0.first { !$0.isWhitespace } }
        guard beginnings.first(where: { $0 != "%" }) != "[" else {
            problems.append(
                ConfigurationError(
                    "\(name): contains Erlang terms, like RabbitMQ's advanced.config and rabbitmq.config; "
                        + "write its settings as 'key = value' lines, as in rabbitmq.conf"
                        + (text.contains("rabbitmq_shovel")
                            ? ". Static shovels can stay in advanced.config, or become shovel.static.NAME keys" : "")))
            return []
        }
        var lines = ConfigurationLines(text, name: name)
        var entries: [Entry] = []
        while let line = lines.next() {
            do throws(ConfigurationError) {
                if let entry = try lines.entry(line) { entries.append(entry) }
            } catch {
                problems.append(error)
            }
        }
        return entries
    }

    /// Returns the settings of the variables that are named `WARREN_` and a known key, in upper case with underscores.
    /// They override `RABBITMQ_DEFAULT_USER`, `RABBITMQ_DEFAULT_PASS` and `RABBITMQ_DEFAULT_VHOST`.
    package static func environment(_ variables: [String: String], keys: [String]) -> [Setting] {
        let rabbitMQSettings = ["USER", "PASS", "VHOST"].compactMap { part -> Setting? in
            let name = "RABBITMQ_DEFAULT_\(part)"
            // Docker Compose passes an unset variable as an empty value. An empty password must not become `guest`.
            if part != "PASS", variables[name] == "" { return nil }
            return variables[name].map { Setting(key: "default_\(part.lowercased())", value: $0, origin: name) }
        }
        return rabbitMQSettings
            + keys.compactMap { key -> Setting? in
                let name = variable(for: key)
                // Kubernetes sets an empty variable for a pod without a zone label.
                if key == "node_tags.az", variables[name] == "" { return nil }
                return variables[name].map { Setting(key: key, value: $0, origin: name) }
            }
    }

    static func variable(for key: String) -> String {
        "WARREN_" + key.uppercased().map { $0 == "." ? "_" : String($0) }.joined()
    }

    /// Returns a warning for each unknown variable that resembles a setting, such as `WARREN_DEFAULT_PASSWORD`. Other
    /// `WARREN_` variables are assumed to belong to other programs.
    package static func unknownVariableWarnings(_ variables: [String: String], keys: [String]) -> [String] {
        guard !variables.isEmpty else { return [] }
        let knownVariables = Set(keys.map(variable))
        return variables.keys.filter { $0.hasPrefix("WARREN_") && !knownVariables.contains($0) }.sorted().compactMap {
            name in
            let beginning = knownVariables.filter { name.hasPrefix($0) }.max { $0.count < $1.count }
            let suggestion = beginning ?? name.nearest(of: knownVariables.sorted())
            return suggestion.map { "\(name) has no effect; did you mean \($0)?" }
        }
    }

    /// Parses one `--set key=value`. Throws if there is no `=`.
    package static func argument(_ text: String) throws(ConfigurationError) -> Setting {
        guard let equals = text.firstIndex(of: "=") else {
            throw ConfigurationError("--set: expected key=value, found '\(beginning(of: text))'")
        }
        return Setting(
            key: unescaped(text[..<equals].trimmed), value: text[text.index(after: equals)...].trimmed,
            origin: "--set")
    }

    /// Truncates a malformed line after its key for an error message, because the rest may be a password.
    static func beginning(of text: String) -> String {
        let key = text.prefix { $0.isLetter || $0.isNumber || "._-".contains($0) }
        return key.count == text.count ? text : "\(key)…"
    }

    /// A key without the backslashes before its dots.
    static func unescaped(_ key: String) -> String { key.replacing("\\.", with: ".") }
}

import Gateway

/// The `RABBITMQ_*` variables that have not been used yet, by their names without that prefix.
struct RabbitMQEnvironment {
    static let prefix = "RABBITMQ_"

    private var values: [String: String] = [:]
    private let processVariableNames: Set<String>

    init(_ variables: [String: String]) {
        for (name, value) in variables where name.hasPrefix(RabbitMQEnvironment.prefix) && !value.isEmpty {
            guard !RabbitMQEnvironment.describesService(name, value) else { continue }
            values[String(name.dropFirst(RabbitMQEnvironment.prefix.count))] = value
        }
        processVariableNames = Set(values.keys)
        // `ConfigurationFile.environment` and `Machine` read these.
        for name in ["DEFAULT_USER", "DEFAULT_PASS", "DEFAULT_VHOST", "NODENAME"] { values[name] = nil }
    }

    /// Kubernetes sets such variables for each Service, under its name.
    static func describesService(_ name: String, _ value: String) -> Bool {
        let patterns: [KeyPattern] = ["*_SERVICE_HOST", "*_SERVICE_PORT*", "*_PORT_*_TCP*", "*_PORT_*_UDP*"]
        return patterns.contains { $0.matches(name) }
            || name.hasSuffix("_PORT") && (value.hasPrefix("tcp://") || value.hasPrefix("udp://"))
    }

    func has(_ name: String) -> Bool { values[name] != nil || values[name + "_FILE"] != nil }

    func value(of name: String) -> String? { values[name] }

    mutating func take(_ name: String) -> String? { values.removeValue(forKey: name) }

    mutating func takeFlag(_ name: String) -> Bool? {
        take(name).map { ["1", "yes", "true"].contains($0.lowercased()) }
    }

    /// Adds the assignments of `rabbitmq-env.conf`, a shell script. The process's variables override them.
    mutating func read(script text: String, path: String, into merged: inout MergedSettings) {
        for (index, line) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let statement = line.trimmed.trimmingPrefix("export ").trimmingPrefix(RabbitMQEnvironment.prefix)
            if statement.isEmpty || statement.hasPrefix("#") { continue }
            let name = String(statement.prefix { $0.isLetter || $0.isNumber || $0 == "_" })
            if processVariableNames.contains(name) { continue }
            let rest = statement.dropFirst(name.count)
            if rest.first == "=", let value = RabbitMQEnvironment.literal(rest.dropFirst()) {
                values[name] = value.isEmpty ? nil : value
                continue
            }
            let errorText = "\(path):\(index + 1): expected NAME=value, because Warren does not run a shell"
            // The variables in a line decide whether it restricts access. Their values matter only for a few.
            let names = line.split { !$0.isLetter && !$0.isNumber && $0 != "_" }.map {
                String($0.trimmingPrefix(RabbitMQEnvironment.prefix))
            }
            if names.contains(where: NamedPeers.variables.contains) {
                merged.namedPeers.append(NamedPeers(origin: "\(path):\(index + 1)"))
            }
            if RabbitMQEnvironment.accessVariables.contains(where: { names.contains(where: $0.matches) }) {
                merged.problems.append(ConfigurationError(errorText))
            } else {
                let valueMatters =
                    rest.first != "=" || line.contains("-rabbit")
                    || ["_ARGS", "_IP", "SSL", "LDAP"].contains { name.contains($0) }
                merged.reject(valueMatters ? String(line) : name, because: errorText)
            }
        }
    }

    private static let accessVariables: [KeyPattern] = [
        "*DEFAULT_USER*", "*DEFAULT_PASS*", "NODE_IP_ADDRESS", "*CONFIG_FILE*",
    ]

    /// Returns a word without its quotes, or nil if its value needs shell expansion.
    private static func literal(_ text: Substring) -> String? {
        let quote = text.first.flatMap { $0 == "'" || $0 == "\"" ? $0 : nil }
        let value = quote == nil ? text.prefix { !$0.isWhitespace } : text.dropFirst().prefix { $0 != quote }
        let length = value.count + (quote == nil ? 0 : 2)
        guard length <= text.count, text.dropFirst(length).trimmed.first ?? "#" == "#" else { return nil }
        let shellCharacters = quote == nil ? "$`\\;'\"" : quote == "'" ? "" : "$`\\"
        return value.contains { shellCharacters.contains($0) } ? nil : String(value)
    }

    private static let hints: [(names: KeyPattern, hint: String)] = [
        ("MNESIA_*", "use data_dir"), ("LOG*", "use the log.* keys"), ("NODE*NAME", "use node.name"),
        ("*COOKIE*", "it is used only in a cluster without cluster.secret"),
        ("DIST_PORT", "the peer port is part of cluster_formation.classic_config.nodes"),
        ("CLUSTER_NODE_NAME", "use cluster_formation.classic_config.nodes"),
        ("DEFAULT_P*", "did you mean RABBITMQ_DEFAULT_PASS?"), ("DEFAULT_U*", "did you mean RABBITMQ_DEFAULT_USER?"),
    ]

    var warnings: [String] {
        values.keys.sorted().map { name in
            let hint = RabbitMQEnvironment.hints.first { $0.names.matches(name) }.map { "; \($0.hint)" }
            return "\(RabbitMQEnvironment.prefix)\(name) has no effect\(hint ?? "")"
        }
    }
}

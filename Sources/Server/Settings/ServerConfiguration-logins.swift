import Authentication
import Gateway

// The keys of the login backends. Whether one is in effect depends on `auth_backends`, so they are read together.
extension ServerConfiguration {
    static func loginParser(_ key: String) -> Parser? {
        guard BackendConfiguration.owns(key) || key.hasPrefix(ConsoleLoginOptions.keyPrefix) else { return nil }
        return { _, _ in nil }
    }

    mutating func resolveLogins(_ settings: [Setting], _ problems: inout [ConfigurationError]) {
        let backendSettings = settings.filter { BackendConfiguration.owns($0.key) }
        let initialProblemCount = problems.count
        let consoleSettings = settings.filter { $0.key.hasPrefix(ConsoleLoginOptions.keyPrefix) }
        var ordered = (0...2).flatMap { rank in backendSettings.filter { BackendConfiguration.rank(of: $0.key) == rank }
        }
        ordered += consoleSettings.filter { $0.key == ConsoleLoginOptions.enablingKey }
        ordered += consoleSettings.filter { $0.key != ConsoleLoginOptions.enablingKey }
        for setting in ordered {
            let outcome =
                BackendConfiguration.owns(setting.key)
                ? loginBackends.apply(setting.key, setting.value)
                : managementOptions.consoleLogin.apply(setting.key, setting.value)
            switch outcome {
            case .applied: break
            case .ignored(let reason): warnings.append("\(setting.origin): \(setting.key) has no effect: \(reason)")
            case .invalid(let expected):
                problems.append(ConfigurationError("\(setting.origin): \(setting.redactedText): expected \(expected)"))
            case .unsupported(let reason):
                problems.append(
                    ConfigurationError(
                        "\(setting.origin): \(setting.redactedText) cannot be taken over from RabbitMQ: \(reason)"))
            case .unknown: problems.append(ConfigurationError("\(setting.origin): unknown key '\(setting.key)'"))
            }
        }
        warnings += loginBackends.warnings
        // Skip these checks after an invalid value, which they would report again as missing.
        if problems.count == initialProblemCount { problems += loginBackends.problems.map { errorWithOrigin($0) } }
        if problems.count == initialProblemCount {
            let backend = loginBackends.options(OAuth2Options.self)
            problems += managementOptions.consoleLogin.problems(with: backend).map { errorWithOrigin($0) }
        }
    }
}

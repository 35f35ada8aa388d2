import Authentication
import Gateway

// The keys of the login backends. Whether one is in effect depends on `auth_backends`, so they are read together.
extension ServerConfiguration {
    static func loginParser(_ key: String) -> Parser? {
        guard BackendConfiguration.owns(key) else { return nil }
        return { _, _ in nil }
    }

    mutating func settleLogins(_ settings: [Setting], _ problems: inout [ConfigurationError]) {
        let own = settings.filter { BackendConfiguration.owns($0.key) }
        let count = problems.count
        for setting in (0...2).flatMap({ rank in own.filter { BackendConfiguration.rank(of: $0.key) == rank } }) {
            switch loginBackends.apply(setting.key, setting.value) {
            case .applied: break
            case .ignored(let reason): warnings.append("\(setting.origin): \(setting.key) has no effect: \(reason)")
            case .invalid(let expected):
                problems.append(ConfigurationError("\(setting.origin): \(setting.shown): expected \(expected)"))
            case .unsupported(let reason):
                problems.append(
                    ConfigurationError(
                        "\(setting.origin): \(setting.shown) cannot be taken over from RabbitMQ: \(reason)"))
            case .unknown: problems.append(ConfigurationError("\(setting.origin): unknown key '\(setting.key)'"))
            }
        }
        // An invalid value would also be reported as missing.
        if problems.count == count { problems += loginBackends.problems.map { located($0) } }
    }
}

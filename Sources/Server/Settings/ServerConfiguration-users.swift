import Authentication
import Gateway
import Topology

/// The keys of a new cluster's default user and of password validation.
extension ServerConfiguration {
    static let userKeys: [String: Parser] = [
        "default_user": text(\.firstUser.name),
        "default_pass": password { $0.firstUser.password = $1 },
        "default_vhost": text(\.firstUser.virtualHost),
        "default_permissions.configure": pattern(\.firstUser.configure),
        "default_permissions.write": pattern(\.firstUser.write),
        "default_permissions.read": pattern(\.firstUser.read),
        "guest_access": { configuration, value in
            configuration.admitsGuestFromSubnet = value == "subnet"
            return ["loopback", "subnet"].contains(value) ? nil : "loopback or subnet"
        },
        "credential_validator.validation_backend": anyValue,
        "credential_validator.min_length": anyValue,
        "credential_validator.regexp": anyValue,
    ]

    /// Decides which users the built-in password admits only locally, because no setting has chosen it for them.
    mutating func resolveBuiltInPassword() {
        let admitsAll = keyOrigins["loopback_users"] != nil
        let isChosen =
            firstUser.password == LoginOptions.builtInPassword
            && (keyOrigins["default_pass"] != nil || (keyOrigins["default_user"] != nil && firstUser.name == "guest"))
        broker.logins.builtInUsers = Set(["guest", firstUser.name]).filter { user in
            !admitsAll && keyOrigins["loopback_users.\(user)"] == nil && !(isChosen && user == firstUser.name)
        }
        if admitsGuestFromSubnet && keyOrigins["loopback_users.guest"] == nil {
            broker.logins.loopbackUsers.remove("guest")
        }
        if let origin = keyOrigins["default_user"], keyOrigins["default_pass"] == nil,
            broker.logins.builtInUsers.contains(firstUser.name)
        {
            warnings.append(
                "\(origin): default_user: the password is 'guest', because default_pass is not set; it works only "
                    + "locally")
        }
    }

    /// Sets the password rule. Only the keys of the selected validator are read.
    mutating func resolvePasswordRule(_ settings: [Setting], _ problems: inout [ConfigurationError]) {
        func setting(_ name: String) -> Setting? { settings.last { $0.key == "credential_validator." + name } }
        func refuse(_ setting: Setting, _ expected: String) {
            let problem = "\(setting.origin): \(setting.redactedText): expected \(expected)"
            // Earlier releases ignored the variable, so it must not prevent the start.
            let origins = [setting.origin, keyOrigins["credential_validator.validation_backend"] ?? ""]
            guard origins.contains(where: { $0.hasPrefix("WARREN_") }) else {
                return problems.append(ConfigurationError(problem))
            }
            report(ignored: "\(problem); all new passwords are refused")
            managementOptions.passwordRule = .pattern(PermissionPattern("(?!)"))
        }
        guard let backend = setting("validation_backend") else {
            guard setting("min_length") != nil || setting("regexp") != nil else { return }
            return warnings.append(
                errorWithOrigin("credential_validator has no effect without validation_backend").description)
        }
        switch backend.word.trimmingPrefix("rabbit_credential_validator_") {
        case "accept_everything": break
        case "min_password_length":
            let minimum = setting("min_length")
            guard let length = UInt16(minimum?.word ?? "5") else { return refuse(minimum ?? backend, "a number") }
            managementOptions.passwordRule = .minimumLength(Int(length))
        case "password_regexp":
            guard let validatorSetting = setting("regexp") else {
                return refuse(backend, "credential_validator.regexp as well")
            }
            guard PermissionPattern.isValid(validatorSetting.value) else {
                return refuse(validatorSetting, "a regular expression")
            }
            managementOptions.passwordRule = .pattern(PermissionPattern(validatorSetting.value))
        default:
            refuse(backend, "rabbit_credential_validator_min_password_length, _password_regexp or _accept_everything")
        }
    }

    private static func pattern(_ path: Path<String>) -> Parser {
        { configuration, value in
            guard PermissionPattern.isValid(value) else { return "a regular expression" }
            configuration[keyPath: path] = value
            return nil
        }
    }

    static let tagPrefix = "default_user_tags."

    /// The first configured tag replaces the user's default tags.
    static func tagParser(_ key: String) -> Parser? {
        guard key.hasPrefix(tagPrefix), key.count > tagPrefix.count else { return nil }
        let tag = String(key.dropFirst(tagPrefix.count))
        return { configuration, value in
            guard let isOn = flag(value) else { return "true or false" }
            if !configuration.firstUser.hasTags { configuration.firstUser.tags = [] }
            configuration.firstUser.hasTags = true
            if isOn { configuration.firstUser.tags.insert(tag) }
            return nil
        }
    }
}

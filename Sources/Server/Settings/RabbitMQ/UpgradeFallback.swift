package import Gateway
import Primitives

/// Lets a node with data start despite errors in RabbitMQ's files or variables, which other programs may manage.
///
/// Each group of keys with an error is read only from Warren's own sources, and the listeners that it protects stay
/// closed.
package struct UpgradeFallback {
    /// The keys whose errors always prevent the start, because a node must not guess their values.
    private static let essentialKeys: [KeyPattern] = ["data_dir", "enabled_plugins"]

    /// The keys that depend on each other across sections. Any other section is a group of its own.
    private static let groups: [(name: String, keys: [KeyPattern])] = [
        ("cluster", ["cluster*", "node*"]),
        ("definitions", ["*load_definitions"]),
        ("ssl_options", ["listeners.ssl*", "trust_store.*"]),
        ("auth_backends", ["auth_*", "http_dispatch.*"]),
        ("management.tcp", ["management.tcp.*"]),
        (firstUserGroup, ["default_pass", "default_permissions*", "default_user_tags*"]),
    ]

    private static let firstUserGroup = "default_user"

    private let all: MergedSettings
    private let own: MergedSettings

    /// - Parameter own: the result of `SettingsLoader.loadOwnFiles`.
    package init(all: MergedSettings, own: MergedSettings) {
        self.all = all
        self.own = own
    }

    /// Returns nil if the errors are in Warren's own sources, or in an essential key.
    package func resolve(
        check: ([Setting]) -> CheckedConfiguration
    ) -> (settings: [Setting], configuration: ServerConfiguration)? {
        var omittedGroups = Set(
            all.base.filter { !own.base.contains($0) }.compactMap { UpgradeFallback.group(of: $0.key) })
        var lastValid = check(settings(omitting: omittedGroups))
        guard own.problems.isEmpty, lastValid.problems.isEmpty else { return nil }
        var failures: [String: ConfigurationError] = [:]
        let names = omittedGroups.sorted()
        // The second round is for a group that depends on a later one.
        for group in names + names where omittedGroups.contains(group) {
            let trial = check(settings(omitting: omittedGroups.subtracting([group])))
            failures[group] = trial.problems.first
            guard trial.problems.isEmpty else { continue }
            omittedGroups.remove(group)
            lastValid = trial
        }
        var configuration = lastValid.configuration
        // Lock the default user: the cluster may not have formed yet, and the unreadable source may set its password.
        if configuration.firstUser.password == FirstUser().password { configuration.firstUser.isLocked = true }
        for (group, problem) in failures.sorted(by: { $0.key < $1.key }) {
            report(problem, of: group, in: &configuration)
        }
        for problem in all.problems {
            report(problem, of: all.problemKeys[problem].flatMap(UpgradeFallback.group), in: &configuration)
        }
        return (lastValid.settings, configuration)
    }

    /// Returns the addresses from RabbitMQ's sources that a start would fail to bind.
    package static func foreignAddresses(
        of configuration: ServerConfiguration, in all: MergedSettings, on machine: Machine
    ) -> [ConfigurationError] {
        configuration.requiredHosts.sorted().compactMap { host in
            let source = all.settings.last { setting in
                setting.word == host || ServerConfiguration.listenAddress(setting.word)?.host == host
            }
            guard let setting = source, !all.isOwn(setting), !machine.isHere(host) else { return nil }
            return ConfigurationError(
                "\(setting.origin): \(setting.redactedText): \(host) is not an address of this machine")
        }
    }

    /// Returns nil for an essential key.
    private static func group(of key: String) -> String? {
        guard !essentialKeys.contains(where: { $0.matches(key) }) else { return nil }
        return groups.first { $0.keys.contains { $0.matches(key) } }?.name ?? String(key.prefix { $0 != "." })
    }

    private func settings(omitting groups: Set<String>) -> [Setting] {
        func isOmitted(_ setting: Setting) -> Bool {
            UpgradeFallback.group(of: setting.key).map { groups.contains($0) } ?? false
        }
        return own.base.filter(isOmitted) + all.base.filter { !isOmitted($0) } + all.overrides
    }

    /// - Parameter group: nil for a source that cannot be read, and so may protect anything.
    private func report(_ problem: ConfigurationError, of group: String?, in configuration: inout ServerConfiguration) {
        let line = "\(problem); the node starts only because it has data"
        if group == nil || group == "cluster" { configuration.peers.unusableSettings = problem }
        // These groups protect no listener. The default user matters only to a new cluster.
        let harmlessGroups = [UpgradeFallback.firstUserGroup, "cluster", "credential_validator", "definitions", "log"]
        if let group, harmlessGroups.contains(group) {
            return configuration.report(ignored: line)
        }
        configuration.report(closure: line)
        configuration.close(protectedBy: group ?? "", because: "\(group ?? "a source of settings") cannot be applied")
    }
}

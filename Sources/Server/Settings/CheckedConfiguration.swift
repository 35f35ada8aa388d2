package import Gateway

/// The configuration that a node runs with, including the variables whose keys cannot be listed.
package struct CheckedConfiguration {
    /// Completes a configuration with information that only the executable has, and returns further problems.
    package typealias Inspection = (inout ServerConfiguration, _ known: [ConfigurationError]) -> [ConfigurationError]

    package private(set) var settings: [Setting]
    package private(set) var configuration: ServerConfiguration
    /// The errors that prevent the node from starting.
    package private(set) var problems: [ConfigurationError]
    /// Whether one of the problems is a misspelt restriction of access, with which no node may start.
    package private(set) var hasMisspelling = false

    private init(literal settings: [Setting], on machine: Machine, inspect: Inspection) {
        self.settings = settings
        (configuration, problems) = ServerConfiguration.checked(settings, on: machine)
        problems += inspect(&configuration, problems)
    }

    /// - Parameter variables: the environment. `written` already has the variables of the listed keys.
    package init(
        _ written: [Setting], variables: [String: String] = [:], on machine: Machine = Machine(),
        inspect: Inspection = { _, _ in [] }
    ) {
        let listed = written.map(LoginKey.withoutEmptyParts)
        let origins = Set(listed.map(\.origin))
        // A file may refer to a variable of any name, as in `default_pass = $(WARREN_DEFAULT_PASSWORD)`.
        var unknown = variables.filter { name, value in
            guard name.hasPrefix("WARREN_"), !origins.contains(name) else { return false }
            return LoginKey.setting(variable: name, value: value) != nil || !listed.contains { $0.refers(to: name) }
        }
        let matches = unknown.sorted { $0.key < $1.key }.compactMap { AccessKeyMatch(variable: $0, value: $1) }
        for match in matches { unknown[match.setting.origin] = nil }
        let firstOverride = listed.firstIndex { setting in
            setting.origin == "--set" || setting.origin == ConfigurationFile.variable(for: setting.key)
        }
        func check(adding unlisted: [Setting]) -> CheckedConfiguration {
            var settings = listed
            settings.insert(contentsOf: unlisted, at: firstOverride ?? listed.count)
            return CheckedConfiguration(literal: settings, on: machine, inspect: inspect)
        }
        var unlisted = matches.filter { !$0.isMisspelt }.map(\.setting)
        self = check(adding: unlisted)
        var ignored: [String] = []
        for setting in unlisted where !AccessKey.restricts(setting) && !problems.isEmpty {
            let trial = check(adding: unlisted.filter { $0 != setting })
            guard trial.problems.count < problems.count,
                let problem = problems.first(where: { !trial.problems.contains($0) })
            else { continue }
            ignored.append("\(setting.origin) has no effect: \(problem)")
            unlisted.removeAll { $0 == setting }
            self = trial
        }
        for line in ignored { configuration.report(ignored: line) }
        // A script may have copied a variable's value to the right key.
        let misspelt =
            listed.compactMap(AccessKeyMatch.init)
            + matches.filter { match in
                match.isMisspelt && settings.last { $0.key == match.setting.key }?.value != match.setting.value
            }
        hasMisspelling = !misspelt.isEmpty
        problems += misspelt.map(\.refusal)
        configuration.report(unknownVariables: unknown, besides: settings)
        // Only warn: a fault would make `warren status` fail for a configuration that works.
        configuration.warnings += written.compactMap(LoginKey.surplusDotWarning)
    }
}

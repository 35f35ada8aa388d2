package import Gateway

/// The configuration that a node runs with. Misspelt settings that restrict access are corrected.
///
/// A correction never prevents a start and never enables a protocol, because earlier releases ran with the misspelling.
/// If a correction cannot be applied, the listeners that it would have protected are closed instead.
package struct CheckedConfiguration {
    /// Completes a configuration with information that only the executable has, and returns further problems.
    package typealias Inspection = (inout ServerConfiguration, _ known: [ConfigurationError]) -> [ConfigurationError]

    package private(set) var settings: [Setting]
    package private(set) var configuration: ServerConfiguration
    /// The errors that prevent the node from starting.
    package private(set) var problems: [ConfigurationError]

    /// A setting as it was written (nil for an unknown variable), and its correction.
    private typealias Line = (written: Setting?, correction: Correction?)

    private init(literal settings: [Setting], on machine: Machine, inspect: Inspection) {
        var (configuration, problems) = ServerConfiguration.checked(settings, on: machine)
        problems += inspect(&configuration, problems)
        self.settings = settings
        self.configuration = configuration
        self.problems = problems
    }

    /// - Parameter variables: the environment. `written` already has the variables that are spelt correctly.
    package init(
        _ written: [Setting], variables: [String: String] = [:], on machine: Machine = Machine(),
        inspect: Inspection = { _, _ in [] }
    ) {
        var settings = written.map(LoginKey.withoutEmptyParts)
        self.init(literal: settings, on: machine, inspect: inspect)
        let origins = Set(settings.map(\.origin))
        // A file may refer to a variable of any name, as in `default_pass = $(WARREN_DEFAULT_PASSWORD)`.
        var unknownEnvironment = variables.filter { name, value in
            guard name.hasPrefix("WARREN_"), !origins.contains(name) else { return false }
            return LoginKey.setting(variable: name, value: value) != nil || !settings.contains { $0.refers(to: name) }
        }
        let firstOverride = settings.firstIndex { setting in
            setting.origin == "--set" || setting.origin == ConfigurationFile.variable(for: setting.key)
        }
        let indexAfterFiles = firstOverride ?? settings.count
        // Try the login backends' variables together first, because they may be valid only in combination.
        let logins = LoginKey.settings(of: unknownEnvironment)
        if !logins.isEmpty {
            var withLoginSettings = settings
            withLoginSettings.insert(contentsOf: logins, at: indexAfterFiles)
            let trial = CheckedConfiguration(literal: withLoginSettings, on: machine, inspect: inspect)
            if trial.problems.isEmpty || !problems.isEmpty {
                self = trial
                settings = withLoginSettings
                for setting in logins { unknownEnvironment[setting.origin] = nil }
            }
        }
        if problems.isEmpty {
            let corrections = unknownEnvironment.sorted { $0.key < $1.key }.compactMap {
                Correction(variable: $0, value: $1)
            }
            for correction in corrections { unknownEnvironment[correction.written] = nil }
            let neededCorrections = corrections.flatMap { $0.candidateCorrections(among: settings) }.filter {
                correction in
                settings.last { $0.key == correction.setting.key }?.value != correction.setting.value
            }
            var lines: [Line] = settings.map { ($0, Correction($0)?.candidateCorrections(among: settings).first) }
            lines.insert(contentsOf: neededCorrections.map { (nil, $0) }, at: indexAfterFiles)
            correct(lines, on: machine, inspect: inspect)
        }
        configuration.report(unknownVariables: unknownEnvironment, besides: self.settings)
        // Only warn: a fault would make `warren status` fail for a configuration that works.
        configuration.warnings += written.compactMap(LoginKey.surplusDotWarning)
    }

    private mutating func correct(_ lines: [Line], on machine: Machine, inspect: Inspection) {
        let allCorrections = lines.enumerated().compactMap { position, line in line.correction.map { (position, $0) } }
        let keys = settings.map(\.key) + allCorrections.map { $0.1.setting.key }
        let objections = lines.map { $0.correction?.reasonToSkip(among: settings) }
        let corrections = allCorrections.filter { position, correction in
            objections[position] == nil && !correction.namesAnonymousUser && !correction.locksFirstUser(among: keys)
        }
        let enabled = Set(configuration.clientListeners.map(\.kind))
        var applied: Set<Int> = []
        var failures: [Int: String] = [:]
        func attempt(_ positions: Set<Int>) -> (result: CheckedConfiguration, problem: String?) {
            let settings = lines.enumerated().compactMap { index, line in
                positions.contains(index) ? line.correction?.setting : line.written
            }
            let trial = CheckedConfiguration(literal: settings, on: machine, inspect: inspect)
            let hosts = trial.configuration.requiredHosts.subtracting(configuration.requiredHosts)
            let hostProblem = hosts.first { !machine.isHere($0) }.map { "\($0) is not an address of this machine" }
            let ports = trial.configuration.clashingPorts.subtracting(configuration.clashingPorts)
            let clash = ports.min().map { "port \($0) is used by another listener" }
            return (trial, trial.problems.first?.description ?? hostProblem ?? clash)
        }
        // Corrections may be valid only together, as when two listeners swap their ports.
        let unambiguous = Set(corrections.filter { !$0.1.isAmbiguous }.map(\.0))
        if unambiguous.count > 1, case (let trial, nil) = attempt(unambiguous) {
            applied = unambiguous
            self = trial
        }
        // The second round is for a correction that depends on a later one.
        for (position, correction) in corrections + corrections.reversed() where !applied.contains(position) {
            let (trial, problem) = attempt(applied.union([position]))
            failures[position] = correction.isAmbiguous ? "another key is as similar" : problem
            guard failures[position] == nil else { continue }
            applied.insert(position)
            self = trial
        }
        configuration.closeListeners(because: "it depends on a misspelt key or an unknown variable") {
            !enabled.contains($0.kind)
        }
        for (position, correction) in allCorrections {
            report(correction, among: keys, reasonToSkip: objections[position], failure: failures[position])
        }
    }

    private mutating func report(
        _ correction: Correction, among keys: [String], reasonToSkip: String?, failure: String?
    ) {
        let setting = correction.setting
        let subject = setting.origin == correction.written ? setting.origin : "\(setting.origin): \(correction.written)"
        if let reasonToSkip {
            configuration.report(misspelling: "\(subject) resembles \(setting.key) and has no effect: \(reasonToSkip)")
        } else if correction.locksFirstUser(among: keys) {
            configuration.firstUser.isLocked = true
            configuration.report(misspelling: "\(subject) resembles \(setting.key), \(FirstUser.lockNotice)")
        } else if correction.namesAnonymousUser {
            configuration.refuseAnonymousClients(of: setting.key)
            configuration.report(misspelling: "\(subject) resembles \(setting.key), so anonymous clients are refused")
        } else if let failure, !correction.isMisspelt, !AccessKey.restricts(setting) {
            configuration.report(ignored: "\(subject) has no effect: \(failure)")
        } else if let failure {
            let reason = "\(subject) cannot be applied as \(setting.key) (\(failure))"
            configuration.report(misspelling: reason)
            configuration.close(protectedBy: setting.key, because: "\(subject) cannot be applied")
        } else if correction.isMisspelt {
            let intendedName = setting.key == EnabledPlugins.fileName ? setting.redactedText : setting.key
            configuration.report(misspelling: "\(subject) is read as \(intendedName); correct its spelling")
        }
    }
}

import ArgumentParser
import Foundation
import Gateway
import Links
import ManagementFormat
import Settings

struct ConfigurationSources: ParsableArguments {
    @Option(
        help: """
            The configuration file, with 'key = value' lines and RabbitMQ's key names. The files conf.d/*.conf next to \
            it are read afterwards, sorted by name, and then advanced.config.
            """)
    var config: String?

    @Option(
        name: .customLong("set"), help: ArgumentHelp("Override a setting. May be repeated.", valueName: "key=value"))
    var overrides: [String] = []

    private func arguments(_ problems: inout [ConfigurationError]) -> [Setting] {
        var settings: [Setting] = []
        for override in overrides {
            do throws(ConfigurationError) {
                settings.append(try ConfigurationFile.argument(override))
            } catch {
                problems.append(error)
            }
        }
        return settings
    }

    /// Returns the configuration, with all of its problems. Settings without effect are among its warnings.
    ///
    /// - Parameter readsDefinitions: whether the definitions of `load_definitions` are checked too.
    func checked(
        readsDefinitions: Bool
    ) -> (settings: [Setting], configuration: ServerConfiguration, problems: [ConfigurationError]) {
        let loadResult = read(readsDefinitions: readsDefinitions)
        return (loadResult.settings, loadResult.configuration, loadResult.problems)
    }

    private struct LoadResult {
        let settings: [Setting]
        let configuration: ServerConfiguration
        var problems: [ConfigurationError] = []
    }

    private func read(readsDefinitions: Bool) -> LoadResult {
        let variables = ProcessInfo.processInfo.environment
        // A file may be a pipe, which can be read only once.
        var contents: [String: Result<String, TextFileFailure>] = [:]
        let reader = ConfigurationReader(
            file: { path in
                let text = contents[path] ?? Result { () throws(TextFileFailure) in try TextFile(path).text }
                contents[path] = text
                return text
            },
            names: { try? FileManager.default.contentsOfDirectory(atPath: $0) }, variables: variables)
        var argumentProblems: [ConfigurationError] = []
        let overrideSettings =
            ConfigurationFile.environment(variables, keys: ServerConfiguration.keys) + arguments(&argumentProblems)
        let merged = SettingsLoader.load(config: config, overrides: overrideSettings, reader: reader) {
            access($0, F_OK) == 0 || errno == EACCES
        }
        func check(_ settings: [Setting]) -> CheckedConfiguration {
            CheckedConfiguration(settings, variables: variables, on: .this) { configuration, knownProblems in
                configuration.warnings += merged.warnings
                if let base = configuration.log.directory,
                    settings.last(where: { $0.key == "log.dir" })?.origin == "RABBITMQ_LOG_BASE",
                    access(base, W_OK) != 0
                {
                    configuration.warnings.append("RABBITMQ_LOG_BASE has no effect, because \(base) is not writable")
                    configuration.log.directory = nil
                }
                // A service has a directory for its logs. Without one, a log file is in the working directory.
                configuration.log.directory = configuration.log.directory ?? variables["LOGS_DIRECTORY"]
                configuration.closeListenersWithoutCertificates()
                configuration.resolveStaticShovels(problem: StaticShovel.problem)
                merged.limitGuest(in: &configuration)
                let membershipProblem = MembershipCheck(merged, on: .this).problem(
                    of: &configuration, hasData: configuration.hasData)
                guard configuration.hasData else {
                    return configuration.problemsAtStart(besides: knownProblems, readsDefinitions: readsDefinitions)
                        + [membershipProblem].compactMap(\.self)
                }
                // `UpgradeFallback` needs every problem now, including those that would only fail the startup later.
                let isImported = merged.importsDefinitions(of: configuration)
                return configuration.problemsAtStart(
                    besides: knownProblems, readsDefinitions: readsDefinitions || isImported)
                    + UpgradeFallback.foreignAddresses(of: configuration, in: merged, on: .this)
            }
        }
        let checked = check(merged.settings)
        let problems = merged.problems + argumentProblems + checked.problems
        let loadResult = LoadResult(
            settings: checked.settings, configuration: checked.configuration, problems: problems)
        guard !problems.isEmpty, argumentProblems.isEmpty, !checked.hasMisspelling, checked.configuration.hasData
        else { return loadResult }
        let fallback = UpgradeFallback(all: merged, own: SettingsLoader.loadOwnFiles(config: config, reader: reader))
        return fallback.resolve(check: check).map { LoadResult(settings: $0, configuration: $1) } ?? loadResult
    }

    /// - Throws: an error that lists all problems, one per line.
    func load() throws(ConfigurationError) -> ServerConfiguration {
        let loadResult = read(readsDefinitions: false)
        guard loadResult.problems.isEmpty else {
            // The argument parser prints "Error: " before the first line.
            throw ConfigurationError(loadResult.problems.map(\.description).joined(separator: "\nError: "))
        }
        var configuration = loadResult.configuration
        configuration.managementOptions.settings =
            ServerConfiguration.effective(loadResult.settings).map(ReportedSetting.init)
        return configuration
    }
}

extension [ReportedSetting] {
    var json: JSON {
        .array(
            map { ["key": .string($0.key), "value": $0.value.map(JSON.string) ?? .null, "origin": .string($0.origin)] })
    }
}

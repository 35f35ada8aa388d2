import ArgumentParser
import Foundation
import Gateway
import Settings

/// Where a server's settings come from.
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

    /// Returns the settings of `--set`.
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

    /// What the settings make, with everything that is wrong, and all that has no effect as warnings.
    ///
    /// - Parameter readsDefinitions: whether those of `load_definitions` are looked at, too.
    func checked(
        readsDefinitions: Bool
    ) -> (settings: [Setting], configuration: ServerConfiguration, problems: [ConfigurationError]) {
        let variables = ProcessInfo.processInfo.environment
        let reader = ConfigurationReader(
            file: { FileManager.default.contents(atPath: $0).map { Array($0) } },
            names: { try? FileManager.default.contentsOfDirectory(atPath: $0) }, variables: variables)
        var problems: [ConfigurationError] = []
        let own = ConfigurationFile.environment(variables, keys: ServerConfiguration.keys) + arguments(&problems)
        let merged = SettingsLoader.load(config: config, overrides: own, reader: reader) {
            access($0, F_OK) == 0 || errno == EACCES
        }
        let settings = merged.settings
        let checked = CheckedConfiguration(settings, variables: variables, on: .this) { configuration, known in
            configuration.warnings += merged.warnings
            // A service has a directory for its logs. Without one, a log file is in the working directory.
            configuration.log.directory = configuration.log.directory ?? variables["LOGS_DIRECTORY"]
            configuration.closeListenersWithoutCertificates()
            return configuration.problemsAtStart(besides: known, readsDefinitions: readsDefinitions)
        }
        return (checked.settings, checked.configuration, merged.problems + problems + checked.problems)
    }

    /// What the server goes by.
    ///
    /// - Throws: everything that is wrong, each in a line.
    func load() throws(ConfigurationError) -> ServerConfiguration {
        let (_, configuration, problems) = checked(readsDefinitions: false)
        guard problems.isEmpty else {
            // The command line's own word stands before the first.
            throw ConfigurationError(problems.map(\.description).joined(separator: "\nError: "))
        }
        return configuration
    }
}

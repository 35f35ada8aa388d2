import ArgumentParser
import Foundation
import Gateway
import Settings

/// Where a server's settings come from.
struct ConfigurationSources: ParsableArguments {
    @Option(
        help: """
            The configuration file, with 'key = value' lines and RabbitMQ's key names. The files conf.d/*.conf next to \
            it are read afterwards, sorted by name.
            """)
    var config: String?

    @Option(
        name: .customLong("set"), help: ArgumentHelp("Override a setting. May be repeated.", valueName: "key=value"))
    var overrides: [String] = []

    /// The settings of the files, then of the environment, then of the command line.
    ///
    /// - Parameter problems: gets an error for each file that cannot be read and each line that is no setting.
    func settings(problems: inout [ConfigurationError]) -> [Setting] {
        let variables = ProcessInfo.processInfo.environment
        let reader = ConfigurationReader(
            file: { FileManager.default.contents(atPath: $0).map { Array($0) } },
            names: { try? FileManager.default.contentsOfDirectory(atPath: $0) }, variables: variables)
        var settings = plugins() + reader.settings(of: files(problems: &problems), problems: &problems)
        settings += ConfigurationFile.environment(variables, keys: ServerConfiguration.keys)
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
        var problems: [ConfigurationError] = []
        let settings = settings(problems: &problems)
        let variables = ProcessInfo.processInfo.environment
        let checked = CheckedConfiguration(settings, variables: variables, on: .this) { configuration, known in
            // A service has a directory for its logs. Without one, a log file is in the working directory.
            configuration.log.directory = configuration.log.directory ?? variables["LOGS_DIRECTORY"]
            configuration.closeListenersWithoutCertificates()
            return configuration.problemsAtStart(besides: known, readsDefinitions: readsDefinitions)
        }
        return (checked.settings, checked.configuration, problems + checked.problems)
    }

    /// The setting that an `enabled_plugins` file beside the configuration file stands for.
    private func plugins() -> [Setting] {
        guard let config else { return [] }
        let path = URL(fileURLWithPath: config).deletingLastPathComponent().appendingPathComponent(
            EnabledPlugins.fileName
        ).path
        let setting = FileManager.default.contents(atPath: path).flatMap {
            EnabledPlugins.setting(Array($0), origin: path)
        }
        return setting.map { [$0] } ?? []
    }

    private func files(problems: inout [ConfigurationError]) -> [String] {
        guard let config else { return [] }
        let directory = URL(fileURLWithPath: config).deletingLastPathComponent().appendingPathComponent("conf.d").path
        guard FileManager.default.fileExists(atPath: directory) else { return [config] }
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: directory) else {
            problems.append(ConfigurationError("\(directory): cannot be read"))
            return [config]
        }
        // A name that begins with a dot is an editor's.
        let own = names.filter { $0.hasSuffix(".conf") && !$0.hasPrefix(".") }.sorted()
        return [config] + own.map { "\(directory)/\($0)" }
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

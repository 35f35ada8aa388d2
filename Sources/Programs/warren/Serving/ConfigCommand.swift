import ArgumentParser
import Foundation
import Gateway
import Settings

struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config", abstract: "Checks a node's configuration.", subcommands: [Check.self])

    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Validates the configuration as the server would at startup. Exits with 1 if it is invalid.",
            discussion: """
                Prints the settings in effect and the source of each. All other keys have their default values. \
                Errors, and warnings about RabbitMQ keys that have no effect, go to standard error, one per line.
                """)

        @OptionGroup var sources: ConfigurationSources

        @Flag(help: "Also exit with 1 if there is a warning, such as for a listener that would stay closed.")
        var strict = false

        func run() throws {
            let (settings, configuration, problems) = sources.checked(readsDefinitions: true)
            for warning in configuration.warnings { printError("warning", warning) }
            guard problems.isEmpty else {
                for problem in problems { printError("error", problem.description) }
                throw ExitCode.failure
            }
            for setting in ServerConfiguration.effective(settings) { print(setting.line) }
            if strict && !configuration.warnings.isEmpty {
                printError("error", "--strict allows no warnings")
                throw ExitCode.failure
            }
        }

        private func printError(_ kind: String, _ line: String) {
            StandardError.write("\(kind): \(line)")
        }
    }
}

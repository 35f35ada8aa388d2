import ArgumentParser
import Foundation
import Gateway
import Settings

struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config", abstract: "The configuration of a node.", subcommands: [Check.self])

    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Reads everything as the server would. Exit 0 when it would start with it, 1 when not.",
            discussion: """
                Prints the settings that count and where each was made; every other key has its default. Errors, and \
                keys of RabbitMQ's that have no effect, are told on standard error, a line each.
                """)

        @OptionGroup var sources: ConfigurationSources

        func run() throws {
            let (settings, configuration, problems) = sources.checked(readsDefinitions: true)
            for warning in configuration.warnings { complain("warning", warning) }
            guard problems.isEmpty else {
                for problem in problems { complain("error", problem.description) }
                throw ExitCode.failure
            }
            for setting in ServerConfiguration.effective(settings) { print(setting.line) }
        }

        private func complain(_ kind: String, _ line: String) {
            StandardError.write("\(kind): \(line)")
        }
    }
}

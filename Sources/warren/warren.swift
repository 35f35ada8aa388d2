import ArgumentParser
import Gateway

@main
struct Warren: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "warren",
        abstract: "A message broker in which every durable queue is a Raft-replicated log, for RabbitMQ's clients.",
        version: NodeBroker.version,
        subcommands: [
            ServerCommand.self, StatusCommand.self, ClusterCommand.self, DrainCommand.self, ReviveCommand.self,
            AwaitQuorumCommand.self, QueueCommand.self, StreamCommands.self, MQTTCommands.self, CheckCommand.self,
            FailoverCommand.self,
            StormCommand.self, BenchCommand.self, SimulateCommand.self, StoreCommand.self, RecoverCommand.self,
            DefinitionsCommand.self, BackupCommand.self, RestoreCommand.self, ExchangeCommand.self, BindingCommand.self,
            UserCommand.self, VirtualHostCommand.self, PolicyCommand.self, PermissionCommand.self, LimitCommand.self,
            ShovelCommand.self, FederationCommand.self, ConnectionCommand.self, TopCommand.self, TraceCommand.self,
            ConfigCommand.self, MigrateCommand.self,
        ])

    /// The argument parser quotes the arguments that it cannot use, and one of them may be a URI with a password.
    static func main() async {
        do {
            var command = try parseAsRoot()
            if var command = command as? any AsyncParsableCommand { try await command.run() } else { try command.run() }
        } catch {
            let (message, code) = (fullMessage(for: error), exitCode(for: error))
            guard code != .success, message != message.withoutLogins else { exit(withError: error) }
            StandardError.write(message.withoutLogins)
            exit(withError: code)
        }
    }
}

extension String {
    /// The text, in which the logins of the URIs on the command line are replaced by `***`.
    var withoutLogins: String {
        CommandLine.arguments.reduce(self) { text, argument in
            guard let start = argument.firstRange(of: "://")?.upperBound,
                let end = argument[start...].lastIndex(of: "@"),
                argument[start..<end].contains(":")
            else { return text }
            return text.replacing("://\(argument[start..<end])@", with: "://***@")
        }
    }
}

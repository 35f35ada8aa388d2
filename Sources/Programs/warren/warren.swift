import ArgumentParser
import Gateway
import Glibc
import LocalCluster
import ManagementClient
import Primitives

@main
struct Warren: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "warren",
        abstract: "A message broker in which every durable queue is a Raft-replicated log, for RabbitMQ's clients.",
        version: Release.version,
        subcommands: reachable([
            DemoCommand.self, LocalCommands.self, ChaosCommands.self,
            ServerCommand.self, StatusCommand.self, ClusterCommand.self, DrainCommand.self, ReviveCommand.self,
            AwaitQuorumCommand.self, QueueCommand.self, StreamCommands.self, MQTTCommands.self, CheckCommand.self,
            FailoverCommand.self,
            StormCommand.self, BenchCommand.self, SimulateCommand.self, StoreCommand.self, RecoverCommand.self,
            DefinitionsCommand.self, BackupCommand.self, RestoreCommand.self, ExchangeCommand.self, BindingCommand.self,
            UserCommand.self, VirtualHostCommand.self, PolicyCommand.self, PermissionCommand.self, LimitCommand.self,
            ShovelCommand.self, FederationCommand.self, ConnectionCommand.self, TopCommand.self, TraceCommand.self,
            ConfigCommand.self, DiagnoseCommand.self, MigrateCommand.self, StandaloneCommand.self,
        ]))

    /// Returns only the command that the first argument names, if any. The parser examines every command that it is
    /// given, which would take a third of a short command's time.
    private static func reachable(_ commands: [any ParsableCommand.Type]) -> [any ParsableCommand.Type] {
        guard !RabbitMQTool.isInvoked, let name = CommandLine.arguments.dropFirst().first,
            let named = commands.first(where: { $0.configuration.commandName == name })
        else { return commands }
        return [named]
    }

    static func main() async {
        var status = ExitCode.success
        let root: any ParsableCommand.Type = RabbitMQTool.isInvoked ? RabbitMQTool.command : Warren.self
        do {
            var command = try root.parseAsRoot()
            if choosesItsOwnCluster(command) { for name in ClientEnvironment.variables { unsetenv(name) } }
            if var command = command as? any AsyncParsableCommand { try await command.run() } else { try command.run() }
        } catch {
            status = root.exitCode(for: error)
            if status == .validationFailure, reportsUsageAsScript, !(error is ExitCode) {
                Output.warn("\(root.message(for: error).prefix { !$0.isNewline }) (see --help)")
                status = .failure
            } else {
                report(root.fullMessage(for: error), isHelp: status == .success)
            }
        }
        fflush(nil)
        endProcess(status: status.rawValue)
    }

    /// The environment may name a production cluster. Commands for the local cluster, loads and faults must not reach
    /// it or use its login, and neither must the commands that they start.
    private static func choosesItsOwnCluster(_ command: any ParsableCommand) -> Bool {
        command is any LocalSubcommand || command is any MeasuringCommand || command is ChaosRunCommand
    }

    /// The scripts answer wrong arguments with one line and the status 1, except for those that measure.
    private static var reportsUsageAsScript: Bool {
        Invocation.script != nil && !["failover", "storm"].contains(CommandLine.arguments.dropFirst().first)
    }

    private static func report(_ message: String, isHelp: Bool) {
        guard !message.isEmpty else { return }
        // The argument parser quotes the arguments that it cannot use, and one of them may be a URI with a password.
        if isHelp { print(message) } else { StandardError.write(message.withoutLogins) }
    }
}

/// Writes the rest of the log and ends the process.
///
/// It does not call `exit`, whose handlers free the state of libcrypto and libldap while other threads still use it.
func endProcess(status: Int32) -> Never {
    LogThread.finishAll()
    _exit(status)
}

extension String {
    /// The text, in which the logins of the URIs on the command line are replaced by `***`.
    var withoutLogins: String {
        CommandLine.arguments.reduce(self) { text, argument in
            let uri = URI(argument[...], loginEndsBefore: "")
            guard let login = uri.login, uri.password != nil else { return text }
            return text.replacing("://\(login)@", with: "://***@")
        }
    }
}

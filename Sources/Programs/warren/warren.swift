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
        abstract: "A RabbitMQ-compatible message broker that replicates every durable queue with Raft.",
        discussion: """
            Start a cluster, break it, and measure the failover:

              warren local up                     # three nodes, from amqp://127.0.0.1:5672
              warren failover --fault kill,pause  # how long clients wait, and what is lost
              warren local down

            The manual begins at docs/README.md: in the sources, beside the executable of an archive, or in \
            /usr/share/doc/warren.
            """,
        version: Release.version,
        groupedSubcommands: narrowedToInvokedCommand([
            CommandGroup(
                name: "Failure testing",
                subcommands: [
                    DemoCommand.self, LocalCommands.self, FailoverCommand.self, MeasureCommand.self, ChaosCommands.self,
                    StormCommand.self, CompareCommand.self, BenchCommand.self, SimulateCommand.self,
                ]),
            CommandGroup(
                name: "Node and cluster",
                subcommands: [
                    ServerCommand.self, ConfigCommand.self, ClusterCommand.self, DrainCommand.self, ReviveCommand.self,
                    AwaitQuorumCommand.self, StandaloneCommand.self,
                ]),
            CommandGroup(
                name: "Monitoring",
                subcommands: [
                    StatusCommand.self, TopCommand.self, CheckCommand.self, ConnectionCommand.self, TraceCommand.self,
                    DiagnoseCommand.self,
                ]),
            CommandGroup(
                name: "Messaging",
                subcommands: [
                    QueueCommand.self, StreamCommands.self, ExchangeCommand.self, BindingCommand.self,
                    PolicyCommand.self, MQTTCommands.self, ShovelCommand.self, FederationCommand.self,
                ]),
            CommandGroup(
                name: "Access control",
                subcommands: [UserCommand.self, VirtualHostCommand.self, PermissionCommand.self, LimitCommand.self]),
            CommandGroup(
                name: "Backup and migration",
                subcommands: [
                    BackupCommand.self, RestoreCommand.self, DefinitionsCommand.self, MigrateCommand.self,
                    RecoverCommand.self, VouchCommand.self, StoreCommand.self,
                ]),
        ]))

    /// Returns only the command that the first argument names, if any. The parser examines every command that it is
    /// given, which would take a third of a short command's time.
    private static func narrowedToInvokedCommand(_ groups: [CommandGroup]) -> [CommandGroup] {
        guard !RabbitMQTool.isInvoked, let name = CommandLine.arguments.dropFirst().first,
            let invokedCommand = groups.flatMap(\.subcommands).first(where: { $0.configuration.commandName == name })
        else { return groups }
        return [CommandGroup(name: name, subcommands: [invokedCommand])]
    }

    static func main() async {
        #if TEST_HOOKS
            checksInvariants = _isDebugAssertConfiguration() || Invocation.variable("CHECK_INVARIANTS") == "1"
        #endif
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
                let suggestion = status == .validationFailure ? misspeltCommand(in: root) : nil
                report(suggestion ?? root.fullMessage(for: error), isHelp: status == .success)
            }
        }
        fflush(nil)
        endProcess(status: status.rawValue)
    }

    /// An error that names the closest command, if an argument resembles a command but is none.
    private static func misspeltCommand(in root: any ParsableCommand.Type) -> String? {
        var (parent, path) = (root, [root._commandName])
        for word in CommandLine.arguments.dropFirst().prefix(while: { !$0.hasPrefix("-") }) {
            let commands = parent.configuration.subcommands
            guard
                let match = commands.first(where: { $0._commandName == word || $0.configuration.aliases.contains(word) }
                )
            else {
                guard parent.configuration.defaultSubcommand == nil, word.count < 40 else { return nil }
                let similar = commands.filter { $0.configuration.shouldDisplay }.map { $0._commandName }.filter {
                    $0.hasPrefix(word + "-") || word.count > 3 && $0.difference(from: word).count <= 2
                }
                let choices = similar.map { "'\((path + [$0]).joined(separator: " "))'" }.listed("or")
                return similar.isEmpty ? nil : "Error: Unknown command '\(word)'. Did you mean \(choices)?"
            }
            (parent, path) = (match, path + [word])
        }
        return nil
    }

    /// The environment may name a production cluster. Commands for the local cluster, loads and faults must not reach
    /// it or use its login, and neither must the commands that they start.
    private static func choosesItsOwnCluster(_ command: any ParsableCommand) -> Bool {
        command is any LocalSubcommand || command is any MeasuringCommand || command is ChaosRunCommand
            || (command as? MeasureCommand)?.isLocal == true
    }

    /// The wrapper scripts report a usage error in one line and exit with 1. The measuring scripts are the exception.
    private static var reportsUsageAsScript: Bool {
        Invocation.script != nil && !["failover", "measure", "storm"].contains(CommandLine.arguments.dropFirst().first)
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
    /// The text with `***` in place of the login of each URI on the command line.
    var withoutLogins: String {
        CommandLine.arguments.reduce(self) { text, argument in
            let uri = URI(argument[...], loginEndsBefore: "")
            guard let login = uri.login, uri.password != nil else { return text }
            return text.replacing("://\(login)@", with: "://***@")
        }
    }
}

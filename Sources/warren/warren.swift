import ArgumentParser
import Gateway

@main
struct Warren: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "warren",
        abstract: "A message broker in which every durable queue is a Raft-replicated log, for AMQP 0-9-1 clients.",
        version: NodeBroker.version,
        subcommands: [
            ServerCommand.self, StatusCommand.self, ClusterCommand.self, DrainCommand.self, ReviveCommand.self,
            AwaitQuorumCommand.self, QueueCommand.self, StreamCommands.self, CheckCommand.self, FailoverCommand.self,
            StormCommand.self, BenchCommand.self, SimulateCommand.self, StoreCommand.self, RecoverCommand.self,
            DefinitionsCommand.self, BackupCommand.self, RestoreCommand.self, ExchangeCommand.self, BindingCommand.self,
            UserCommand.self, VirtualHostCommand.self, PolicyCommand.self, PermissionCommand.self, LimitCommand.self,
            ShovelCommand.self, FederationCommand.self, ConnectionCommand.self, TopCommand.self, TraceCommand.self,
            ConfigCommand.self, MigrateCommand.self,
        ])
}

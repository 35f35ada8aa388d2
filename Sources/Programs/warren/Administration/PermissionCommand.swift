import ArgumentParser
import ManagementClient
import ManagementFormat

struct PermissionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "permission", abstract: "Lists, sets and deletes users' permissions in virtual hosts.",
        discussion:
            "Patterns are regular expressions that match queue and exchange names: '.*' allows all, '' none.",
        subcommands: [List.self, Set.self, Delete.self, ListTopic.self, SetTopic.self, DeleteTopic.self])

    struct Grantee: ParsableArguments {
        @Argument(help: "The user's name.")
        var name: String

        @OptionGroup var vhost: VirtualHostOption

        var path: [String] { [vhost.name, name] }
        var description: String { "permission of '\(name)' in virtual host '\(vhost.name)'" }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists permissions.")
        static let columns = ["user", "vhost", "configure", "write", "read"]

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        var path: [String] { (vhost.map { ["vhosts", $0] } ?? []) + ["permissions"] }
    }

    struct Set: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Sets a user's permissions in a virtual host.")

        @OptionGroup var place: Grantee

        @Argument(help: "Pattern for the names that the user may declare and delete.")
        var configure: String

        @Argument(help: "Pattern for the names that the user may publish to and bind.")
        var write: String

        @Argument(help: "Pattern for the names that the user may consume from, purge and bind from.")
        var read: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(
                ["permissions"] + place.path,
                ["configure": .string(configure), "write": .string(write), "read": .string(read)])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Revokes a user's access to a virtual host. Exits with 1 if the user has no permissions there.")

        @OptionGroup var place: Grantee
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(place.description, at: ["permissions"] + place.path, by: client)
        }
    }

    struct ListTopic: ListingCommand {
        static let configuration = CommandConfiguration(
            commandName: "list-topic",
            abstract: "Lists topic permissions, which restrict routing keys on topic exchanges.")
        static let columns = ["user", "vhost", "exchange", "write", "read"]

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        var path: [String] { (vhost.map { ["vhosts", $0] } ?? []) + ["topic-permissions"] }
    }

    struct SetTopic: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set-topic", abstract: "Sets the routing keys that a user may use on a topic exchange.")

        @OptionGroup var place: Grantee

        @Argument(help: "The topic exchange.")
        var exchange: String

        @Argument(help: "Pattern for the routing keys that the user may publish with.")
        var write: String

        @Argument(help: "Pattern for the routing keys that the user may bind with.")
        var read: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(
                ["topic-permissions"] + place.path,
                ["exchange": .string(exchange), "write": .string(write), "read": .string(read)])
            return true
        }
    }

    struct DeleteTopic: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete-topic",
            abstract: "Deletes a user's topic permissions, allowing all routing keys. Exits with 1 if there are none.")

        @OptionGroup var place: Grantee
        @OptionGroup var connection: NodeOptions

        @Argument(help: "Delete only the topic permissions for this exchange.")
        var exchange: String?

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(
                "topic \(place.description)", at: ["topic-permissions"] + place.path + (exchange.map { [$0] } ?? []),
                by: client)
        }
    }
}

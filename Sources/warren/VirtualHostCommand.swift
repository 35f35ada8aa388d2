import ArgumentParser
import ManagementClient
import ManagementFormat

struct VirtualHostCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vhost", abstract: "Lists, adds and deletes virtual hosts.",
        subcommands: [List.self, Add.self, Delete.self])

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists virtual hosts.")
        static let members = ["name", "description", "default_queue_type", "messages_ready", "messages_unacknowledged"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["vhosts"] }
    }

    struct Add: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a virtual host, or changes what is said of it.",
            discussion: "Nobody may enter it before being given permissions; see 'warren permission set'.")

        @Argument(help: "The virtual host's name.")
        var name: String

        @OptionGroup var connection: NodeOptions

        @Option(help: "What it is for.")
        var description: String?

        @Option(help: "The type of queues that are declared without one: quorum or classic.")
        var defaultQueueType: String?

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var body: [String: JSON] = [:]
            if let description { body["description"] = .string(description) }
            if let defaultQueueType { body["default_queue_type"] = .string(defaultQueueType) }
            try await client.put(["vhosts", name], .object(body))
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Deletes a virtual host with all that is in it. Exit 1 when there is no such virtual host.")

        @Argument(help: "The virtual host's name.")
        var name: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete("virtual host '\(name)'", at: ["vhosts", name], by: client)
        }
    }
}

import ArgumentParser
import ManagementClient
import ManagementFormat

struct VirtualHostCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "vhost", abstract: "Lists, adds and deletes virtual hosts.",
        subcommands: [List.self, Add.self, Delete.self])

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists virtual hosts.")
        static let columns = ["name", "description", "default_queue_type", "messages_ready", "messages_unacknowledged"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["vhosts"] }
    }

    struct Add: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a virtual host, or updates its description and default queue type.",
            discussion: "Users need permissions to access a new virtual host. Grant them with 'warren permission set'.")

        @Argument(help: "The virtual host's name.")
        var name: String

        @OptionGroup var connection: NodeOptions

        @Option(help: "A description of the virtual host.")
        var description: String?

        @Option(help: "The type of queues that are declared without x-queue-type: quorum or classic.")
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
            abstract: "Deletes a virtual host and everything in it. Exits with 1 if the virtual host does not exist.")

        @Argument(help: "The virtual host's name.")
        var name: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete("virtual host '\(name)'", at: ["vhosts", name], by: client)
        }
    }
}

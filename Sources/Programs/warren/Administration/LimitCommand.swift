import ArgumentParser
import ManagementClient
import ManagementFormat

struct LimitCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "limit", abstract: "Lists, sets and deletes limits of virtual hosts and users.",
        subcommands: [List.self, Set.self, Delete.self])

    enum Owner: String, ExpressibleByArgument, CaseIterable {
        case vhost, user

        var apiResource: String { rawValue + "-limits" }
    }

    struct LimitTarget: ParsableArguments {
        @Argument(help: "The kind of limit: vhost or user.")
        var owner: Owner

        @Argument(help: "The name of the virtual host or user.")
        var name: String

        @Argument(help: "The limit: max-connections, max-queues (virtual hosts only) or max-channels (users only).")
        var limit: String

        var path: [String] { [owner.apiResource, name, limit] }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists limits.")
        static let columns = ["vhost", "user", "value"]

        @Argument(help: "The kind of limit: vhost or user.")
        var owner: Owner

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { [owner.apiResource] }
    }

    struct Set: NodeCommand {
        static let configuration = CommandConfiguration(commandName: "set", abstract: "Sets a limit.")

        @OptionGroup var place: LimitTarget

        @Argument(help: "The maximum number allowed.")
        var value: Int64

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(place.path, ["value": .integer(value)])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(commandName: "delete", abstract: "Deletes a limit.")

        @OptionGroup var place: LimitTarget
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.delete(place.path)
            return true
        }
    }
}

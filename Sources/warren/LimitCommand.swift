import ArgumentParser
import ManagementClient
import ManagementFormat

struct LimitCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "limit", abstract: "Lists, sets and deletes limits of virtual hosts and users.",
        subcommands: [List.self, Set.self, Delete.self])

    /// What has the limit.
    enum Owner: String, ExpressibleByArgument, CaseIterable {
        case vhost, user

        var part: String { rawValue + "-limits" }
    }

    struct Place: ParsableArguments {
        @Argument(help: "vhost or user.")
        var owner: Owner

        @Argument(help: "The name of the virtual host or user.")
        var name: String

        @Argument(help: "max-connections; max-queues of a virtual host; max-channels of a user.")
        var limit: String

        var path: [String] { [owner.part, name, limit] }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists limits.")
        static let members = ["vhost", "user", "value"]

        @Argument(help: "vhost or user.")
        var owner: Owner

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { [owner.part] }
    }

    struct Set: NodeCommand {
        static let configuration = CommandConfiguration(commandName: "set", abstract: "Sets a limit.")

        @OptionGroup var place: Place

        @Argument(help: "The most there may be.")
        var value: Int64

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(place.path, ["value": .integer(value)])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(commandName: "delete", abstract: "Takes a limit away.")

        @OptionGroup var place: Place
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.delete(place.path)
            return true
        }
    }
}

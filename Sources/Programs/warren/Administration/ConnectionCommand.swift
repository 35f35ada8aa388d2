import ArgumentParser
import ManagementClient

struct ConnectionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "connection",
        abstract: "Lists the client connections of all nodes, and closes connections.",
        subcommands: [List.self, Channels.self, Consumers.self, Protocols.self, Close.self])

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists connections.")
        static let columns = ["name", "user", "vhost", "state", "channels", "ssl", "user_provided_name", "protocol"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["connections"] }
    }

    struct Channels: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "channels", abstract: "Lists channels.")
        static let columns = [
            "name", "user", "vhost", "confirm", "prefetch_count", "consumer_count", "messages_unacknowledged",
            "messages_unconfirmed", "protocol",
        ]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["channels"] }
    }

    struct Consumers: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "consumers", abstract: "Lists consumers.")
        static let columns = ["consumer_tag", "queue", "channel_details", "ack_required", "prefetch_count", "protocol"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["consumers"] }
    }

    struct Protocols: ListingCommand {
        static let configuration = CommandConfiguration(
            commandName: "protocols", abstract: "Shows the connections, consumers and message rates of each protocol.")
        static let columns = ["protocol", "connections", "consumers", "publish_rate", "deliver_rate"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["warren", "protocols"] }
    }

    struct Close: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "close", abstract: "Closes a connection. Exits with 1 if the connection does not exist.")

        @Argument(help: "The connection's name, such as '127.0.0.1:40000 -> 127.0.0.1:5672'.")
        var name: String

        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete("connection '\(name)'", at: ["connections", name], by: client)
        }
    }
}

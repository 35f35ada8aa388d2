import ArgumentParser
import ManagementClient
import ManagementFormat

struct BindingCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "binding", abstract: "Lists, adds and deletes bindings.",
        subcommands: [List.self, Add.self, Delete.self])

    enum Destination: String, ExpressibleByArgument, CaseIterable {
        case queue, exchange
    }

    struct Options: ParsableArguments {
        @Argument(help: "The source exchange.")
        var source: String

        @Argument(help: "The destination queue or exchange.")
        var destination: String

        @Option(name: .customLong("to"), help: "The type of the destination: queue or exchange.")
        var kind = Destination.queue

        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var arguments: ArgumentsOption
        @OptionGroup var connection: NodeOptions

        @Option(help: "The routing key. Empty by default.")
        var key = ""

        var path: [String] { ["bindings", vhost.name, "e", source, kind == .queue ? "q" : "e", destination] }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists bindings.")
        static let columns = ["source", "destination_type", "destination", "routing_key", "arguments", "vhost"]

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        var path: [String] { ["bindings"] + (vhost.map { [$0] } ?? []) }
    }

    struct Add: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Binds a queue or an exchange to an exchange.")

        @OptionGroup var binding: Options

        var connection: NodeOptions { binding.connection }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            _ = try await client.post(
                binding.path, ["routing_key": .string(binding.key), "arguments": binding.arguments.json])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a binding. Exits with 1 if the binding does not exist.")

        @OptionGroup var binding: Options

        var connection: NodeOptions { binding.connection }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let bindings = try await namingNotFound("such exchange or queue") { () throws(ManagementFailure) in
                try await client.get(binding.path).array ?? []
            }
            let matchingBinding = bindings.first {
                $0["routing_key"] == .string(binding.key) && $0["arguments"] == binding.arguments.json
            }
            guard let name = matchingBinding?["properties_key"]?.string else {
                let sourceAndDestination = "from '\(binding.source)' to '\(binding.destination)'"
                printError("there is no binding \(sourceAndDestination) with the key '\(binding.key)'")
                return false
            }
            try await client.delete(binding.path + [name])
            return true
        }
    }
}

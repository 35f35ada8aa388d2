import ArgumentParser
import ManagementClient
import ManagementFormat

struct PolicyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "policy",
        abstract: "Lists, sets and deletes policies, which configure queues and exchanges by name pattern.",
        subcommands: [List.self, Set.self, Delete.self])

    struct Kind: ParsableArguments {
        @Flag(
            name: .customLong("operator"),
            help: "Use operator policies, which limit what ordinary policies and arguments can set.")
        var isOperators = false

        var apiResource: String { isOperators ? "operator-policies" : "policies" }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists policies.")
        static let columns = ["name", "vhost", "pattern", "apply-to", "priority", "definition"]

        @OptionGroup var kind: Kind
        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        var path: [String] { [kind.apiResource] + (vhost.map { [$0] } ?? []) }
    }

    struct Set: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Creates a policy, or replaces the policy with the same name.")

        @Argument(help: "The policy's name.")
        var name: String

        @Argument(help: "A regular expression for the queue or exchange names that the policy applies to.")
        var pattern: String

        @Argument(
            help: ArgumentHelp("The policy's settings as JSON, such as '{\"max-length\": 1000}'.", valueName: "json"))
        var definition: JSONObject

        @OptionGroup var kind: Kind
        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        @Option(help: "If several policies match, the one with the highest priority applies.")
        var priority: Int64 = 0

        @Option(help: "What the policy applies to: queues, classic_queues, quorum_queues, streams, exchanges or all.")
        var applyTo = "all"

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(
                [kind.apiResource, vhost.name, name],
                [
                    "pattern": .string(pattern), "definition": definition.json, "priority": .integer(priority),
                    "apply-to": .string(applyTo),
                ])
            let storedPolicy = try await client.get([kind.apiResource, vhost.name, name])
            for warning in storedPolicy["warnings"]?.array ?? [] { printError(warning.text) }
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a policy. Exits with 1 if the policy does not exist.")

        @Argument(help: "The policy's name.")
        var name: String

        @OptionGroup var kind: Kind
        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(
                "policy '\(name)' in virtual host '\(vhost.name)'", at: [kind.apiResource, vhost.name, name], by: client
            )
        }
    }
}

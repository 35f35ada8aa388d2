import ArgumentParser
import ManagementClient
import ManagementFormat

struct PolicyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "policy",
        abstract: "Lists, sets and deletes policies: what queues and exchanges do by their names.",
        subcommands: [List.self, Set.self, Delete.self])

    struct Kind: ParsableArguments {
        @Flag(name: .customLong("operator"), help: "Operators' policies, which limit what the others set.")
        var isOperators = false

        var part: String { isOperators ? "operator-policies" : "policies" }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists policies.")
        static let members = ["name", "vhost", "pattern", "apply-to", "priority", "definition"]

        @OptionGroup var kind: Kind
        @OptionGroup var connection: NodeOptions

        @Option(help: "Only this virtual host.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        var path: [String] { [kind.part] + (vhost.map { [$0] } ?? []) }
    }

    struct Set: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Sets a policy; one of the same name is replaced.")

        @Argument(help: "The policy's name.")
        var name: String

        @Argument(help: "A regular expression for the names that it is about.")
        var pattern: String

        @Argument(help: ArgumentHelp("Such as '{\"max-length\": 1000}'.", valueName: "json"))
        var definition: JSONObject

        @OptionGroup var kind: Kind
        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        @Option(help: "Of several that match, the one with the highest number holds.")
        var priority: Int64 = 0

        @Option(help: "queues, classic_queues, quorum_queues, streams, exchanges or all.")
        var applyTo = "all"

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await client.put(
                [kind.part, vhost.name, name],
                [
                    "pattern": .string(pattern), "definition": definition.json, "priority": .integer(priority),
                    "apply-to": .string(applyTo),
                ])
            let stored = try await client.get([kind.part, vhost.name, name])
            for warning in stored["warnings"]?.array ?? [] { complain(warning.text) }
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a policy. Exit 1 when there is no such policy.")

        @Argument(help: "The policy's name.")
        var name: String

        @OptionGroup var kind: Kind
        @OptionGroup var vhost: VirtualHostOption
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(
                "policy '\(name)' in virtual host '\(vhost.name)'", at: [kind.part, vhost.name, name], by: client)
        }
    }
}

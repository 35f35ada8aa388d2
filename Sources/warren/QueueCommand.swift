import ArgumentParser
import ManagementClient
import ManagementFormat

struct QueueCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "queue", abstract: "Queues, and the nodes that have them.",
        subcommands: [
            List.self, Show.self, Why.self, Declare.self, Delete.self, Purge.self, Peek.self, AddMember.self,
            RemoveMember.self, Transfer.self, Grow.self, Shrink.self, Rebalance.self,
        ])

    struct Name: ParsableArguments {
        @Argument(help: "The queue's name.")
        var name: String

        @Option(help: "The virtual host.")
        var vhost = "/"

        var path: [String] { ["queues", vhost, name] }
        var description: String { "queue '\(name)' in virtual host '\(vhost)'" }
    }

    struct List: NodeCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists queues.")

        @OptionGroup var connection: NodeOptions

        @Option(help: "Only this virtual host.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let queues = try await client.list(vhost.map { ["queues", $0] } ?? ["queues"])
            print(format.isJSON ? JSON.array(queues).description : QueueListing.table(queues))
            return true
        }
    }

    struct Show: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Shows a queue. Exit 1 when there is no such queue or field.")

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: "Prints the value of this field alone, such as leader or messages_ready.")
        var field: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let found = try await finding(queue.description) { () throws(ManagementFailure) in
                try await client.get(queue.path)
            }
            guard let field else {
                print(format.isJSON ? found.description : QueueListing.details(found))
                return true
            }
            guard let value = found[field], value != .null else {
                complain("queue '\(queue.name)' has no \(field)")
                return false
            }
            print(format.isJSON ? value.description : value.text)
            return true
        }

    }

    struct Declare: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "declare",
            abstract: "Declares a queue, a replicated one by default. Exit 1 when there is one with other properties.")

        @OptionGroup var queue: Name
        @OptionGroup var arguments: ArgumentsOption
        @OptionGroup var connection: NodeOptions

        @Flag(inversion: .prefixedNo, help: "As clients see the queue; it survives restarts either way.")
        var durable = true

        @Flag(help: "It goes with its last consumer, or with its node.")
        var autoDelete = false

        @Option(help: "quorum or classic; stands for the argument x-queue-type.")
        var type: String?

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var arguments = arguments.json
            if let type, case .object(var members) = arguments {
                members["x-queue-type"] = .string(type)
                arguments = .object(members)
            }
            try await client.put(
                queue.path,
                ["durable": .bool(durable), "auto_delete": .bool(autoDelete), "arguments": arguments])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a queue and its messages. Exit 1 when there is no such queue.")

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(queue.description, at: queue.path, by: client)
        }
    }

    struct Purge: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "purge",
            abstract: """
                Drops a queue's messages that no consumer has, delayed ones too. Exit 1 when there is no such queue or \
                it does not answer.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(queue.description, at: queue.path + ["contents"], by: client)
        }
    }
}

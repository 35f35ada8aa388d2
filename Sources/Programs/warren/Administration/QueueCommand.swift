import ArgumentParser
import ManagementClient
import ManagementFormat

struct QueueCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "queue", abstract: "Manages queues and their replicas.",
        subcommands: [
            List.self, Show.self, Why.self, Declare.self, Delete.self, Purge.self, Peek.self, Replay.self,
            Browse.self, Remove.self, Requeue.self, Move.self, Redrive.self, Export.self, Import.self, Cancel.self,
            Pause.self, Resume.self, AddMember.self, RemoveMember.self, Transfer.self, Grow.self,
            Shrink.self, Rebalance.self, Failovers.self,
        ])

    struct Name: ParsableArguments {
        @Argument(help: "The queue's name.")
        var name: String

        @Option(help: "The virtual host.")
        var vhost = "/"

        var path: [String] { ["queues", vhost, name] }
        var description: String { "queue '\(name)' in virtual host '\(vhost)'" }
    }

    struct List: ReadingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists queues.")

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let queues = try await client.list(vhost.map { ["queues", $0] } ?? ["queues"])
            print(format.isJSON ? "\(JSON.array(queues))" : QueueListing.table(queues.map(QueueSummary.init(json:))))
            return true
        }
    }

    struct Show: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Shows a queue's details. Exits with 1 if the queue or the field does not exist.")

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: "Print only the value of this field, such as leader or messages_ready.")
        var field: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let queueInfo = try await namingNotFound(queue.description) { () throws(ManagementFailure) in
                try await client.get(queue.path)
            }
            guard let field else {
                print(format.isJSON ? queueInfo.description : QueueListing.details(queueInfo))
                return true
            }
            guard let value = queueInfo[field], value != .null else {
                printError("queue '\(queue.name)' has no \(field)")
                return false
            }
            if queueInfo["counts_stale"] == true, field.hasPrefix("message") || field == "consumers" {
                printError("queue '\(queue.name)' is unavailable, so this is the last known value")
            }
            print(format.isJSON ? value.description : value.text)
            return true
        }
    }

    struct Declare: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "declare",
            abstract: "Declares a queue, replicated by default. Exits with 1 if it exists with different properties.")

        @OptionGroup var queue: Name
        @OptionGroup var arguments: ArgumentsOption
        @OptionGroup var connection: NodeOptions

        @Flag(
            inversion: .prefixedNo, help: "The durable flag that clients see. The queue survives restarts either way.")
        var durable = true

        @Flag(help: "Delete the queue when its last consumer leaves.")
        var autoDelete = false

        @Option(help: "The queue type, quorum, classic or stream. Sets the x-queue-type argument.")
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
            commandName: "delete",
            abstract: "Deletes a queue and its messages. Exits with 1 if the queue does not exist.",
            discussion: "Reports on standard error how many messages the queue held, unless it was empty.")

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let contents = try await contents(client)
            _ = try await delete(queue.description, at: queue.path, by: client)
            if let contents {
                StandardError.write("Deleted \(queue.description.printable) with its messages: \(contents).")
            }
            return true
        }

        /// A queue that cannot be counted must still be deletable.
        private func contents(_ client: ManagementClient) async throws(ManagementFailure) -> String? {
            let unknownCountText = "their number is unknown"
            do {
                let queueInfo = QueueSummary(json: try await client.get(queue.path))
                let isCounted = queueInfo.state == "running" && queueInfo.counts_stale != true
                return QueueListing.contents(of: queueInfo) ?? (isCounted ? nil : unknownCountText)
            } catch .refused {
                return unknownCountText
            }
        }
    }

    struct Purge: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "purge",
            abstract: """
                Deletes a queue's ready and delayed messages. It keeps unacknowledged messages, and those that are \
                reserved for a move or for a failed node's worker. Exits with 1 if the queue does not exist or does \
                not respond.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(queue.description, at: queue.path + ["contents"], by: client)
        }
    }
}

import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Peek: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "peek",
            abstract: "Shows the first messages of a queue and leaves them there. Exit 1 when there is no such queue.",
            discussion: """
                Consumers do not get the messages while they are read, and afterwards get them as redelivered. Looking \
                does not count towards a delivery limit. Where a queue has a single active consumer, all stays as it \
                is.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: "At most this many messages.")
        var count = 1

        @Option(help: ArgumentHelp("At most this much of each body.", valueName: "bytes"))
        var truncate: Int?

        @OptionGroup var format: FormatOption

        private static let members = [
            "exchange", "routing_key", "redelivered", "properties", "payload_bytes", "payload",
        ]

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var wish: [String: JSON] = [
                "ackmode": "ack_requeue_true", "count": .integer(Int64(count)), "encoding": "auto",
            ]
            if let truncate { wish["truncate"] = .integer(Int64(truncate)) }
            let found = try await finding(queue.description) { () throws(ManagementFailure) in
                try await client.post(queue.path + ["get"], .object(wish))
            }
            print(format.isJSON ? found.description : ObjectListing.table(found.array ?? [], Peek.members))
            return true
        }
    }
}

import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Peek: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "peek",
            abstract: "Shows a queue's first messages without removing them. Exits with 1 if the queue does not exist.",
            discussion: """
                Consumers do not receive these messages while they are being read, and later receive them marked as \
                redelivered. Peeking does not count towards the delivery limit. A queue with a single active consumer \
                is not affected.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: "The maximum number of messages to show.")
        var count = 1

        @Option(help: ArgumentHelp("Show at most this many bytes of each body.", valueName: "bytes"))
        var truncate: Int?

        @OptionGroup var format: FormatOption

        private static let members = [
            "exchange", "routing_key", "redelivered", "properties", "payload_bytes", "payload",
        ]

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var body: [String: JSON] = [
                "ackmode": "ack_requeue_true", "count": .integer(Int64(count)), "encoding": "auto",
            ]
            if let truncate { body["truncate"] = .integer(Int64(truncate)) }
            let found = try await finding(queue.description) { () throws(ManagementFailure) in
                try await client.post(queue.path + ["get"], .object(body))
            }
            print(format.isJSON ? found.description : ObjectListing.table(found.array ?? [], Peek.members))
            return true
        }
    }
}

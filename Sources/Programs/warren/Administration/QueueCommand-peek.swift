import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Peek: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "peek",
            abstract: "Shows a queue's first messages without removing them. Exits with 1 if the queue does not exist.",
            discussion: """
                Up to 1,000 messages are shown in delivery order, and further ones by age. Consumers are not \
                affected, except that RabbitMQ and earlier releases mark the messages as redelivered. To search, or \
                to see delayed and parked messages, use 'warren queue browse'.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: "The maximum number of messages to show.")
        var count = 1

        @Option(help: ArgumentHelp("Show at most this many bytes of each body.", valueName: "bytes"))
        var truncate: Int?

        @OptionGroup var output: MessageOutputOptions

        /// The size of the output at which reading stops, as for the `get` route.
        private static let sizeLimit = 64 << 20
        private static let columns = [
            "exchange", "routing_key", "redelivered", "properties", "payload_bytes", "payload",
        ]

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let messages: [JSON]
            do {
                messages = try await browse(client)
            } catch {
                guard error.lacksSingleMessages else { throw error }
                messages = try await fetchAndRequeue(client)
            }
            print(output.isJSON ? JSON.array(messages).description : ObjectListing.table(messages, Peek.columns))
            return true
        }

        private func browse(_ client: ManagementClient) async throws(ManagementFailure) -> [JSON] {
            let limit = count == 0 ? 1 : min(Int64(count), QueueMessages.pageLimit)
            let query = "order=delivery&count=\(limit)" + (truncate.map { "&truncate=\($0)" } ?? "")
            let answer = try await client.get(queue.path + ["messages"], query: query)
            guard var peekedMessages = answer["messages"]?.array, let total = answer["total"]?.integer, total >= 0
            else {
                throw .malformed("no list of messages")
            }
            if peekedMessages.count < count && peekedMessages.count < total {
                peekedMessages += try await fetchRemaining(after: peekedMessages, client)
            }
            return peekedMessages.prefix(max(0, count)).enumerated().map { index, message in
                guard case .object(var members) = message else { return message }
                members["message_count"] = .integer(max(0, total - Int64(index + 1)))
                return .object(members)
            }
        }

        /// Reads the messages beyond the first response. They come oldest first, as delivery order has no cursor.
        private func fetchRemaining(after first: [JSON], _ client: ManagementClient) async throws(ManagementFailure)
            -> [JSON]
        {
            let messages = QueueMessages(client, queue: queue.path) { printError("\($0); trying again".printable) }
            let firstPageIDs = Set(first.map { $0["id"] })
            var query = MessageQuery([:], count: Int64(count))
            query.members["truncate"] = truncate.map { .integer(Int64($0)) }
            var remainingMessages: [JSON] = []
            var size = 0
            while !query.isFinished && size < Peek.sizeLimit {
                for message in try await messages.page(&query) where !firstPageIDs.contains(message["id"]) {
                    remainingMessages.append(message)
                    size += message.description.utf8.count
                }
            }
            return remainingMessages
        }

        private func fetchAndRequeue(_ client: ManagementClient) async throws(ManagementFailure) -> [JSON] {
            var body: [String: JSON] = [
                "ackmode": "ack_requeue_true", "count": .integer(Int64(count)), "encoding": "auto",
            ]
            if let truncate { body["truncate"] = .integer(Int64(truncate)) }
            return try await namingNotFound(queue.description) { () throws(ManagementFailure) in
                try await client.post(queue.path + ["get"], .object(body)).array ?? []
            }
        }
    }
}

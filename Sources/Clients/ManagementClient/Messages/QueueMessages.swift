package import ManagementFormat
import NIOHTTP1
import Topology

/// The API for individual messages of a queue. Requests are retried on other nodes during a failover.
package struct QueueMessages: Sendable {
    package static let pageLimit: Int64 = 1_000

    private let client: ManagementClient
    private let queue: [String]
    private let onRetry: @Sendable (ManagementFailure) -> Void

    /// - Parameters:
    ///   - queue: the queue's API path.
    ///   - onRetry: called once for each request that has to be repeated.
    package init(
        _ client: ManagementClient, queue: [String], onRetry: @escaping @Sendable (ManagementFailure) -> Void
    ) {
        self.client = client
        self.queue = queue
        self.onRetry = onRetry
    }

    /// Reads the next messages of a selection. A page can be empty although more messages follow.
    package func page(_ query: inout MessageQuery) async throws(ManagementFailure) -> [JSON] {
        var request = query.request
        request["count"] = .integer(min(query.count ?? .max, Self.pageLimit))
        let answer = try await get(["messages"], request)
        guard let messages = answer["messages"]?.array else { throw .malformed("no list of messages") }
        query.advance(past: answer, found: Int64(messages.count))
        return messages
    }

    /// Whether the node supports `order=place`, which lists a replacement at the position of the message it replaced.
    package func supportsPlaceOrder() async -> Bool {
        do {
            _ = try await client.sendIdempotent(.GET, queue + ["messages"], query: "order=place&end=0")
        } catch {
            if case .refused(400, _) = error { return false }
        }
        return true
    }

    package func get(_ route: [String], _ parameters: [String: JSON]) async throws(ManagementFailure) -> JSON {
        try await withRetries { () throws(ManagementFailure) in
            try await client.sendIdempotent(.GET, queue + route, query: MessageQuery.encoded(parameters))
        }
    }

    /// Removes the waiting job with this key. It is sent only once, because a repeat could remove a newer job.
    package func cancel(key: String, isDryRun: Bool) async throws(ManagementFailure) -> JSON {
        let query = MessageQuery.encoded(["key": .string(key), "dry_run": .bool(isDryRun)])
        return try await client.delete(queue + ["messages"], query: query, isOnce: true)
    }

    func change(_ action: MessageChange.Action, _ request: [String: JSON]) async throws(ManagementFailure) -> JSON {
        let body = Array(JSON.object(request).description.utf8)
        return try await withRetries { () throws(ManagementFailure) in
            switch action {
            case .remove: try await client.sendIdempotent(.DELETE, queue + ["messages"], body: body)
            case .requeue: try await client.sendIdempotent(.POST, queue + ["messages", "requeue"], body: body)
            case .move, .redrive: try await client.sendIdempotent(.POST, queue + ["messages", "move"], body: body)
            }
        }
    }

    func importBatch(_ body: [UInt8]) async throws(ManagementFailure) -> JSON {
        try await withRetries { () throws(ManagementFailure) in
            try await client.sendIdempotent(.POST, queue + ["messages", "import"], body: body)
        }
    }

    private func withRetries(_ request: () async throws(ManagementFailure) -> JSON) async throws(ManagementFailure)
        -> JSON
    {
        let deadline = ContinuousClock.now + ManagementClient.retryTimeout
        var isReported = false
        while true {
            do {
                return try await request()
            } catch {
                switch error {
                case .refused(503, _), .unreachable: break
                default: throw error
                }
                guard ContinuousClock.now < deadline, !Task.isCancelled else { throw error }
                if !isReported { onRetry(error) }
                isReported = true
                await client.preferNextNode()
                guard (try? await Task.sleep(for: ManagementClient.retryDelay)) != nil else { throw error }
            }
        }
    }
}

extension ManagementFailure {
    /// Whether a request for the messages of an existing queue failed because the broker is RabbitMQ.
    package var lacksSingleMessages: Bool {
        guard case .refused(let status, _) = self else { return false }
        return status == 404 || status == 405
    }
}

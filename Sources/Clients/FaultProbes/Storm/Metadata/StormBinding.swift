import AMQPClient

/// A queue that is repeatedly bound and unbound with one key. An unbind that is applied twice makes messages
/// unroutable.
struct StormBinding: StormMetadataObject {
    private static let key = "key"
    private static let messages = 5

    /// The name of both the exchange and the queue.
    let queue: String

    var name: String { "binding of \(queue)" }

    func prepare(_ client: StormConnection) async throws {
        try await client.channel.declareExchange(queue, type: "direct")
        try await client.declare(queue)
    }

    func state(after step: StormStep) -> String { step == .unmake ? "gone" : "there" }

    func perform(_ step: StormStep, _ client: StormConnection) async throws {
        switch step {
        case .make: try await client.channel.bindQueue(queue, exchange: queue, routingKey: Self.key)
        case .unmake: try await client.channel.unbindQueue(queue, exchange: queue, routingKey: Self.key)
        }
    }

    func readState(_ client: StormConnection) async throws -> String {
        try await client.publish(1, to: queue, key: Self.key) == 1 ? "there" : "gone"
    }

    func fill(_ client: StormConnection, after step: StormStep) async throws -> UInt64 {
        guard try await client.publish(Self.messages, to: queue, key: Self.key) == Self.messages else {
            throw InconclusiveAnswer("messages to '\(queue)' were returned as unroutable")
        }
        // The queue still holds the messages of earlier rounds.
        return try await count(client)
    }

    func count(_ client: StormConnection) async throws -> UInt64 { try await client.count(queue) }

    func remove(_ client: StormConnection) async throws {
        try await client.channel.deleteQueue(queue)
        try await client.channel.deleteExchange(queue)
    }
}

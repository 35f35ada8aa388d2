import AMQPClient

/// A queue that is bound to an exchange with one key, and unbound. When its unbinding takes effect a second time,
/// messages find no queue any more.
struct StormBinding: StormSubject {
    private static let key = "key"
    private static let messages = 5

    /// The name of both the exchange and the queue.
    let queue: String

    var name: String { "binding of \(queue)" }

    func prepare(_ visit: StormVisit) async throws {
        try await visit.channel.declareExchange(queue, type: "direct")
        try await visit.declare(queue)
    }

    func state(after step: StormStep) -> String { step == .unmake ? "gone" : "there" }

    func take(_ step: StormStep, _ visit: StormVisit) async throws {
        switch step {
        case .make: try await visit.channel.bindQueue(queue, exchange: queue, routingKey: Self.key)
        case .unmake: try await visit.channel.unbindQueue(queue, exchange: queue, routingKey: Self.key)
        }
    }

    func look(_ visit: StormVisit) async throws -> String {
        try await visit.publish(1, to: queue, key: Self.key) == 1 ? "there" : "gone"
    }

    func fill(_ visit: StormVisit, after step: StormStep) async throws -> UInt64 {
        guard try await visit.publish(Self.messages, to: queue, key: Self.key) == Self.messages else {
            throw StormDoubt("messages to '\(queue)' were returned as unroutable")
        }
        // Those of earlier rounds are still there.
        return try await count(visit)
    }

    func count(_ visit: StormVisit) async throws -> UInt64 { try await visit.count(queue) }

    func remove(_ visit: StormVisit) async throws {
        try await visit.channel.deleteQueue(queue)
        try await visit.channel.deleteExchange(queue)
    }
}

import AMQPClient

/// A policy that limits a queue's length, put with another limit each time: one that leaves room, and a low one. When
/// the low one takes effect a second time, messages are dropped.
struct StormPolicy: StormSubject {
    /// The name of both the policy and the queue.
    let queue: String
    let management: StormManagement

    var name: String { "policy \(queue)" }

    private func limit(after step: StormStep) -> UInt64 {
        switch step {
        case .make(let number): 5 + number % 4
        case .unmake: 1
        }
    }

    func prepare(_ visit: StormVisit) async throws { try await visit.declare(queue) }

    func state(after step: StormStep) -> String { "max-length \(limit(after: step))" }

    func take(_ step: StormStep, _ visit: StormVisit) async throws {
        try await management.change(
            .putPolicy(queue, virtualHost: visit.address.virtualHost, maxLength: limit(after: step)), visit.node)
    }

    func look(_ visit: StormVisit) async throws -> String {
        let limit = try await management.maxLength(queue, visit.address.virtualHost, visit.node)
        return limit.map { "max-length \($0)" } ?? "gone"
    }

    func fill(_ visit: StormVisit, after step: StormStep) async throws -> UInt64 {
        let limit = limit(after: step)
        _ = try await visit.publish(Int(limit) + 3, key: queue)
        // The queue's leader hears of a policy in its own time. No other limit leaves just as many.
        guard try await visit.count(queue) == limit else {
            throw StormDoubt("'\(queue)' does not follow its policy of \(state(after: step))")
        }
        return limit
    }

    func count(_ visit: StormVisit) async throws -> UInt64 { try await visit.count(queue) }

    func remove(_ visit: StormVisit) async throws {
        try await visit.channel.deleteQueue(queue)
        guard try await management.maxLength(queue, visit.address.virtualHost, visit.node) != nil else { return }
        try await management.change(.deletePolicy(queue, virtualHost: visit.address.virtualHost), visit.node)
    }
}

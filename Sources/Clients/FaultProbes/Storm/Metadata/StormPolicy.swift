import AMQPClient

/// A policy whose queue length limit alternates between a high and a low value. If the low limit is applied twice, the
/// queue drops messages.
struct StormPolicy: StormMetadataObject {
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

    func prepare(_ client: StormConnection) async throws { try await client.declare(queue) }

    func state(after step: StormStep) -> String { "max-length \(limit(after: step))" }

    func perform(_ step: StormStep, _ client: StormConnection) async throws {
        try await management.change(
            .putPolicy(queue, virtualHost: client.address.virtualHost, maxLength: limit(after: step)), client.node)
    }

    func readState(_ client: StormConnection) async throws -> String {
        let limit = try await management.maxLength(queue, client.address.virtualHost, client.node)
        return limit.map { "max-length \($0)" } ?? "gone"
    }

    func fill(_ client: StormConnection, after step: StormStep) async throws -> UInt64 {
        let limit = limit(after: step)
        _ = try await client.publish(Int(limit) + 3, key: queue)
        // The queue's leader applies a policy asynchronously. Only this limit leaves exactly this many messages.
        guard try await client.count(queue) == limit else {
            throw InconclusiveAnswer("'\(queue)' does not follow its policy of \(state(after: step))")
        }
        return limit
    }

    func count(_ client: StormConnection) async throws -> UInt64 { try await client.count(queue) }

    func remove(_ client: StormConnection) async throws {
        try await client.channel.deleteQueue(queue)
        guard try await management.maxLength(queue, client.address.virtualHost, client.node) != nil else { return }
        try await management.change(.deletePolicy(queue, virtualHost: client.address.virtualHost), client.node)
    }
}

import AMQPClient
import Bench
import ManagementClient
import ManagementFormat

/// A policy whose queue length limit alternates between a high and a low value. If the low limit is applied twice, the
/// queue drops messages.
struct StormPolicy: StormMetadataObject {
    /// The name of both the policy and the queue.
    let queue: String
    let management: ClusterObserver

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
        let definition: JSON = ["max-length": .count(limit(after: step))]
        try await management.client(client.node).put(
            path(client), ["pattern": .string("^\(queue)$"), "apply-to": "queues", "definition": definition])
    }

    func readState(_ client: StormConnection) async throws -> String {
        let limit = try await maxLength(client)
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
        guard try await maxLength(client) != nil else { return }
        try await management.client(client.node).delete(path(client))
    }

    private func path(_ client: StormConnection) -> [String] { ["policies", client.address.virtualHost, queue] }

    /// Nil if the node does not know the policy.
    private func maxLength(_ client: StormConnection) async throws -> Int64? {
        try await management.client(client.node).getIfPresent(path(client))?["definition"]?["max-length"]?.integer
    }
}

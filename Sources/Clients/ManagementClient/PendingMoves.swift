package import ManagementFormat
import Primitives

extension PendingMoves: CustomStringConvertible {
    /// Returns nil if no move is pending.
    package init?(_ client: ManagementClient, for queue: (vhost: String, name: String)?) async throws(ManagementFailure)
    {
        let query = queue.map { "vhost=\($0.vhost.percentEncoded)&name=\($0.name.percentEncoded)" }
        self = try await client.get(["warren", "moves"], query: query ?? "").decoded()
        guard count > 0 else { return nil }
    }

    /// Whether every move is waiting for a node to return.
    package var isBlocked: Bool { blocked_count == count }

    package func hasAdvanced(since earlier: PendingMoves?) -> Bool { copying || count != earlier?.count }

    package var description: String {
        let names = queues.prefix(3).map { "'\($0.name)'" + ($0.blocked.map { " (\($0))" } ?? "") }
        let list = names.joined(separator: ", ") + (count > 3 ? ", …" : "")
        return "the replicas of \(count) \(count == 1 ? "queue" : "queues"): \(list)".printable
    }
}

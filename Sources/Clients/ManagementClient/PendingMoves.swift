import ManagementFormat
import Primitives

/// The unfinished replica moves, according to `/api/warren/moves`.
package struct PendingMoves: Sendable, CustomStringConvertible {
    private let answer: JSON
    private let count: Int64

    /// Returns nil if no move is pending.
    package init?(_ client: ManagementClient, for queue: (vhost: String, name: String)?) async throws(ManagementFailure)
    {
        let query = queue.map { "vhost=\($0.vhost.percentEncoded)&name=\($0.name.percentEncoded)" }
        answer = try await client.get(["warren", "moves"], query: query ?? "")
        count = try answer.required("count")
        guard count > 0 else { return nil }
    }

    /// Whether every move is waiting for a node to return.
    package var isBlocked: Bool { answer["blocked_count"]?.integer == count }

    package func hasAdvanced(since earlier: PendingMoves?) -> Bool {
        answer["copying"]?.bool == true || count != earlier?.count
    }

    package var description: String {
        let names = (answer["queues"]?.array ?? []).prefix(3).map { queue in
            "'\(queue["name"]?.text ?? "")'" + (queue["blocked"]?.string.map { " (\($0))" } ?? "")
        }
        let list = names.joined(separator: ", ") + (count > 3 ? ", …" : "")
        return "the replicas of \(count) \(count == 1 ? "queue" : "queues"): \(list)".printable
    }
}

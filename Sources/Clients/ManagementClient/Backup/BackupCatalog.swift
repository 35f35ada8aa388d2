import ManagementFormat
import Topology

/// The definitions and durable queues that a cluster has at one moment.
struct BackupCatalog {
    let definitions: JSON
    let vhosts: [String]
    /// The replicated queues and streams, as elements of `/api/queues`.
    let queues: [JSON]
    let details: [QualifiedQueue: JSON]
    let order: ForwardingOrder

    init(asking client: ManagementClient) async throws {
        definitions = try await client.retrying { try await client.definitions(of: nil, isCurrent: true) }
        vhosts = (definitions["vhosts"]?.array ?? []).compactMap { $0["name"]?.string }
        // Server-named queues are not restored, because their clients declare new ones.
        let defined =
            (definitions["queues"]?.array ?? []).compactMap { QualifiedQueue($0) }
            + vhosts.map { QualifiedQueue(vhost: $0, name: QueueRecord.delayQueueName) }
        var missing = Set(defined)
        var listed = try await client.list(["queues"]).filter { queue in
            QualifiedQueue(queue).map { missing.remove($0) != nil } ?? false
        }
        // The list is paginated, so a concurrent deletion can make it skip a queue.
        for queue in defined where missing.contains(queue) {
            do {
                listed.append(try await client.retrying { try await client.get(queue.path, query: Queries.current) })
            } catch ManagementFailure.refused(status: 404, _) {}
        }
        queues = listed.filter { QueueSummary(json: $0).isReplicated }
        details = Dictionary(queues.compactMap { queue in QualifiedQueue(queue).map { ($0, queue) } }) { $1 }
        let shovels = try await client.retrying { try await client.getIfPresent(["shovels"])?.array ?? [] }
        order = ForwardingOrder(definitions, shovels: shovels)
    }

    func hasUnconsumedMessages(_ queue: QualifiedQueue) -> Bool {
        details[queue].map { $0["messages"]?.integer != 0 && $0["consumers"]?.integer ?? 0 == 0 } ?? false
    }
}

extension JSON {
    var isStreamType: Bool { self["type"]?.string == "stream" }

    var hasHistoryPolicy: Bool {
        self["type"]?.string == "quorum"
            && ["history-max-age", "history-max-bytes"].contains { self["effective_policy_definition"]?[$0] != nil }
    }
}

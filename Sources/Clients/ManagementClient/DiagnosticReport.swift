package import ManagementFormat

/// The report of `warren diagnose`: each node's status, events and configuration, and the view of the cluster from each
/// node that was queried.
///
/// A node answers for all peers that it reaches. The addresses that nodes advertise are never asked, because from the
/// operator's machine they may lead to another broker, which must not get the password.
package struct DiagnosticReport: Sendable {
    private static let requiredParts = ["status", "events", "configuration"]
    /// Tags, arguments and policies are left out, because users can put anything into them.
    private static let overviewMembers = [
        "node", "cluster_name", "product_version", "object_totals", "queue_totals", "message_stats", "churn_rates",
        "listeners", "mqtt_stores",
    ]
    private static let queueMembers = [
        "name", "vhost", "type", "state", "paused", "leader", "members", "online", "consumers", "messages_ready",
        "messages_unacknowledged", "messages_delayed", "messages_dlx", "messages_ended", "message_bytes",
        "counts_stale",
    ]
    /// The requests for one address, the most important first.
    private static let requests: [(path: [String], query: String)] = [
        (["nodes"], ""), (["warren", "timeline"], ""), (["warren", "configuration"], ""), (["warren", "health"], ""),
        (["overview"], ""), (["warren", "failovers"], ""), (["warren", "marks"], ""), (["feature-flags"], ""),
        (["queues"], "page=1&page_size=500&sort=messages&sort_reverse=true"),
        // This check needs no login, so even a node that has no metadata yet says what it is waiting for.
        (["health", "checks", "ready-to-serve-clients"], ""),
    ]

    /// The parts collected so far, by node name.
    private var nodes: [String: [String: JSON]] = [:]
    private var views: [JSON] = []
    private var errors: [String] = []
    private var firstFailure: ManagementFailure?

    /// Asks the client's addresses in turn, until every node is covered.
    package init(_ client: ManagementClient) async {
        for nodeClient in await client.clients(silenceLimit: ManagementClient.silenceLimit) {
            await queryNode(nodeClient)
            if !nodes.isEmpty && missingPartLines.isEmpty { break }
        }
    }

    /// The reason if the report covers no node at all.
    package var failure: ManagementFailure? { nodes.isEmpty ? firstFailure : nil }

    /// A line for each request that failed, and for each node that is not fully covered.
    package var problems: [String] { errors + missingPartLines }

    package var members: [String: JSON] {
        [
            "nodes": .object(nodes.mapValues(JSON.object)), "views": .array(views),
            "problems": .array(problems.map(JSON.string)),
        ]
    }

    private var missingPartLines: [String] {
        nodes.sorted { $0.key < $1.key }.compactMap { name, collectedParts in
            let missing = Self.requiredParts.filter { collectedParts[$0] == nil }
            return missing.isEmpty ? nil : "missing for \(name): \(missing.joined(separator: ", "))"
        }
    }

    private mutating func queryNode(_ client: ManagementClient) async {
        let address = await client.addresses.map(\.description).joined()
        var view: [String: JSON] = [:]
        requestLoop: for (path, query) in Self.requests {
            let name = path[path.count - 1]
            do {
                view[name] = record(try await client.get(path, query: query), of: name)
            } catch {
                firstFailure = firstFailure ?? error
                errors.append("\(address)/api/\(path.joined(separator: "/")): \(error)")
                switch error {
                case .unreachable, .unauthorized: break requestLoop
                case .refused, .malformed: continue
                }
            }
        }
        guard !view.isEmpty else { return }
        view["address"] = .string(address)
        views.append(.object(view))
    }

    /// Stores the per-node parts of a response, and returns the part that belongs to the queried node's view.
    private mutating func record(_ answer: JSON, of name: String) -> JSON? {
        let items = answer.array ?? []
        switch name {
        case "nodes":
            for item in items {
                let node = NodeStatus(json: item)
                // Only a node that has answered has an uptime.
                nodes[node.name, default: [:]].merge(node.uptime == nil ? [:] : ["status": item]) { $1 }
            }
            return .array(items.map { $0.keeping(["name", "running", "management_address", "peer_address"]) })
        case "timeline":
            for item in items { nodes[item["node"]?.text ?? "", default: [:]]["events"] = item["events"] }
            return nil
        case "configuration":
            for item in items { nodes[item["node"]?.text ?? "", default: [:]]["configuration"] = item["settings"] }
            return nil
        case "health":
            guard case .object(var health) = answer else { return nil }
            // The reason of a fault can quote a setting's value.
            let faults = answer["configuration_faults"]?.array ?? []
            health["configuration_faults"] = .array(faults.map { $0.keeping(["node", "kind"]) })
            return .object(health)
        case "overview": return answer.keeping(Self.overviewMembers)
        case "queues": return .array((answer["items"]?.array ?? items).map { $0.keeping(Self.queueMembers) })
        default: return answer
        }
    }
}

extension JSON {
    fileprivate func keeping(_ names: [String]) -> JSON {
        guard case .object(let members) = self else { return .null }
        return .object(members.filter { names.contains($0.key) })
    }
}

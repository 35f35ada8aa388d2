package import ManagementFormat
import Topology

package struct QualifiedQueue: Hashable, Sendable, CustomStringConvertible {
    package let vhost: String
    package let name: String

    package init(vhost: String, name: String) {
        self.vhost = vhost
        self.name = name
    }

    /// Reads an element of `/api/queues`. Returns nil if it has no virtual host or no name.
    init?(_ queue: JSON) {
        guard let vhost = queue["vhost"]?.string, let name = queue["name"]?.string else { return nil }
        self.init(vhost: vhost, name: name)
    }

    var path: [String] { ["queues", vhost, name] }
    var isDelayQueue: Bool { name == QueueRecord.delayQueueName }
    package var description: String { "\(resource)" }
    fileprivate var resource: TopologyResource { .queue(name, vhost: vhost) }
}

/// Orders queues for a backup so that each precedes its dead-letter targets. A message that is dead-lettered during the
/// backup is then duplicated instead of lost. In a dead-letter cycle no such order exists, and a message may be missed.
package struct DeadLetterOrder {
    private var routes: [TopologyResource: [TopologyResource]] = [:]

    package init(_ definitions: JSON) {
        self.init(bindings: definitions["bindings"]?.array ?? [])
        let policies = (definitions["policies"]?.array ?? []).filter {
            $0["definition"]?["alternate-exchange"] != nil && ["exchanges", "all"].contains($0["apply-to"] ?? "all")
        }
        for exchange in definitions["exchanges"]?.array ?? [] {
            guard let vhost = exchange["vhost"]?.string, let name = exchange["name"]?.string else { continue }
            // Policy priorities are ignored, because an extra edge is harmless.
            let policyAlternates = policies.filter { policy in
                policy["vhost"]?.string == vhost && PermissionPattern(policy["pattern"]?.string ?? "").matches(name)
            }.map { $0["definition"]?["alternate-exchange"] }
            for alternate in [exchange["arguments"]?["alternate-exchange"]] + policyAlternates {
                guard let alternate = alternate?.string else { continue }
                routes[.exchange(name, vhost: vhost), default: []].append(.exchange(alternate, vhost: vhost))
            }
        }
    }

    /// - Parameter bindings: the `bindings` of a definitions document.
    package init(bindings: [JSON]) {
        for binding in bindings {
            guard let vhost = binding["vhost"]?.string, let source = binding["source"]?.string,
                let destination = binding["destination"]?.string
            else { continue }
            let target =
                binding["destination_type"] == "exchange"
                ? TopologyResource.exchange(destination, vhost: vhost) : .queue(destination, vhost: vhost)
            routes[.exchange(source, vhost: vhost), default: []].append(target)
        }
    }

    /// - Parameter queues: elements of `/api/queues`.
    package func sort(_ queues: [JSON]) -> [QualifiedQueue] {
        var routes = routes
        var queuesToSort: [QualifiedQueue] = []
        for queue in queues {
            guard let id = QualifiedQueue(queue) else { continue }
            queuesToSort.append(id)
            if let target = DeadLetterOrder.target(of: queue, at: id) { routes[id.resource] = [target] }
        }
        // A depth-first post-order traversal. It runs backwards, so that queues without dead-letter targets keep their
        // order.
        var postOrder: [TopologyResource] = []
        var visited: Set<TopologyResource> = []
        for queue in queuesToSort.reversed() {
            var path = [(resource: queue.resource, next: 0)]
            guard visited.insert(queue.resource).inserted else { continue }
            while let (id, next) = path.last {
                let targets = routes[id] ?? []
                guard next < targets.count else {
                    postOrder.append(id)
                    path.removeLast()
                    continue
                }
                path[path.count - 1].next += 1
                if visited.insert(targets[next]).inserted { path.append((targets[next], 0)) }
            }
        }
        let queuesByResource = Dictionary(queuesToSort.map { ($0.resource, $0) }) { first, _ in first }
        return postOrder.reversed().compactMap { queuesByResource[$0] }
    }

    private static func target(of queue: JSON, at id: QualifiedQueue) -> TopologyResource? {
        func setting(_ key: String) -> String? {
            queue["arguments"]?["x-" + key]?.string ?? queue["effective_policy_definition"]?[key]?.string
        }
        guard let exchange = setting("dead-letter-exchange") else { return nil }
        guard exchange.isEmpty else { return .exchange(exchange, vhost: id.vhost) }
        return setting("dead-letter-routing-key").map { .queue($0, vhost: id.vhost) }
    }
}

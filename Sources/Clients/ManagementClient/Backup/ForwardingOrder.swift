package import ManagementFormat
import Primitives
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
    /// Whether a shovel or a federation link collects the messages of an exchange in this queue.
    var isLinkBuffer: Bool { [ShovelQueue.prefix, "federation: "].contains { name.utf8.starts(with: $0.utf8) } }
    package var description: String { "\(TopologyResource.queue(name, vhost: vhost))" }
}

/// Orders queues for a backup, so that each precedes the queues to which the broker can forward its messages. A message
/// that is forwarded during the backup is then duplicated instead of lost. The queues of a cycle have no such order,
/// and form one group. Routing keys are mostly ignored, because an extra route is harmless.
package struct ForwardingOrder {
    private enum Vertex: Hashable {
        case queue(QualifiedQueue)
        case exchange(String, vhost: String)
        case anyQueue, anyFederatedQueue, anyQueueIn(vhost: String)
        /// Links are followed by name alone, because a URI does not show whether it leads to this cluster.
        case linksFrom(queue: String), queuesNamed(String), exchangesNamed(String)
    }

    private var routes: [Vertex: [Vertex]] = [:]

    /// - Parameter shovels: elements of `/api/shovels`.
    package init(_ definitions: JSON, shovels: [JSON] = []) {
        addBindings(definitions["bindings"]?.array ?? [])
        addAlternateExchanges(definitions)
        for case .exchange(let name, let vhost) in Array(routes.keys) {
            routes[.exchangesNamed(name), default: []].append(.exchange(name, vhost: vhost))
        }
        for shovel in shovels { addShovel(shovel) }
        for parameter in definitions["parameters"]?.array ?? [] where parameter["component"] == "federation-upstream" {
            guard let source = parameter["value"]?["queue"]?.string else { continue }
            routes[.linksFrom(queue: source), default: []].append(.anyFederatedQueue)
        }
    }

    private mutating func addBindings(_ bindings: [JSON]) {
        for binding in bindings {
            guard let vhost = binding["vhost"]?.string, let source = binding["source"]?.string,
                let destination = binding["destination"]?.string
            else { continue }
            let target: Vertex =
                binding["destination_type"] == "exchange"
                ? .exchange(destination, vhost: vhost) : .queue(QualifiedQueue(vhost: vhost, name: destination))
            routes[.exchange(source, vhost: vhost), default: []].append(target)
        }
    }

    private mutating func addAlternateExchanges(_ definitions: JSON) {
        let policies = (definitions["policies"]?.array ?? []).filter {
            $0["definition"]?["alternate-exchange"] != nil && ["exchanges", "all"].contains($0["apply-to"] ?? "all")
        }
        // An export omits the built-in exchanges, but policies apply to them.
        let builtIn = (definitions["vhosts"]?.array ?? []).flatMap { vhost in
            ["amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic"].map { name -> JSON in
                ["vhost": vhost["name"] ?? .null, "name": .string(name)]
            }
        }
        for exchange in (definitions["exchanges"]?.array ?? []) + builtIn {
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

    private mutating func addShovel(_ shovel: JSON) {
        let addressedQueue = shovel["src_address"]?.string?.split(separator: "/").last.map {
            String(percentEncoded: $0.utf8) ?? String($0)
        }
        guard let source = shovel["src_queue"]?.string ?? addressedQueue else { return }
        var targets = [Vertex.anyQueue]
        if let queue = shovel["dest_queue"]?.string {
            targets = [.queuesNamed(queue)]
        } else if let exchange = shovel["dest_exchange"]?.string, !exchange.isEmpty {
            targets = [.exchangesNamed(exchange), .queuesNamed(QueueRecord.delayQueueName)]
        }
        routes[.linksFrom(queue: source), default: []] += targets
    }

    /// Returns the strongly connected components in topological order (Kosaraju's algorithm).
    ///
    /// - Parameter queues: elements of `/api/queues`.
    package func groups(of queues: [JSON]) -> [[QualifiedQueue]] {
        let ids = queues.compactMap { QualifiedQueue($0) }
        let routes = allRoutes(of: queues)
        // The traversal runs backwards, so that queues without routes keep their order.
        let roots = ids.reversed().map { Vertex.queue($0) }
        var visited: Set<Vertex> = []
        let postOrder = roots.flatMap { ForwardingOrder.postOrder(from: $0, routes, visited: &visited) }
        var reversedRoutes: [Vertex: [Vertex]] = [:]
        for source in postOrder {
            for target in routes[source] ?? [] { reversedRoutes[target, default: []].append(source) }
        }
        visited = []
        let wanted = Set(roots)
        return postOrder.reversed().compactMap { root in
            var group: [QualifiedQueue] = []
            for case .queue(let id) in ForwardingOrder.postOrder(from: root, reversedRoutes, visited: &visited)
            where wanted.contains(.queue(id)) {
                // A cluster that cannot hold a cycle loses the least if the delayed messages are copied first.
                group.insert(id, at: id.isDelayQueue ? 0 : group.count)
            }
            return group.isEmpty ? nil : group
        }
    }

    /// The queues from which any route leads.
    package func sources(among queues: [JSON]) -> Set<QualifiedQueue> {
        let routes = allRoutes(of: queues)
        return Set(queues.compactMap { QualifiedQueue($0) }).filter { id in
            routes[.queue(id)]?.contains { $0 != .linksFrom(queue: id.name) || routes[$0] != nil } ?? false
        }
    }

    private func allRoutes(of queues: [JSON]) -> [Vertex: [Vertex]] {
        var routes = routes
        for queue in queues.reversed() {
            guard let id = QualifiedQueue(queue) else { continue }
            var sources = [Vertex.queuesNamed(id.name), .anyQueue, .anyQueueIn(vhost: id.vhost)]
            if ForwardingOrder.isFederated(queue) { sources += [.anyFederatedQueue, .linksFrom(queue: id.name)] }
            for source in sources { routes[source, default: []].append(.queue(id)) }
            // Nothing takes a message out of a stream.
            guard queue["type"] != "stream" else { continue }
            var targets = [Vertex.linksFrom(queue: id.name)]
            if let target = ForwardingOrder.target(of: queue, at: id) { targets.append(target) }
            if id.isLinkBuffer { targets.append(.anyQueue) }
            routes[.queue(id)] = targets
        }
        return routes
    }

    /// The unvisited vertices that a depth-first search reaches from `root`.
    private static func postOrder(
        from root: Vertex, _ routes: [Vertex: [Vertex]], visited: inout Set<Vertex>
    ) -> [Vertex] {
        var order: [Vertex] = []
        var path = visited.insert(root).inserted ? [(vertex: root, next: 0)] : []
        while let (vertex, next) = path.last {
            let targets = routes[vertex] ?? []
            guard next < targets.count else {
                order.append(vertex)
                path.removeLast()
                continue
            }
            path[path.count - 1].next += 1
            if visited.insert(targets[next]).inserted { path.append((targets[next], 0)) }
        }
        return order
    }

    private static func isFederated(_ queue: JSON) -> Bool {
        guard case .object(let policy)? = queue["effective_policy_definition"] else { return false }
        return policy.keys.contains { $0.hasPrefix("federation-upstream") }
    }

    /// Where a queue's dead letters go, or the due messages of a delay queue.
    private static func target(of queue: JSON, at id: QualifiedQueue) -> Vertex? {
        func setting(_ key: String) -> String? {
            queue["arguments"]?["x-" + key]?.string ?? queue["effective_policy_definition"]?[key]?.string
        }
        guard !id.isDelayQueue else { return .anyQueueIn(vhost: id.vhost) }
        guard let exchange = setting("dead-letter-exchange") else { return nil }
        guard exchange.isEmpty else { return .exchange(exchange, vhost: id.vhost) }
        // Without a key, each dead letter goes to the queue that its own routing key names.
        guard let name = setting("dead-letter-routing-key") else { return .anyQueueIn(vhost: id.vhost) }
        return .queue(QualifiedQueue(vhost: id.vhost, name: name))
    }
}

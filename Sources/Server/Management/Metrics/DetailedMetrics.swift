import AMQP
import Gateway
import GatewayHost
import Hummingbird
import Logging
import NodeRuntime
import Primitives
import Topology

/// One request for `/metrics/detailed`, which names families as RabbitMQ does.
struct DetailedMetrics {
    static let prefix = "rabbitmq_detailed_"
    /// The route may need no login, so pattern matching is bounded. A longer list is treated as literal names.
    private static let patternLimit = 16

    /// The node families: series of `/metrics` under another prefix.
    private static let nodeFamilies = [
        "connection_churn_metrics": [
            "connections_opened_total", "connections_closed_total", "channels_opened_total", "channels_closed_total",
            "queues_declared_total", "queues_created_total", "queues_deleted_total",
        ],
        "node_coarse_metrics": ["process_open_fds", "process_resident_memory_bytes", "disk_space_available_bytes"],
        "node_metrics": [
            "process_max_fds", "resident_memory_limit_bytes", "disk_space_available_limit_bytes",
            "erlang_uptime_seconds",
        ],
        "auth_attempt_metrics": ["auth_attempts_total", "auth_attempts_succeeded_total", "auth_attempts_failed_total"],
    ]
    /// If two requested families have a series of the same name, the first one is written.
    private static let queueFamilies: [(name: String, metrics: [QueueMetric])] = [
        ("queue_coarse_metrics", QueueMetric.depths), ("queue_consumer_count", QueueMetric.consumers),
        ("queue_metrics", QueueMetric.consumers + QueueMetric.details + QueueMetric.capacity),
        ("queue_delivery_metrics", QueueMetric.deliveries),
        ("queue_exchange_metrics", [QueueMetric.published(as: "queue_exchange_messages_published_total")]),
        ("channel_queue_exchange_metrics", [QueueMetric.published(as: "queue_messages_published_total")]),
        ("ra_metrics", QueueMetric.raft + [QueueMetric.commitLatency]),
    ]
    static let supportedFamilies = Set(nodeFamilies.keys).union(queueFamilies.map(\.name)).union(ClientMetrics.families)
        .union([
            "stream_consumer_metrics", "stream_metrics", "work_queue_metrics", "link_metrics", "vhost_status",
            "exchange_names",
            "exchange_bindings", "node_persister_metrics",
        ])

    let view: NodeView
    let families: Set<String>
    /// An empty filter selects all.
    let vhosts: Set<String>
    let queues: Set<String>

    private func isWanted(_ vhost: String) -> Bool { vhosts.isEmpty || vhosts.contains(vhost) }

    func collect(_ node: NodeMetricValues) async throws -> Exposition {
        var metrics = Exposition()
        metrics.identity(node, endpoint: "detailed")
        addNode(node, to: &metrics)
        let topology = try await view.read { $0.topology }
        try await addQueues(of: topology, to: &metrics)
        try await ClientMetrics(view: view, families: families).add(to: &metrics, isWanted: isWanted)
        if families.contains("link_metrics") { try await LinkMetrics(view).addEach(to: &metrics) { isWanted($0) } }
        addCluster(topology, to: &metrics)
        return metrics
    }

    private func addNode(_ node: NodeMetricValues, to metrics: inout Exposition) {
        let prefix = DetailedMetrics.prefix
        if families.contains("node_persister_metrics") { metrics.addLogWrites(node, prefix: prefix) }
        let names = families.flatMap { DetailedMetrics.nodeFamilies[$0] ?? [] }
        guard !names.isEmpty else { return }
        metrics.write(only: Dictionary(uniqueKeysWithValues: names.map { ("rabbitmq_" + $0, prefix + $0) })) {
            $0.process(node, DescriptorCount())
            $0.churn(node)
        }
    }

    /// A `queue` value is a pattern if it contains a regular expression metacharacter and names no existing queue.
    ///
    /// - Throws: 400 if the patterns take too long.
    private func selectedNames(in topology: Topology) throws -> Set<String> {
        let hosts = topology.virtualHosts.map(\.name).filter(isWanted)
        guard queues.count <= DetailedMetrics.patternLimit else { return queues }
        let patterns = queues.filter { name in
            name.contains(where: #"^$*+?[(|.\"#.contains) && !hosts.contains { topology.queue(name, vhost: $0) != nil }
        }.map { PermissionPattern($0) }
        let names = patterns.isEmpty ? [] : hosts.flatMap { topology.queues(vhost: $0) }.map(\.name)
        let deadline = ContinuousClock.now + .milliseconds(500) + .microseconds(20) * names.count
        return try queues.union(
            names.filter { name in
                try patterns.contains { pattern in
                    guard .now < deadline else {
                        throw HTTPError(.badRequest, message: "the patterns in 'queue' take too long to match")
                    }
                    return pattern.matches(name)
                }
            })
    }

    private func addQueues(of topology: Topology, to metrics: inout Exposition) async throws {
        let names = try selectedNames(in: topology)
        func isSelected(vhost: String, name: String) -> Bool {
            isWanted(vhost) && (queues.isEmpty || names.contains(name))
        }
        if families.contains("stream_consumer_metrics") {
            try await StreamMetrics(view, [], isWanted: isSelected).addLags(
                to: &metrics, prefix: DetailedMetrics.prefix)
        }
        let requestedFamilies = DetailedMetrics.queueFamilies.filter { families.contains($0.name) }
        // RabbitMQ has the segments in `queue_metrics`. Their own family is a cheap way to tell streams from queues.
        let hasSegments = !families.isDisjoint(with: ["queue_metrics", "stream_metrics"])
        let hasWorkQueues = families.contains("work_queue_metrics")
        guard !requestedFamilies.isEmpty || hasSegments || hasWorkQueues else { return }
        let hasLengths = requestedFamilies.contains { $0.metrics.contains { $0.length != nil } }
        let leaderless = hasLengths ? try await LeaderlessQueues(view, isWanted: isSelected) : LeaderlessQueues()
        leaderless.addMarkers(to: &metrics)
        let queueValues = try await view.queueMetricValues(
            families.contains("queue_metrics") ? .summed : .leftOut, isWanted: isSelected)
        if hasSegments {
            try await StreamMetrics(view, queueValues).addSegments(to: &metrics, prefix: DetailedMetrics.prefix)
        }
        if hasWorkQueues { metrics.workQueues(among: queueValues) }
        if hasLengths { metrics.queueInfo(of: queueValues, prefix: DetailedMetrics.prefix) }
        var writtenNames: Set<String> = []
        for (family, familyMetrics) in requestedFamilies {
            metrics.queues(
                familyMetrics.filter { writtenNames.insert($0.name).inserted },
                of: family == "ra_metrics" ? queueValues.filter { !$0.isTransient } : queueValues,
                and: leaderless, prefix: DetailedMetrics.prefix)
        }
    }

    private func addCluster(_ topology: Topology, to metrics: inout Exposition) {
        let hosts = topology.virtualHosts.map(\.name)
        if families.contains("vhost_status") {
            metrics.family(
                .gauge, "rabbitmq_cluster_vhost_status", "Whether a given vhost is running",
                hosts.map { ([("vhost", $0)], 1) })
        }
        func addExchanges(_ name: String, _ help: String, _ value: (ExchangeRecord) -> Int) {
            let exchanges = hosts.filter(isWanted).flatMap { topology.exchanges(vhost: $0) }.filter { !$0.name.isEmpty }
            metrics.family(
                .gauge, name, help,
                exchanges.map {
                    ([("vhost", $0.vhost), ("exchange", $0.name), ("type", $0.type.rawValue)], Double(value($0)))
                })
        }
        if families.contains("exchange_names") {
            addExchanges("rabbitmq_cluster_exchange_name", "Is 1 for each exchange") { _ in 1 }
        }
        if families.contains("exchange_bindings") {
            addExchanges("rabbitmq_cluster_exchange_bindings", "Bindings from an exchange") {
                topology.bindings(source: $0.name, vhost: $0.vhost).count
            }
        }
    }
}

/// Reports the families that a scraper asks for and that Warren lacks, because an alert on them would never fire.
actor MissingFamilies {
    private static let logLimit = 100
    private var logged: Set<String> = []

    /// - Throws: 400 if Warren lacks all of them.
    func check(_ families: Set<String>, logger: Logger) throws {
        let missing = families.subtracting(DetailedMetrics.supportedFamilies).sorted().map { $0.clipped(toBytes: 100) }
        for name in missing where logged.count < MissingFamilies.logLimit && logged.insert(name).inserted {
            logger.warning("a request for metrics names a family that Warren lacks", metadata: ["family": "\(name)"])
        }
        guard !families.isEmpty, missing.count == families.count else { return }
        throw HTTPError(
            .badRequest, message: "Warren lacks these families: \(missing.prefix(10).joined(separator: ", "))")
    }
}
